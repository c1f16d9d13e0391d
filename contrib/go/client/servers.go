package client

import (
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

const maxServers = 64

var hostPortPattern = regexp.MustCompile(`^([a-z0-9._-]+|\[[0-9a-f:.]+\]):[0-9]+$`)

// servers is what a member has learned from the responses to its registrations and heartbeats.
type servers struct {
	isMember  bool     // There has been such a response.
	cluster   string   // its cluster id
	learned   []string // URLs
	wasListed bool     // A configured address has been in a list.
	isProxied bool     // There has been a list, but none with a configured address.
	learns    bool     // The last list was usable in full.
}

func hostOf(serverURL string) string {
	u, err := url.Parse(serverURL)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// isLoopbackHost reports whether a host means this machine, without a lookup.
func isLoopbackHost(host string) bool {
	if ip := net.ParseIP(host); ip != nil {
		return ip.IsLoopback() || ip.IsUnspecified()
	}
	return strings.HasSuffix("."+strings.ToLower(host), ".localhost")
}

func (c *Client) isLoopback(serverURL string) bool {
	host := hostOf(serverURL)
	ips := c.dialer.known(host)
	return isLoopbackHost(host) || len(ips) > 0 && isLoopbackHost(ips[0])
}

// describeConfigured returns the configured addresses, by name and by IP address, with the scheme for learned ones.
func (c *Client) describeConfigured() (addrs map[string]bool, scheme string, usesLoopback bool) {
	addrs, scheme = map[string]bool{}, "http://"
	for _, text := range c.config.URLs {
		u, _ := url.Parse(text) // New has validated it.
		defaultPort := "80"
		if u.Scheme == "https" {
			scheme, defaultPort = "https://", "443"
		}
		port := u.Port()
		if port == "" {
			port = defaultPort
		}
		for _, host := range append(c.dialer.known(u.Hostname()), u.Hostname()) {
			addrs[net.JoinHostPort(strings.ToLower(host), port)] = true
		}
		usesLoopback = usesLoopback || c.isLoopback(text)
	}
	return addrs, scheme, usesLoopback
}

// learn takes the response to a registration or heartbeat.
func (c *Client) learn(header http.Header, body []byte) {
	var response struct {
		Servers []string `json:"servers"`
	}
	hasList := json.Unmarshal(body, &response) == nil && response.Servers != nil
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.servers
	s.isMember, s.cluster = true, header.Get("X-Veena-Cluster")
	if !hasList {
		return
	}
	configured, scheme, usesLoopback := c.describeConfigured()
	s.learned, s.learns = nil, true
	for _, addr := range response.Servers {
		addr = strings.ToLower(addr)
		switch {
		case configured[addr]:
			s.wasListed = true
		case c.config.DisableLearning:
		case hostPortPattern.MatchString(addr) && len(s.learned) < maxServers && (usesLoopback || !c.isLoopback(scheme+addr)):
			s.learned = append(s.learned, scheme+addr)
		default:
			s.learns = false
		}
	}
	s.isProxied = !s.wasListed
	// Without certificates, nothing else shows that these addresses mean the same on this member's network.
	if c.config.DisableLearning || scheme != "https://" && !s.wasListed {
		s.learned, s.learns = nil, false
	}
	for _, learned := range s.learned {
		c.dialer.Prefetch(hostOf(learned))
	}
}

func (c *Client) learns() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.servers.learns
}
