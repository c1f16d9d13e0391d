package worker

import (
	"context"
	"time"

	"veena/internal/boottime"
)

const (
	deadlinePoll       = 100 * time.Millisecond
	deadlineLogTimeout = 50 * time.Millisecond // The lease has only a tenth left.
)

// A deadline is the moment at which a call ends the process, unless it has returned or its lease was renewed.
type deadline struct {
	at   time.Duration
	call *call
}

// noteDeadline publishes the call's deadline if it is the earliest. The caller holds the lock.
func (s *shards) noteDeadline(c *call) {
	s.deadline.Store(earlier(s.deadline.Load(), c))
}

// findDeadline publishes the earliest deadline of all calls. The caller holds the lock.
func (s *shards) findDeadline() {
	var first *deadline
	for _, each := range s.slots {
		first = earlier(first, each.call)
	}
	s.deadline.Store(first)
}

func earlier(first *deadline, c *call) *deadline {
	if c == nil || c.exitAt == 0 || first != nil && first.at <= c.exitAt {
		return first
	}
	return &deadline{c.exitAt, c}
}

// exitAtOf returns the deadline that the last response gives to a shard that it lists, or 0 for none.
func (s *shards) exitAtOf(g *grant) time.Duration {
	if g.WriteWithoutLease || s.outliveLease {
		return 0
	}
	return s.exitAt
}

// enforceDeadlines ends the process before a shard can start elsewhere while its callback still runs here. It does not
// take the lock, whose holder may be blocked in the log.
func (s *shards) enforceDeadlines(ctx context.Context) {
	for wait := time.Duration(0); sleep(ctx, wait); {
		wait = deadlinePoll
		now, first := boottime.Now(), s.deadline.Load()
		if first == nil {
			continue
		}
		if now >= first.at {
			s.exitAfterLog(deadlineLogTimeout, func() {
				s.log.Printf("veena: %s/%d: the work has not returned, and its lease is ending; exiting",
					first.call.grant.Topic, first.call.grant.Number)
			})
			return
		}
		wait = min(wait, first.at-now)
	}
}

// exitAfterLog does not rely on the log, which may be what a callback hangs on.
func (s *shards) exitAfterLog(timeout time.Duration, write func()) {
	logged := make(chan struct{})
	go func() {
		defer close(logged)
		write()
	}()
	select {
	case <-logged:
	case <-time.After(timeout):
	}
	s.exit(1)
}
