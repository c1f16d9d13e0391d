package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"
)

// A load balancer may choose a server for each request, and keeps choosing a frozen one until its checks have failed.

const hedgedSends = 6 // within one timeout

// mayBeBalanced reports whether the address in use may be a load balancer's.
func (c *Client) mayBeBalanced() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.servers.isProxied && c.learnedURL == ""
}

// doHedged repeats a request while it waits, and returns the first success, or else the error of the original. The
// others run to their end, so that a slow server costs no connections, and a frozen one is still left.
func (c *Client) doHedged(ctx context.Context, timeout time.Duration, r Request, result any) error {
	body, err := json.Marshal(r.Body)
	if err != nil || timeout < hedgedSends {
		return c.doOnce(ctx, r, result) // It reports the error.
	}
	if r.Body != nil {
		r.Body = json.RawMessage(body) // The caller may change its own once this has returned.
	}
	succeeded, failed := make(chan json.RawMessage, hedgedSends), make(chan error, 1)
	send := func(isOriginal bool) {
		own, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()
		var response json.RawMessage
		if err := c.doOnce(own, r, &response); err == nil {
			succeeded <- response
		} else if isOriginal {
			failed <- err
		}
	}
	go send(true)
	ticker := time.NewTicker(timeout / hedgedSends)
	defer ticker.Stop()
	for count, done := 1, ctx.Done(); ; {
		select {
		case <-ticker.C:
			if count++; count <= hedgedSends {
				go send(false)
			}
		case response := <-succeeded:
			if result == nil {
				return nil
			}
			if err := json.Unmarshal(response, result); err != nil {
				return wrap(r, misfit(http.StatusOK, err))
			}
			return nil
		case err := <-failed:
			return err
		case <-done:
			if errors.Is(ctx.Err(), context.Canceled) {
				return wrap(r, ctx.Err())
			}
			done = nil // The original times out now too, and must leave its server before the next request.
		}
	}
}
