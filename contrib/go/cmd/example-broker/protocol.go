package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"veena/client"
	"veena/member"
)

// Clients and other brokers send a request as one line of JSON, and get one line back. There is no authentication.
const (
	maxValueBytes  = 1 << 20
	maxBatchBytes  = 1 << 20
	maxLineBytes   = 16 << 20 // JSON can take six bytes for one
	longPoll       = 400 * time.Millisecond
	requestTimeout = 3 * time.Second
	timeoutTicks   = 6
)

type request struct {
	Op string `json:"op"` // produce, consume, fetch or freeze
	member.Partition
	Values []string `json:"values,omitempty"`
	Offset int64    `json:"offset,omitempty"`
	// Linearizable asks a consume to include every record that was acknowledged before it was sent.
	Linearizable bool `json:"linearizable,omitempty"`

	// A fetch also has these. Offset is then the follower's log end, and LastEpoch the epoch of its last record.
	Epoch        uint64 `json:"epoch,omitempty"`
	LastEpoch    uint64 `json:"last_epoch,omitempty"`
	Follower     string `json:"follower,omitempty"` // "" for the target of a move
	Registration uint64 `json:"registration,omitempty"`
	MoveID       uint64 `json:"move_id,omitempty"`
	// MaxBytes limits the size of the records, unless it is 0. One record is sent even if it is larger.
	MaxBytes int64 `json:"max_bytes,omitempty"`
}

type response struct {
	Code    string   `json:"code,omitempty"` // not_leader, invalid or unavailable
	Error   string   `json:"error,omitempty"`
	End     int64    `json:"end"`
	Records []record `json:"records,omitempty"`
	// Backlog tells a follower how many bytes the log has after Records.
	Backlog int64 `json:"backlog,omitempty"`
	// Unsettled tells a consumer that a new leader's high watermark is still below what may have been acknowledged.
	Unsettled bool `json:"unsettled,omitempty"`
	// Diverged tells a follower to truncate. The leader's records of Epoch or older end at End.
	Diverged bool   `json:"diverged,omitempty"`
	Epoch    uint64 `json:"epoch,omitempty"`
}

var errInvalid = errors.New("invalid request")

func errorResponse(err error) response {
	if errors.Is(err, member.ErrNotLeader) {
		return response{Code: "not_leader", Error: err.Error()}
	} else if errors.Is(err, errInvalid) {
		return response{Code: "invalid", Error: err.Error()}
	}
	return response{Code: "unavailable", Error: err.Error()}
}

// dialer keeps the other brokers reachable during a DNS outage.
var dialer client.Dialer

type connection struct {
	net.Conn
	addr  string
	lines *bufio.Scanner
}

func newConnection(conn net.Conn, addr string) *connection {
	c := &connection{conn, addr, bufio.NewScanner(conn)}
	c.lines.Buffer(nil, maxLineBytes)
	return c
}

func (c *connection) receive(message any) error {
	if c.lines.Scan() {
		return json.Unmarshal(c.lines.Bytes(), message)
	} else if c.lines.Err() != nil {
		return c.lines.Err()
	}
	return io.EOF
}

// A caller sends one request at a time, and keeps its connection for the next.
type caller struct{ conn *connection }

func (c *caller) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

func (c *caller) exchange(ctx context.Context, addr string, req request) (resp response, err error) {
	if c.conn == nil || c.conn.addr != addr {
		c.close()
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if err != nil {
			return resp, err
		}
		c.conn = newConnection(conn, addr)
	}
	done := make(chan error, 1)
	go func(conn *connection) {
		err := json.NewEncoder(conn).Encode(req)
		if err == nil {
			err = conn.receive(&resp)
		}
		done <- err
	}(c.conn)
	// Count the timeout in ticks. A ticker drops missed ticks, so a pause of this process counts as one. A deadline
	// would discard a response that arrived during the pause, and report a healthy peer as unreachable.
	ticker := time.NewTicker(requestTimeout / timeoutTicks)
	defer ticker.Stop()
	for ticks := 0; err == nil; {
		select {
		case err = <-done:
			return resp, err
		case <-ctx.Done():
			err = ctx.Err()
		case <-ticker.C:
			if ticks++; ticks == timeoutTicks {
				err = context.DeadlineExceeded
			}
		}
	}
	c.close()
	<-done
	return resp, err
}

func (c *caller) call(ctx context.Context, addr string, req request) (response, error) {
	resp, err := c.exchange(ctx, addr, req)
	switch {
	case err != nil:
		c.close()
		return resp, fmt.Errorf("%w: %s: %v", member.ErrUnreachable, addr, err)
	case resp.Code == "not_leader":
		return resp, fmt.Errorf("%s: %w", addr, member.ErrNotLeader)
	case resp.Code == "invalid":
		return resp, fmt.Errorf("%w: %s responded: %s", errInvalid, addr, resp.Error)
	case resp.Code != "":
		return resp, fmt.Errorf("%w: %s responded: %s", member.ErrUnreachable, addr, resp.Error)
	}
	return resp, nil
}
