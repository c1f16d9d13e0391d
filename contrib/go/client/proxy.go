package client

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
)

// proxyFromEnv reads the variables as the veena command does. [http.ProxyFromEnvironment] differs: it ignores
// all_proxy, prefers the names in upper case, and obeys HTTP_PROXY.
func proxyFromEnv(r *http.Request) (*url.URL, error) {
	text := os.Getenv("http_proxy")
	if r.URL.Scheme == "https" {
		text = getenvInAnyCase("https_proxy")
	}
	text = cmp.Or(text, getenvInAnyCase("all_proxy"))
	if text == "" || isExempt(r.URL, getenvInAnyCase("no_proxy")) {
		return nil, nil
	}
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	proxy, err := url.Parse(text)
	if err != nil { // Its text would show the proxy's password.
		return nil, fmt.Errorf("%s_proxy or all_proxy must be a URL such as http://proxy:3128", r.URL.Scheme)
	}
	return proxy, nil
}

func getenvInAnyCase(name string) string {
	return cmp.Or(os.Getenv(name), os.Getenv(strings.ToUpper(name)))
}

// isExempt reports whether the list has the server's name, a domain above it, its address, or a network with that.
func isExempt(server *url.URL, list string) bool {
	host := strings.ToLower(strings.TrimSuffix(server.Hostname(), "."))
	address, _ := netip.ParseAddr(host)
	for item := range strings.FieldsSeq(strings.ToLower(strings.ReplaceAll(list, ",", " "))) {
		network, _ := netip.ParsePrefix(item)
		single, _ := netip.ParseAddr(item)
		switch {
		case item == "*" || item == server.Host:
			return true
		case address.IsValid():
			if address == single || network.Contains(address) {
				return true
			}
		case strings.HasSuffix("."+host, "."+strings.Trim(item, ".")):
			return true
		}
	}
	return false
}

// noteProxy adds to an error the proxy through which the request has gone, if the transport reveals that.
func noteProxy(err error, sender *http.Client, r *http.Request) error {
	if transport, ok := sender.Transport.(*http.Transport); ok && transport.Proxy != nil {
		if proxy, _ := transport.Proxy(r); proxy != nil {
			return fmt.Errorf("through the proxy %s: %w", proxy.Host, err)
		}
	}
	return err
}
