package worker

import (
	"context"
	"fmt"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"time"

	"veena/internal/boottime"
)

const (
	defaultWatchdogGrace = 10 * time.Second
	lastLogTimeout       = time.Second
)

// watchKey is the context key of a call's watch.
type watchKey struct{}

// A watch is the watchdog's state for one call. The lock of shards guards the fields other than fedAt.
type watch struct {
	fedAt      atomic.Int64 // on the boottime clock; 0 while the shard starts
	beganAt    time.Duration
	startDueAt time.Duration // Unless it is 0, the watchdog counts from then until it is first fed.
	exitTimer  *time.Timer   // set by a miss
	failure    error         // set by a miss while the context was active
	isRepeated bool          // That failure continues a row.
}

// Alive tells the watchdog that a shard makes progress; see [Config.Watchdog]. ctx is the context of the shard's
// [Func], or one derived from it. Call it from the loop that does the work, also while that is idle, and during a long
// cleanup after the context has ended.
func Alive(ctx context.Context) {
	if w, ok := ctx.Value(watchKey{}).(*watch); ok {
		w.feed()
	}
}

func (w *watch) feed() { w.fedAt.Store(int64(boottime.Now())) }

func (w *watch) stop() {
	if w.exitTimer != nil {
		w.exitTimer.Stop()
	}
}

// checkWatchdog also watches a call whose context has ended, because one that hangs then would block its handover
// forever. The caller holds the lock.
func (s *shards) checkWatchdog(each *slot, now time.Duration) {
	c := each.call
	if s.watchdog == 0 || c == nil || c.watch.exitTimer != nil {
		return
	}
	// A start that hangs must not keep the process from exiting.
	if s.leaving && c.Err() != nil && (c.watch.startDueAt == 0 || c.watch.startDueAt > now) {
		c.watch.startDueAt = now
	}
	since := time.Duration(c.watch.fedAt.Load())
	if since == 0 {
		since = c.watch.startDueAt
	}
	if since == 0 || now < since+s.watchdog {
		return
	}
	c.watch.exitTimer = time.AfterFunc(s.watchdogGrace, func() { s.exitForHang(c) })
	failure := fmt.Errorf("the watchdog was not fed for %v", s.watchdog)
	if c.Err() == nil {
		c.watch.failure, c.watch.isRepeated = failure, each.isFailing()
		s.setState(each, stateFailed, reasonOf(failure))
		c.cancel()
	}
	s.log.Printf("veena: %s/%d: %v; the callback has %v to return", c.grant.Topic, c.grant.Number, failure,
		s.watchdogGrace)
}

func (s *shards) exitForHang(c *call) {
	s.exitAfterLog(lastLogTimeout, func() {
		var stacks strings.Builder
		_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // A Builder does not fail.
		s.log.Printf("veena: %s/%d: the callback has not returned after it missed the watchdog; exiting\n%s",
			c.grant.Topic, c.grant.Number, &stacks)
	})
}
