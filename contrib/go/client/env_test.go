package client

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

func TestConfigFromEnv(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("\uFEFF\r\nfile\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"VEENA_PASSWORD_FILE", "VEENA_TOKEN", "VEENA_TOKEN_FILE"} {
		t.Setenv(name, "")
	}
	t.Setenv("VEENA_URL", "https://n1:1, n2:2,")
	t.Setenv("VEENA_CACERT", "ca.pem")
	t.Setenv("VEENA_USER", "ann")
	// Each variable takes precedence over those before it.
	for _, step := range []struct{ name, value, header string }{
		{"VEENA_PASSWORD", "pw", "Basic YW5uOnB3"}, {"VEENA_PASSWORD_FILE", file, "Basic YW5uOmZpbGU="},
		{"VEENA_TOKEN", "text", "Bearer text"}, {"VEENA_TOKEN_FILE", file, "Bearer file"},
	} {
		t.Setenv(step.name, step.value)
		config, err := ConfigFromEnv()
		if err != nil || config.CAFile != "ca.pem" || !reflect.DeepEqual(config.URLs, []string{"https://n1:1", "n2:2"}) {
			t.Fatal(config, err)
		}
		request := &http.Request{Header: http.Header{}}
		if err := (&Client{config: config}).authorize(request); err != nil || request.Header.Get("Authorization") != step.header {
			t.Fatal(step.name, request.Header, err)
		}
	}
}

func TestDefaultSchemeFollowsAnOwnTransport(t *testing.T) {
	for want, transport := range map[string]*http.Transport{
		"http://127.0.0.1:1":  {},
		"https://127.0.0.1:1": {TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()}},
	} {
		c, err := New(Config{URLs: []string{"127.0.0.1:1"}, HTTPClient: &http.Client{Transport: transport}})
		if err != nil || c.config.URLs[0] != want {
			t.Fatal(want, c, err)
		}
	}
}
