package worker

import (
	"cmp"
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"veena/internal/boottime"
)

const (
	firstDelay  = 500 * time.Millisecond // before a restart; it doubles with each failure in a row
	maxDelay    = 30 * time.Second
	maxAttempts = 3           // A shard is released with an error after this many failures under one token.
	stableAfter = time.Minute // A failure begins a new row if the previous restart succeeded, and was this long ago.
	maxItems    = 4096        // in each list of a heartbeat
	maxReason   = 200         // bytes
	leasePoll   = 250 * time.Millisecond
)

// grant is a shard as a heartbeat's response lists it.
type grant struct {
	Shard
	TopicID           string `json:"topic_id"`
	Release           bool   `json:"release"`
	WriteWithoutLease bool   `json:"write_without_lease"`
	State             string `json:"state"` // as veena knows it
	IsWarming         bool   `json:"warming"`
}

type release struct {
	Topic  string `json:"topic"`
	Number int    `json:"partition"`
	Token  uint64 `json:"token"`
	Error  string `json:"error,omitempty"`
}

type key struct {
	topic  string
	number int
}

// A slot is the state of one topic and partition, across its tokens.
type slot struct {
	grant     *grant // nil while it is not listed
	offer     *offer // nil unless veena plans to move it here
	call      *call
	released  *release // of the listed token
	attempts  int      // failures under the listed token
	state     string   // under the listed token
	failure   string   // the reason for stateFailed
	delay     time.Duration
	retryAt   time.Duration
	startTook time.Duration // the last successful start; 0 if there was none

	warmup       *warmup       // for the offer, or for the next call
	warmed       any           // its result
	warmupsEnded chan struct{} // that of the last warm-up, which may have been cancelled
}

// shards starts and stops callbacks. Times are on the boottime clock.
type shards struct {
	work           Func
	warmer         *Warmer[any] // nil for none
	warmTimeout    time.Duration
	outliveLease   bool
	log            *log.Logger
	reportsRunning bool
	watchdog       time.Duration // 0 for none
	watchdogGrace  time.Duration
	exit           func(status int)
	onNews         func()                   // asks for a heartbeat
	stopAt         atomic.Int64             // when the contexts that need a lease end
	deadline       atomic.Pointer[deadline] // the earliest; nil for none
	acceptsWarming atomic.Bool              // as the last response declared
	calls          sync.WaitGroup
	warmups        sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	slots   map[key]*slot
	lease   time.Duration
	exitAt  time.Duration // the deadline of the shards that the last response listed
	leaving bool
}

func newShards(work Func, logger *log.Logger, onNews func()) *shards {
	return &shards{work: work, log: logger, onNews: onNews, exit: os.Exit, slots: map[key]*slot{}}
}

