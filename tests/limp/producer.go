package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"veena/client"
)

const (
	writeInterval = 100 * time.Millisecond
	brokerTimeout = 4 * time.Second // The example broker gives up after 3 seconds.
)

var padding = strings.Repeat(".", 500)

// A write counts from when it was due, so that a producer that is held up does not hide the delay.
type write struct{ due, acknowledged time.Time }

// A producer writes to one partition at a steady rate. It has one request in flight, with everything that is due.
type producer struct {
	fleet      *fleet
	partition  assignment
	routes     *client.Routes
	writes     []write
	lacksLease bool // A leader has rejected a write because its lease had run out.

	conn    net.Conn
	decoder *json.Decoder
	leader  string
}

type response struct {
	Error     string
	End       int
	Unsettled bool
	Records   []struct{ Value string }
}

// currentLeader stays with the last leader while the route has none, since that one may write without a lease.
func (p *producer) currentLeader() string {
	if leader := p.routes.Table().Routes[p.partition.Partition].Leader; leader != "" {
		p.partition.Owner = leader
	}
	return p.partition.Owner
}

func (p *producer) disconnect() {
	if p.conn != nil {
		p.conn.Close()
	}
	p.conn, p.leader = nil, ""
}

// exchange gives up on a broker as soon as the route names another.
func (p *producer) exchange(req object) (resp response, err error) {
	leader := p.currentLeader()
	if leader != p.leader {
		p.disconnect()
		if p.conn, err = net.Dial("tcp", address(p.fleet.host, p.fleet.find(leader).port)); err != nil {
			return resp, err
		}
		p.leader, p.decoder = leader, json.NewDecoder(p.conn)
	}
	req["topic"], req["topic_id"], req["partition"] = p.partition.Topic, p.partition.TopicID, p.partition.Partition
	done := make(chan error, 1)
	go func(conn net.Conn) {
		err := json.NewEncoder(conn).Encode(req)
		if err == nil {
			err = p.decoder.Decode(&resp)
		}
		done <- err
	}(p.conn)
	for deadline := time.Now().Add(brokerTimeout); ; {
		select {
		case err = <-done:
			if err != nil {
				p.disconnect()
			} else if resp.Error != "" {
				err = errors.New(resp.Error)
			}
			return resp, err
		case <-time.After(20 * time.Millisecond):
			if p.currentLeader() != leader || time.Now().After(deadline) {
				p.conn.Close()
			}
		}
	}
}

func (p *producer) run(ctx context.Context) {
	for next, first := time.Now(), 0; ; time.Sleep(10 * time.Millisecond) {
		for ; next.Before(time.Now()); next = next.Add(writeInterval) {
			p.writes = append(p.writes, write{due: next})
		}
		if ctx.Err() != nil {
			return
		}
		var values []string
		for i := first; i < len(p.writes); i++ {
			values = append(values, fmt.Sprint(i, padding))
		}
		if len(values) == 0 {
			continue
		} else if _, err := p.exchange(object{"op": "produce", "values": values}); err != nil {
			p.lacksLease = p.lacksLease || strings.Contains(err.Error(), "lease has run out")
			time.Sleep(40 * time.Millisecond)
			continue
		}
		for now := time.Now(); first < len(p.writes); first++ {
			p.writes[first].acknowledged = now
		}
	}
}

// countLost reads the partition back.
func (p *producer) countLost() (lost int, err error) {
	defer p.disconnect()
	stored := map[string]bool{}
	for offset, end := 0, 1; offset < end; {
		if err := retry(setUpLimit, func() error {
			resp, err := p.exchange(object{"op": "consume", "offset": offset})
			if err == nil && resp.Unsettled {
				return errors.New("the leader is still taking over")
			} else if err == nil {
				offset, end = offset+len(resp.Records), resp.End
			}
			for _, r := range resp.Records {
				stored[r.Value] = true
			}
			return err
		}); err != nil {
			return 0, err
		}
	}
	for i, w := range p.writes {
		if !w.acknowledged.IsZero() && !stored[fmt.Sprint(i, padding)] {
			lost++
		}
	}
	return lost, nil
}

// writeAgain shows that the partition takes writes once the fault has ended.
func (p *producer) writeAgain() error {
	defer p.disconnect()
	return retry(setUpLimit, func() error {
		_, err := p.exchange(object{"op": "produce", "values": []string{"after the fault"}})
		return err
	})
}
