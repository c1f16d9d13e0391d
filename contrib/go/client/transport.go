package client

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"
	"time"
)

const idleTimeout = 30 * time.Second // less than the server's

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func (c *Client) newHTTPClient(config *tls.Config) *http.Client {
	client := &http.Client{
		Transport:     &http.Transport{TLSClientConfig: config.Clone(), Proxy: proxyFromEnv},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if own := c.config.HTTPClient; own != nil {
		if client.Transport, client.Jar = own.Transport, own.Jar; own.Transport == nil {
			client.Transport = http.DefaultTransport
		}
	}
	if transport, ok := client.Transport.(*http.Transport); ok {
		client.Transport = c.adapt(transport)
	}
	return client
}

// adapt returns a copy of the transport that has the settings on which failover depends.
func (c *Client) adapt(original *http.Transport) *http.Transport {
	t := original.Clone()
	// With HTTP/1, a timeout closes the connection, and a heartbeat never shares one with a watch. Clone has copied
	// the offer of HTTP/2, which must be withdrawn too.
	t.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{}
	if t.TLSClientConfig != nil {
		t.TLSClientConfig.NextProtos = nil
	}
	//lint:ignore SA1019 A program may still set Dial, which DialContext would override.
	hasOldDial := t.Dial != nil
	if t.DialContext != nil {
		t.DialContext = c.withKnownAddresses(t.DialContext)
	} else if !hasOldDial {
		t.DialContext = c.dialer.DialContext
	}
	if proxy := t.Proxy; proxy != nil {
		t.Proxy = func(r *http.Request) (*url.URL, error) {
			if isLoopbackHost(r.URL.Hostname()) || c.reachesAllDirectly(proxy, r) {
				return nil, nil
			}
			return proxy(r)
		}
	}
	if t.TLSHandshakeTimeout == 0 || t.TLSHandshakeTimeout > connectTimeout {
		t.TLSHandshakeTimeout = connectTimeout
	}
	if t.IdleConnTimeout == 0 || t.IdleConnTimeout > idleTimeout {
		t.IdleConnTimeout = idleTimeout
	}
	if t.MaxIdleConnsPerHost == 0 {
		t.MaxIdleConnsPerHost = 8
	}
	return t
}

// reachesAllDirectly reports whether r goes to a learned address, and no configured one needs a proxy. NO_PROXY can
// name only the addresses that the user knows, so learned ones follow those.
func (c *Client) reachesAllDirectly(proxy func(*http.Request) (*url.URL, error), r *http.Request) bool {
	var remote []*url.URL
	for _, text := range c.config.URLs {
		configured, _ := url.Parse(text) // New has validated it.
		if configured.Host == r.URL.Host {
			return false
		}
		if !isLoopbackHost(configured.Hostname()) {
			remote = append(remote, configured)
		}
	}
	for _, configured := range remote {
		sample := r.Clone(r.Context())
		sample.URL.Scheme, sample.URL.Host, sample.Host = configured.Scheme, configured.Host, configured.Host
		if address, err := proxy(sample); address != nil || err != nil {
			return false
		}
	}
	return true
}

// withKnownAddresses gives a program's own dial function the timeout of a [Dialer], and its addresses in a DNS outage.
// The function gets the name first, because it may resolve names in its own way, until one of the name's addresses has
// failed.
func (c *Client) withKnownAddresses(own dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if host, _, _ := net.SplitHostPort(address); c.dialer.hasPreference(host) || pinnedIP(ctx, host) != "" {
			return c.dialer.dialWith(ctx, own, network, address)
		}
		first, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		conn, err := own(first, network, address)
		if _, ok := errors.AsType[*net.DNSError](err); ok {
			return c.dialer.dialWith(ctx, own, network, address)
		}
		return conn, err
	}
}
