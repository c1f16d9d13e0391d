package client

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

const (
	attemptTimeout = 15 * time.Second // more than a server takes to give up on a write
	retryLimit     = 9 * time.Minute  // A server remembers an idempotency key for 10 minutes.
	firstBackoff   = 50 * time.Millisecond
	maxBackoff     = 2 * time.Second
)

// Topic is a topic's configuration. In a request, zero values select the defaults.
type Topic struct {
	Name              string            `json:"name"`
	ID                string            `json:"id,omitempty"` // set by veena; a topic that is created again has another
	Partitions        int               `json:"partitions,omitempty"`
	Replicas          int               `json:"replicas,omitempty"`
	MinInSync         int               `json:"min_in_sync,omitempty"`
	WriteWithoutLease bool              `json:"write_without_lease,omitempty"`
	Stateless         bool              `json:"stateless,omitempty"` // served by package worker
	Unclean           bool              `json:"unclean,omitempty"`
	RetentionMs       *int64            `json:"retention_ms,omitempty"` // 0 keeps records forever
	Labels            map[string]string `json:"labels,omitempty"`
	Schema            json.RawMessage   `json:"schema,omitempty"`
}

// Retry repeats a request until it succeeds, is rejected or ctx ends, for at most 9 minutes. Every attempt of a write
// carries the same Idempotency-Key, so veena applies it once. Use it only for routes that accept that header.
func (c *Client) Retry(ctx context.Context, r Request, result any) error {
	ctx, cancel := context.WithTimeout(ctx, retryLimit)
	defer cancel()
	if r.Method != "" && r.Method != http.MethodGet && r.Header.Get("Idempotency-Key") == "" {
		if r.Header = r.Header.Clone(); r.Header == nil {
			r.Header = http.Header{}
		}
		r.Header.Set("Idempotency-Key", rand.Text())
	}
	for backoff := firstBackoff; ; backoff *= 2 {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := c.Do(attempt, r, result)
		cancel()
		e := &Error{Status: http.StatusServiceUnavailable}
		if errors.As(err, &e); err == nil ||
			e.Status < 500 && e.Status != http.StatusTooManyRequests && e.Code != "idempotency_in_progress" {
			return err
		}
		backoff = min(backoff, maxBackoff)
		if !sleep(ctx, backoff+e.RetryAfter) {
			return fmt.Errorf("%w; the outcome is unknown, and the last attempt failed with: %v", ctx.Err(), err)
		}
	}
}

func topicPath(name string) string { return "/v1/topics/" + url.PathEscape(name) }

// guard makes a change fail with topic_changed if the topic was created again since it was read.
func guard(topic Topic) url.Values {
	if topic.ID == "" {
		return nil
	}
	return url.Values{"id": {topic.ID}}
}

// CreateTopic creates a topic and returns it with its id and defaults. A name that is in use fails with the [Code]
// "topic_exists", which a retry of this call's own request never causes.
func (c *Client) CreateTopic(ctx context.Context, topic Topic) (created Topic, err error) {
	topic.ID = ""
	err = c.Retry(ctx, Request{Method: http.MethodPost, Path: "/v1/topics", Body: topic}, &created)
	return created, err
}

// Topic reads a topic linearizably.
func (c *Client) Topic(ctx context.Context, name string) (topic Topic, err error) {
	err = c.Retry(ctx, Request{Path: topicPath(name), Query: url.Values{"consistency": {"strong"}}}, &topic)
	return topic, err
}

// Topics lists the topics whose names start with prefix, without their schemas.
func (c *Client) Topics(ctx context.Context, prefix string) ([]Topic, error) {
	var topics []Topic
	query := url.Values{"consistency": {"strong"}, "limit": {"1000"}}
	if prefix != "" {
		query.Set("prefix", prefix)
	}
	for {
		var page struct {
			Topics []Topic `json:"topics"`
			Next   string  `json:"next_page_token"`
		}
		if err := c.Retry(ctx, Request{Path: "/v1/topics", Query: query}, &page); err != nil {
			return nil, err
		}
		if topics = append(topics, page.Topics...); page.Next == "" {
			return topics, nil
		}
		query.Set("page_token", page.Next)
	}
}

// AlterTopic atomically sets fields, named as in the HTTP API, of the topic with this Name and, if given, this ID.
func (c *Client) AlterTopic(ctx context.Context, topic Topic, fields map[string]any) (altered Topic, err error) {
	r := Request{Method: http.MethodPatch, Path: topicPath(topic.Name), Query: guard(topic), Body: fields}
	err = c.Retry(ctx, r, &altered)
	return altered, err
}

// DeleteTopic deletes the topic with this Name and, if given, this ID.
func (c *Client) DeleteTopic(ctx context.Context, topic Topic) error {
	return c.Retry(ctx, Request{Method: http.MethodDelete, Path: topicPath(topic.Name), Query: guard(topic)}, nil)
}
