package client

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
)

// httpClient returns a client that trusts what CAFile holds now. While the file is missing or incomplete, as it may be
// during a replacement, its last contents apply.
func (c *Client) httpClient() (*http.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.loadTrust(); err != nil && c.http == nil {
		return nil, err
	}
	return c.http, nil
}

func (c *Client) loadTrust() error {
	path := c.config.CAFile
	if path == "" {
		if c.http == nil {
			c.http = c.newHTTPClient(nil)
		}
		return nil
	}
	if info, err := os.Stat(path); c.http != nil && (err != nil || !info.Mode().IsRegular()) {
		return nil // A pipe can be read only once.
	}
	pem, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("veena: read the CA certificates: %w", err)
	}
	if c.http != nil && bytes.Equal(pem, c.trusted) {
		return nil
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(bytes.ReplaceAll(pem, []byte("\uFEFF"), nil)) {
		return fmt.Errorf("veena: %s has no PEM certificate", path)
	}
	if c.http != nil {
		if bytes.Count(pem, []byte("-----BEGIN ")) != bytes.Count(pem, []byte("-----END ")) {
			return nil
		}
		c.http.CloseIdleConnections()
	}
	c.http, c.trusted = c.newHTTPClient(&tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}), pem
	return nil
}