// update applies a response to a heartbeat that was sent at this time.
func (s *shards) update(grants []grant, offers []offer, sent, lease time.Duration) {
	listed := make(map[key]*grant, len(grants))
	for i, g := range grants {
		listed[key{g.Topic, g.Number}] = &grants[i]
	}
	offered := make(map[key]*offer, len(offers))
	for i, o := range offers {
		offered[key{o.Topic, o.Number}] = &offers[i]
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	addSlots(s.slots, listed)
	addSlots(s.slots, offered)
	s.exitAt = sent + lease - lease/10
	for k, each := range s.slots {
		g := listed[k]
		if g == nil || each.grant == nil || g.Token != each.grant.Token {
			each.released, each.attempts = nil, 0
			each.state, each.failure = stateStarting, ""
		}
		// This comes before the renewal, which must not benefit a shard that is no longer listed.
		if each.grant = g; each.call != nil && !each.call.mayContinue(g) {
			each.call.cancel()
		}
		// A call keeps its lease while it stops, for as long as its token is listed.
		if c := each.call; c != nil && g != nil && g.Token == c.grant.Token {
			c.exitAt = s.exitAtOf(g)
		}
		each.offer = offered[k]
		if each.isUnused() && (each.delay == 0 || sent > each.retryAt+stableAfter) {
			delete(s.slots, k)
		}
	}
	if lease > 0 {
		s.lease = lease
		s.stopAt.Store(int64(sent + lease - lease/4))
	}
	s.findDeadline()
	for _, each := range s.slots {
		s.advance(each)
	}
}

func addSlots[T any](slots map[key]*slot, listed map[key]T) {
	for k := range listed {
		if slots[k] == nil {
			slots[k] = &slot{}
		}
	}
}

func (each *slot) isUnused() bool {
	return each.grant == nil && each.offer == nil && each.call == nil && each.warmup == nil && !each.hasWarmupLeft()
}

// advance warms up, releases or starts a shard whose callback is not running. The caller holds the lock.
func (s *shards) advance(each *slot) {
	now, g := boottime.Now(), each.grant
	if s.warmer != nil {
		s.advanceWarmup(each, now)
	}
	switch {
	case g == nil || each.call != nil || each.released != nil:
	case g.Release || s.leaving:
		s.release(each, "")
	case s.warmer != nil && (each.warmup == nil || !each.warmup.isReady):
	case now >= each.retryAt && (g.WriteWithoutLease || s.hasLease()):
		s.start(each)
	}
}

func (s *shards) hasLease() bool { return boottime.Now() < time.Duration(s.stopAt.Load()) }

// reasonOf returns the error as one short line. It keeps the end of a long one, because the innermost reason is there.
func reasonOf(err error) string {
	reason := strings.Join(strings.Fields(err.Error()), " ")
	if len(reason) > maxReason {
		const gap, head = " ... ", maxReason / 2
		return strings.ToValidUTF8(reason[:head]+gap+reason[len(reason)-(maxReason-head-len(gap)):], "")
	}
	return reason
}

func (s *shards) release(each *slot, reason string) {
	each.released = &release{each.grant.Topic, each.grant.Number, each.grant.Token, reason}
	s.onNews()
}

func (s *shards) finish(each *slot, c *call, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	each.call = nil
	if first := s.deadline.Load(); first != nil && first.call == c {
		s.findDeadline()
	}
	c.watch.stop()
	if c.Err() == nil {
		s.noteFailure(each, err, each.isFailing())
	} else if c.watch.failure != nil && each.grant != nil && each.grant.Token == c.grant.Token {
		s.noteFailure(each, c.watch.failure, c.watch.isRepeated)
	} else if err != nil && !isOnlyCancellation(err) {
		s.log.Printf("veena: %s/%d stopped with: %v", c.grant.Topic, c.grant.Number, err)
	}
	c.cancel()
	if each.state == stateRunning {
		s.setState(each, stateStarting, "")
	}
	s.advance(each)
}

// isOnlyCancellation reports whether err is the context's own error. A joined error may have a failed cleanup beside it.
func isOnlyCancellation(err error) bool {
	var joined interface{ Unwrap() []error }
	if !errors.As(err, &joined) {
		return errors.Is(err, context.Canceled)
	}
	for _, each := range joined.Unwrap() {
		if !isOnlyCancellation(each) {
			return false
		}
	}
	return true
}

// isFailing reports whether a failure at this moment continues a row of failures.
func (each *slot) isFailing() bool {
	return each.delay != 0 && (each.state == stateFailed || boottime.Now() <= each.retryAt+stableAfter)
}

func (s *shards) noteFailure(each *slot, err error, isRepeated bool) {
	if err == nil || err.Error() == "" {
		err = errors.New("the callback returned before its context ended")
	}
	now, g := boottime.Now(), each.grant
	if !isRepeated {
		each.delay, each.attempts = firstDelay, 0
	} else if each.delay *= 2; each.delay > maxDelay {
		each.delay = maxDelay
	}
	each.retryAt = now + each.delay
	s.setState(each, stateFailed, reasonOf(err))
	each.attempts++
	// It has used its attempts under an earlier token, and the long delays would keep it from running elsewhere.
	if each.delay >= firstDelay<<maxAttempts {
		each.attempts = maxAttempts
	}
	if each.attempts < maxAttempts {
		s.log.Printf("veena: %s/%d: %v; restarting it in %v", g.Topic, g.Number, err, each.delay)
		return
	}
	s.log.Printf("veena: %s/%d: %v; releasing the shard after %d failures", g.Topic, g.Number, err, each.attempts)
	s.release(each, each.failure)
}

// watchLease ends contexts when the lease runs low or a watchdog is missed, and restarts callbacks whose delay is over.
// It polls, because Go's timers stop while the machine is suspended.
func (s *shards) watchLease(ctx context.Context) {
	for wait := time.Duration(0); sleep(ctx, wait); {
		s.mu.Lock()
		wait = time.Duration(s.stopAt.Load()) - boottime.Now()
		for _, each := range s.slots {
			if each.call != nil && each.call.Err() != nil { // Err ends the context if the lease is low.
				s.warnIfStuck(each.call, boottime.Now())
			}
			s.checkWatchdog(each, boottime.Now())
			s.advance(each)
		}
		s.mu.Unlock()
		if wait <= 0 || wait > leasePoll {
			wait = leasePoll
		}
	}
}

// released returns the field of that name for the next heartbeat.
func (s *shards) released() (list []release) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, each := range s.slots {
		if each.released != nil && len(list) < maxItems {
			list = append(list, *each.released)
		}
	}
	return list
}

func (s *shards) running() (list []grant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, each := range s.slots {
		if each.call != nil && each.call.Err() == nil {
			list = append(list, each.call.grant)
		}
	}
	return list
}

// leave returns once every callback has. They run until veena has chosen their successors, but for at most that long,
// or one lease if it is 0.
func (s *shards) leave(wait time.Duration) {
	s.mu.Lock()
	s.leaving = true
	for _, each := range s.slots {
		s.advance(each)
	}
	timer := time.AfterFunc(cmp.Or(wait, s.lease), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, each := range s.slots {
			if each.call != nil {
				each.call.cancel()
			}
		}
	})
	s.mu.Unlock()
	defer timer.Stop()
	s.calls.Wait()
}
