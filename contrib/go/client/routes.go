package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync/atomic"
	"time"
)

// Route says where a partition's requests go.
type Route struct {
	Partition int    `json:"partition"`
	Leader    string `json:"leader"` // "" while there is none
	Addr      string `json:"addr"`
	Alive     bool   `json:"alive"`
	Epoch     uint64 `json:"epoch"`
	// Token is the fencing token of a stateless shard's owner, and 0 for other partitions.
	Token uint64 `json:"token"`
}

// Table is a topic's routes at one moment. It must not be modified.
type Table struct {
	TopicID string  `json:"topic_id"` // "" once the topic is deleted
	Routes  []Route `json:"routes"`   // by partition

	cluster  string
	index    uint64
	outdated chan struct{}
}

// Outdated is closed when there is a newer table.
func (t *Table) Outdated() <-chan struct{} { return t.outdated }

// Routes follows a topic's routes. While no server is reachable, it keeps the last table.
type Routes struct{ table atomic.Pointer[Table] }

// Table returns the current routes without a lock or a request.
func (r *Routes) Table() *Table { return r.table.Load() }

var (
	errLagging  = errors.New("the server is behind the previous one")
	errBadPatch = errors.New("the changed routes do not fit the table")
)

// addUnchanged completes a table that has only the routes of a patch.
func (t *Table) addUnchanged(old *Table) error {
	routes := slices.Clone(old.Routes)
	for _, route := range t.Routes {
		if t.TopicID != old.TopicID || route.Partition < 0 || route.Partition >= len(routes) {
			return errBadPatch
		}
		routes[route.Partition] = route
	}
	t.Routes = routes
	return nil
}

func (r *Routes) apply(event Event) error {
	if event.Op != "put" && event.Op != "patch" && event.Op != "delete" {
		return nil
	}
	old, table := r.Table(), &Table{cluster: event.Cluster, index: event.Index, outdated: make(chan struct{})}
	if event.Cluster == old.cluster && event.Index < old.index {
		return errLagging
	}
	if event.Op != "delete" {
		if err := json.Unmarshal(event.Record, table); err != nil {
			return err
		}
	}
	if event.Op == "patch" {
		if err := table.addUnchanged(old); err != nil {
			return err
		}
	}
	r.table.Store(table)
	close(old.outdated)
	return nil
}

// streamRoutes follows one stream to its end.
func (c *Client) streamRoutes(ctx context.Context, topic string, routes *Routes) error {
	path := topicPath(topic) + "/routes/watch"
	return c.watch(ctx, Request{Path: path, Query: url.Values{"changes": {"true"}}}, routesSilence, routes.apply)
}

// WatchRoutes returns once it has the topic's routes, and keeps them current until ctx ends.
func (c *Client) WatchRoutes(ctx context.Context, topic string) (*Routes, error) {
	// The watch alone cannot tell a missing topic from a server that lags.
	if _, err := c.Topic(ctx, topic); err != nil {
		return nil, err
	}
	routes, empty := &Routes{}, &Table{outdated: make(chan struct{})}
	routes.table.Store(empty)
	go func() {
		for ctx.Err() == nil {
			err := c.streamRoutes(ctx, topic, routes)
			if Code(err) == "topic_not_found" {
				if t, err := c.pick(ctx); err == nil {
					c.advance(t)
				}
				// The deletion may have happened between two streams.
				if _, err = c.Topic(ctx, topic); Code(err) == "topic_not_found" {
					if t := routes.Table(); t.TopicID != "" || t == empty {
						_ = routes.apply(Event{Op: "delete", Cluster: t.cluster, Index: t.index}) // cannot fail
					}
				}
			}
			if code := Code(err); code == "topic_not_found" || code == "unauthenticated" || code == "forbidden" {
				sleep(ctx, time.Second)
			}
			sleep(ctx, 2*firstBackoff)
		}
	}()
	select {
	case <-empty.outdated:
		return routes, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("veena: watch the routes of %s: %w", topic, ctx.Err())
	}
}
