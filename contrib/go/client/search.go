package client

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"time"
)

// A lease leaves time for only one timeout. So after a failure, a member does not try the addresses one after the
// other, but probes them together.

const (
	searchLimit  = time.Second
	learnedDelay = 100 * time.Millisecond // These two give the other configured addresses a head start.
	failedDelay  = 200 * time.Millisecond
	repeatDelay  = 250 * time.Millisecond // Behind a load balancer, another connection may reach another server.
)

type candidate struct {
	url, ip string
	at      int       // the position of a configured URL, or -1
	due     time.Time // of the next probe; zero if there is none
	isDone  bool
}

type probeResult struct {
	*candidate
	hasResponded bool
	isReady      bool
	link         *http.Client // holds the connection; nil unless the response is from this member's cluster
}

func (r probeResult) close() {
	if r.link != nil {
		r.link.CloseIdleConnections()
	}
}

func (c *Client) listCandidates(failedURL string, learned []string) []*candidate {
	var candidates []*candidate
	now, shortest := time.Now(), failedDelay
	add := func(url string, at int) {
		ips := c.dialer.known(hostOf(url))
		if len(ips) < 2 {
			ips = []string{""}
		}
		for i, ip := range ips {
			var delay time.Duration
			if url == failedURL && i == len(ips)-1 { // The address that has just failed is the last of its name.
				delay = failedDelay
			} else if at < 0 {
				delay = learnedDelay
			}
			shortest = min(shortest, delay)
			candidates = append(candidates, &candidate{url: url, ip: ip, at: at, due: now.Add(delay)})
		}
	}
	for at, url := range c.config.URLs {
		add(url, at)
	}
	_, _, usesLoopback := c.describeConfigured()
	for _, url := range learned {
		if usesLoopback || !c.isLoopback(url) { // It may have been resolved only since it was learned.
			add(url, -1)
		}
	}
	for _, one := range candidates {
		one.due = one.due.Add(-shortest)
	}
	return candidates
}

// probe sends no credentials, since the address may belong to another cluster by now.
func (c *Client) probe(ctx context.Context, one *candidate, cluster string, trust *tls.Config) probeResult {
	result := probeResult{candidate: one}
	request, err := http.NewRequestWithContext(withPinnedIP(ctx, hostOf(one.url), one.ip), http.MethodGet,
		one.url+"/readyz", nil)
	if err != nil {
		return result
	}
	link := c.newHTTPClient(trust)
	if response, err := link.Do(request); err == nil {
		_, err = io.Copy(io.Discard, io.LimitReader(response.Body, maxBodyBytes))
		response.Body.Close()
		result.hasResponded = true
		if err == nil && response.Header.Get("X-Veena-Node") != "" && response.Header.Get("X-Veena-Cluster") == cluster {
			result.isReady, result.link = response.StatusCode == http.StatusOK, link
			return result
		}
	}
	link.CloseIdleConnections()
	return result
}

// startDue starts the probes that are due, and returns how long it is until the next.
func startDue(candidates []*candidate, start func(*candidate)) time.Duration {
	now, next := time.Now(), searchLimit
	for _, one := range candidates {
		if !one.due.IsZero() && !one.due.After(now) {
			start(one)
			if one.due = now.Add(repeatDelay); one.at < 0 {
				one.due = time.Time{}
			}
		}
		if !one.due.IsZero() && one.due.Sub(now) < next {
			next = one.due.Sub(now)
		}
	}
	return next
}

// race returns the first server that is ready, or else the first that has responded.
func (c *Client) race(candidates []*candidate, cluster string, trust *tls.Config) (best probeResult) {
	ctx, cancel := context.WithTimeout(context.Background(), searchLimit)
	defer cancel()
	results := make(chan probeResult)
	start := func(one *candidate) {
		go func() {
			result := c.probe(ctx, one, cluster, trust)
			select {
			case results <- result:
			case <-ctx.Done():
				result.close()
			}
		}()
	}
	for left := len(candidates); left > 0 && !best.isReady; {
		select {
		case result := <-results:
			if (result.hasResponded || result.at < 0) && !result.isDone {
				result.isDone, result.due = true, time.Time{}
				left--
			}
			if result.link != nil && (result.isReady || best.link == nil) {
				best, result = result, best
			}
			result.close()
		case <-time.After(startDue(candidates, start)):
		case <-ctx.Done():
			return best
		}
	}
	return best
}

// search looks for a better server than the next one. Requests wait for it.
func (c *Client) search(failedURL string, s servers, trust *tls.Config) {
	best := c.race(c.listCandidates(failedURL, s.learned), s.cluster, trust)
	c.mu.Lock()
	defer c.mu.Unlock()
	if best.link != nil && trust == c.trust {
		c.links.heartbeats.CloseIdleConnections()
		c.links.heartbeats = best.link
		if best.at >= 0 {
			c.at = best.at
		} else {
			c.learnedURL = best.url
		}
		c.dialer.promote(hostOf(best.url), best.ip)
	} else {
		best.close()
	}
	if !best.isReady {
		c.pauseUntil = time.Now().Add(searchLimit)
	}
	close(c.searching)
	c.searching = nil
}
