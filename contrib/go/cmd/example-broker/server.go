package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"time"

	"veena/member"
)

// server is the leader's side: it serves producers, consumers, followers and the targets of moves.
type server struct {
	broker *broker
	member *member.Member
}

func (s *server) serve(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			log.Printf("cannot accept a connection: %v", err)
			time.Sleep(100 * time.Millisecond)
			continue
		}
		go s.serveConnection(newConnection(conn, ""))
	}
}

func (s *server) serveConnection(conn *connection) {
	var follower string
	defer func() { s.member.Disconnected(follower) }()
	defer conn.Close()
	for {
		var req request
		if err := conn.receive(&req); err != nil {
			_ = json.NewEncoder(conn).Encode(errorResponse(fmt.Errorf("%w: %v", errInvalid, err))) // It may be gone.
			return
		}
		follower = req.Follower
		resp, err := s.handle(req)
		// The records before a damaged one are served. The next request starts at that one, and gets the error.
		if err != nil && !(errors.Is(err, member.ErrDamaged) && len(resp.Records) > 0) {
			resp = errorResponse(err)
		}
		if json.NewEncoder(conn).Encode(resp) != nil {
			return
		}
	}
}

func (s *server) handle(req request) (resp response, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	leader, err := s.member.Leader(req.Topic, req.Number)
	isBroker := req.Op == "fetch" || req.Op == "freeze"
	if err != nil || leader.Partition() != req.Partition || isBroker && req.Epoch != leader.Stamp().Epoch {
		return resp, member.ErrNotLeader
	}
	value, ok := s.broker.replicas.Load(req.Partition) // Lead has opened it.
	if !ok {
		return resp, member.ErrNotLeader
	}
	switch log := value.(*replica).log; {
	case req.Offset < 0:
		err = fmt.Errorf("%w: the offset is negative", errInvalid)
	case req.Op == "produce":
		return produce(ctx, leader, log, req.Values)
	case req.Op == "consume":
		return consume(ctx, leader, log, req)
	case req.Op == "fetch":
		resp, err = fetch(leader, log, req)
		resp.Backlog = log.sizeFrom(req.Offset + int64(len(resp.Records)))
		s.member.ReportDamage(req.Partition, err)
	case req.Op == "freeze":
		resp.End, err = leader.Freeze(ctx, req.MoveID)
	default:
		err = fmt.Errorf("%w: unknown op %q", errInvalid, req.Op)
	}
	if leader.Ended() != nil { // The log may have been truncated while it was read.
		return resp, leader.Ended()
	}
	return resp, err
}

func produce(ctx context.Context, leader *member.Leader, log *partitionLog, values []string) (response, error) {
	records := make([]record, len(values))
	for i, value := range values {
		if records[i] = (record{leader.Stamp(), value}); len(value) > maxValueBytes {
			return response{}, fmt.Errorf("%w: a value is larger than %d bytes", errInvalid, maxValueBytes)
		}
	}
	end, err := leader.Write(ctx, func() (int64, error) { return log.append(records) })
	return response{End: end}, err
}

func fetch(leader *member.Leader, log *partitionLog, req request) (response, error) {
	if err := log.checkIndexed(); err != nil { // The other broker must not truncate to the readable part.
		return response{}, err
	}
	own := log.position()
	if epoch, end := own.EndOf(req.LastEpoch); epoch != req.LastEpoch || end < req.Offset {
		return response{Diverged: true, Epoch: epoch, End: end}, nil
	}
	if req.Follower == "" { // A move or a repair does not wait for new records.
		records, err := log.read(req.Offset, log.fit(req.Offset, own.End, req.MaxBytes))
		return response{End: own.End, Records: records}, err
	}
	leader.Fetched(req.Follower, req.Offset, req.Registration)
	end, _ := poll(leader, func(end, _ int64) bool { return end > req.Offset })
	records, err := log.read(req.Offset, log.fit(req.Offset, end, req.MaxBytes))
	return response{End: end, Records: records}, err
}

func consume(ctx context.Context, leader *member.Leader, log *partitionLog, req request) (resp response, err error) {
	// A leader that is still taking over may not know all that was acknowledged, so the consumer must ask again.
	if _, committed := poll(leader, func(_, committed int64) bool {
		return committed > req.Offset && committed >= leader.StartOffset()
	}); committed < leader.StartOffset() {
		return response{End: committed, Unsettled: true}, leader.Err()
	}
	read := leader.Read
	if req.Linearizable {
		read = leader.ReadLinearizable
	}
	err = read(ctx, func(highWatermark int64) (err error) {
		resp.End = highWatermark
		resp.Records, err = log.read(req.Offset, highWatermark)
		return err
	})
	return resp, err
}

// poll waits briefly until the offsets are as wanted, and returns them.
func poll(leader *member.Leader, isWanted func(end, highWatermark int64) bool) (end, highWatermark int64) {
	timeout := time.NewTimer(longPoll)
	defer timeout.Stop()
	for {
		end, highWatermark, changed := leader.Offsets()
		if isWanted(end, highWatermark) {
			return end, highWatermark
		}
		select {
		case <-changed:
			continue
		case <-leader.Done():
		case <-timeout.C:
		}
		return end, highWatermark
	}
}
