package worker

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"veena/internal/boottime"
)

const slowStop = 30 * time.Second // A callback that outlives its context by this much is logged.

// A call is one run of the callback, and its context.
type call struct {
	context.Context
	cancel context.CancelFunc
	grant  grant
	stopAt *atomic.Int64
	exitAt time.Duration // its [deadline], or 0 for none; guarded by the lock of shards
	warnAt time.Duration // 0 until its context has ended; guarded by the lock of shards
	watch  watch
}

// Err checks the lease itself, because after a freeze the callback may run before watchLease does.
func (c *call) Err() error {
	if !c.grant.WriteWithoutLease && boottime.Now() >= time.Duration(c.stopAt.Load()) {
		c.cancel()
	}
	return c.Context.Err()
}

// mayContinue reports whether the shard is still listed as it was when the call started.
func (c *call) mayContinue(g *grant) bool {
	return g != nil && !g.Release && g.Token == c.grant.Token && g.Count == c.grant.Count &&
		g.TopicID == c.grant.TopicID && g.WriteWithoutLease == c.grant.WriteWithoutLease
}

// start calls the callback in a new goroutine. The caller holds the lock.
func (s *shards) start(each *slot) {
	c := &call{grant: *each.grant, stopAt: &s.stopAt, exitAt: s.exitAtOf(each.grant)}
	ctx := context.WithValue(context.Background(), runningKey{}, func() { s.markRunning(each, c) })
	if each.warmup != nil {
		ctx = context.WithValue(ctx, warmedKey{}, each.warmed)
		each.endWarmup(true)
	}
	c.Context, c.cancel = context.WithCancel(context.WithValue(ctx, watchKey{}, &c.watch))
	each.call, c.watch.beganAt = c, boottime.Now()
	s.noteDeadline(c)
	if each.state == stateFailed && each.startTook != 0 { // What made the last call fail may now make its restart hang.
		c.watch.startDueAt = c.watch.beganAt + 2*each.startTook
	}
	if !s.reportsRunning {
		c.watch.feed()
		s.setState(each, stateRunning, "")
	} else if each.state == stateWarming {
		s.setState(each, stateStarting, "")
	}
	s.calls.Add(1)
	go func() {
		var err error
		defer s.calls.Done()
		defer func() { s.finish(each, c, err) }() // This also runs after runtime.Goexit.
		defer s.recoverPanic(c.grant.Shard, &err)
		err = s.work(c, c.grant.Shard)
	}()
}

// recoverPanic must be deferred. Without it, a shard that panics would end each worker that gets it, with all their
// other shards.
func (s *shards) recoverPanic(shard Shard, err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("panic: %v", value)
		s.log.Printf("veena: %s/%d: %v\n%s", shard.Topic, shard.Number, *err, debug.Stack())
	}
}

// warnIfStuck logs a call that keeps running after its context has ended. The caller holds the lock.
func (s *shards) warnIfStuck(c *call, now time.Duration) {
	if now < c.warnAt {
		return
	}
	if c.warnAt != 0 {
		s.log.Printf("veena: %s/%d: the callback has not returned although its context has ended; the shard waits for it",
			c.grant.Topic, c.grant.Number)
	}
	c.warnAt = now + slowStop
}
