package client

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	refreshInterval = 10 * time.Second
	lookupWait      = 250 * time.Millisecond // After this, a dial uses the last known addresses and the lookup goes on.
	fallbackDelay   = 300 * time.Millisecond // how long one address may hang before the next is tried too
)

// A Dialer opens connections, and keeps the last good addresses of each host name for a DNS outage. A broker can use
// one for its peers. The zero value is ready, and is safe for concurrent use.
type Dialer struct {
	lookupHost func(host string) ([]string, error) // nil, except in tests

	mu    sync.Mutex
	names map[string]*hostName
}

type hostName struct {
	addrs   []string             // of the last lookup that succeeded
	err     error                // of the last lookup
	failed  map[string]time.Time // when each address last failed; one that never has goes first
	started time.Time
	running chan struct{} // closed when the lookup ends, and nil afterwards
}

// Prefetch resolves host names in the background, except those that were looked up in the last ten seconds.
func (d *Dialer) Prefetch(hosts ...string) {
	for _, host := range hosts {
		if net.ParseIP(host) == nil {
			d.startLookup(host, refreshInterval)
		}
	}
}

// startLookup returns the name, and a channel that ends with its lookup if one is running.
func (d *Dialer) startLookup(host string, maxAge time.Duration) (*hostName, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names == nil {
		d.names = map[string]*hostName{}
	}
	name := d.names[host]
	if name == nil {
		name = &hostName{}
		d.names[host] = name
	}
	if name.running == nil && time.Since(name.started) >= maxAge {
		name.running, name.started = make(chan struct{}), time.Now()
		go d.lookUp(host, name)
	}
	return name, name.running
}

func (d *Dialer) lookUp(host string, name *hostName) {
	lookupHost := d.lookupHost
	if lookupHost == nil {
		lookupHost = net.LookupHost
	}
	addrs, err := lookupHost(host)
	d.mu.Lock()
	defer d.mu.Unlock()
	if name.err = err; err == nil {
		name.addrs = addrs
	}
	close(name.running)
	name.running = nil
}

// ordered returns a copy of the addresses, in the order to try.
func (n *hostName) ordered() []string {
	return slices.SortedStableFunc(slices.Values(n.addrs), func(a, b string) int {
		return n.failed[a].Compare(n.failed[b])
	})
}

// known returns the addresses of a host name without a lookup, in the order to try.
func (d *Dialer) known(host string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if name := d.names[host]; name != nil {
		return name.ordered()
	}
	return nil
}

// markFailed moves the selected addresses of a host name to the end of its order, and forgets those that it has lost.
func (d *Dialer) markFailed(host string, isSelected func(ip string) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	name := d.names[host]
	if name == nil {
		return
	}
	failed, now := map[string]time.Time{}, time.Now()
	for _, ip := range name.addrs {
		if isSelected(ip) {
			failed[ip] = now
		} else if at, hasFailed := name.failed[ip]; hasFailed {
			failed[ip] = at
		}
	}
	name.failed = failed
}

// demote makes the IP address of remote, a host:port, the last one to try.
func (d *Dialer) demote(host, remote string) {
	if failed, _, err := net.SplitHostPort(remote); err == nil {
		d.markFailed(host, func(ip string) bool { return ip == failed })
	}
}

// promote makes an IP address the first one to try.
func (d *Dialer) promote(host, first string) {
	d.markFailed(host, func(ip string) bool { return ip != first })
}

// hasPreference reports whether some addresses of a host name are better than others.
func (d *Dialer) hasPreference(host string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	name := d.names[host]
	return name != nil && len(name.addrs) > 1 && len(name.failed) > 0
}

type pinKey struct{ host string }

// withPinnedIP makes dials of the host use this IP address alone, unless it is "".
func withPinnedIP(ctx context.Context, host, ip string) context.Context {
	return context.WithValue(ctx, pinKey{host}, ip)
}

func pinnedIP(ctx context.Context, host string) string {
	ip, _ := ctx.Value(pinKey{host}).(string)
	return ip
}

func (d *Dialer) resolve(ctx context.Context, host string) ([]string, error) {
	if host == "" || net.ParseIP(host) != nil {
		return []string{host}, nil
	}
	if ip := pinnedIP(ctx, host); ip != "" {
		return []string{ip}, nil
	}
	name, done := d.startLookup(host, 0)
	patience := time.NewTimer(lookupWait)
	defer patience.Stop()
	for {
		select {
		case <-done:
		case <-patience.C:
		case <-ctx.Done():
			return nil, &net.DNSError{Err: ctx.Err().Error(), Name: host, IsTimeout: true}
		}
		d.mu.Lock()
		addrs, err, isDone := name.ordered(), name.err, name.running != done
		d.mu.Unlock()
		if len(addrs) > 0 {
			return addrs, nil
		} else if isDone {
			return nil, err
		}
	}
}

// DialContext is like that of [net.Dialer]. It gives up after two seconds.
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return d.dialWith(ctx, new(net.Dialer).DialContext, network, address)
}

func (d *Dialer) dialWith(ctx context.Context, connect dialFunc, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	addrs, err := d.resolve(ctx, host)
	if err != nil {
		return nil, err
	}
	return dialAny(ctx, connect, network, addrs, port)
}

// dialAny returns the first connection to one of addrs. It tries the next address when one fails or hangs.
func dialAny(ctx context.Context, connect dialFunc, network string, addrs []string, port string) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	dial := func(addr string) {
		conn, err := connect(ctx, network, net.JoinHostPort(addr, port))
		select {
		case results <- result{conn, err}:
		case <-returned:
			if err == nil {
				conn.Close()
			}
		}
	}
	for started, failed := 0, 0; ; {
		var fallback <-chan time.Time
		if started < len(addrs) {
			go dial(addrs[started])
			started, fallback = started+1, time.After(fallbackDelay)
		}
		select {
		case r := <-results:
			if failed++; r.err == nil || failed == len(addrs) {
				return r.conn, r.err
			}
		case <-fallback:
		}
	}
}
