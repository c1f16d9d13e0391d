package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"veena/client"
	"veena/member"
)

const retryDelay = 20 * time.Millisecond

// A partitionClient sends requests to whichever broker leads a partition.
type partitionClient struct {
	routes    *client.Routes
	partition member.Partition
	timeout   time.Duration // for a request and all its retries
	caller    caller
}

func (c *partitionClient) attempt(ctx context.Context, req request) (response, error) {
	table := c.routes.Table()
	if table.TopicID != c.partition.TopicID {
		return response{}, fmt.Errorf("%w: the topic was deleted", errInvalid)
	}
	route := table.Routes[c.partition.Number]
	if route.Addr == "" {
		return response{}, errors.New("the partition has no leader")
	}
	// A frozen leader never responds, so give up on it as soon as it is replaced.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for t := table; t.TopicID == table.TopicID && t.Routes[route.Partition].Leader == route.Leader; {
			select {
			case <-t.Outdated():
				t = c.routes.Table()
			case <-ctx.Done():
				return
			}
		}
		cancel()
	}()
	req.Partition = c.partition
	return c.caller.call(ctx, route.Addr, req)
}

func (c *partitionClient) call(ctx context.Context, req request) (response, error) {
	for deadline := time.Now().Add(c.timeout); ; time.Sleep(retryDelay) {
		resp, err := c.attempt(ctx, req)
		if err == nil || errors.Is(err, errInvalid) || ctx.Err() != nil || time.Now().After(deadline) {
			return resp, err
		}
	}
}

// produce appends each line, and prints its offset once it is acknowledged. A retry can append a line twice.
func (c *partitionClient) produce(ctx context.Context, in io.Reader, out io.Writer) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, maxValueBytes)
	number := 1
	for ; lines.Scan(); number++ {
		value := lines.Text()
		if number == 1 {
			value = strings.TrimPrefix(value, "\uFEFF")
		}
		if !utf8.ValidString(value) {
			return fmt.Errorf("line %d is not valid UTF-8", number)
		}
		resp, err := c.call(ctx, request{Op: "produce", Values: []string{value}})
		if err != nil {
			return fmt.Errorf("line %d: %w", number, err)
		}
		if _, err := fmt.Fprintln(out, resp.End-1); err != nil {
			return err
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("line %d must be shorter than %d bytes", number, maxValueBytes)
	} else if lines.Err() != nil {
		return fmt.Errorf("line %d: %w", number, lines.Err())
	}
	return nil
}

// consume prints the values from the offset on. Without follow, it returns at the high watermark.
func (c *partitionClient) consume(ctx context.Context, offset int64, follow bool, out io.Writer) error {
	for {
		resp, err := c.call(ctx, request{Op: "consume", Offset: offset})
		if err != nil {
			return err
		}
		for _, r := range resp.Records {
			if _, err := fmt.Fprintln(out, r.Value); err != nil {
				return err
			}
		}
		if offset += int64(len(resp.Records)); !follow && offset >= resp.End && !resp.Unsettled {
			return nil
		}
	}
}
