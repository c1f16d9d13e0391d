package worker

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	defaultWarmTimeout = 10 * time.Minute
	defaultWarmLimit   = 4
	maxWarmLimit       = 1024
	lastCleanupWait    = 10 * time.Second // for the cancelled warm-ups of a worker that has left
)

// A Warmer loads a shard's state before each start. In a planned move, it does so while the old owner still runs the
// shard, so the shard's function must catch up with that owner's last writes.
type Warmer[T any] struct {
	// Warm returns the state, or an error. It does not own the shard: the token is 0, and it must not write. ctx ends
	// if the move is abandoned or [Config.WarmTimeout] has passed, and when Warm returns. A failure abandons the move,
	// or else is a failed start.
	Warm func(ctx context.Context, shard Shard) (T, error)
	// Discard, if set, cleans up a state with which no shard starts. Every other state belongs to the shard's function.
	Discard func(shard Shard, state T)
}

// RunWarm is like [Run], but warms each shard up first, and passes the result to work.
func RunWarm[T any](ctx context.Context, config Config, warmer Warmer[T],
	work func(ctx context.Context, shard Shard, state T) error) error {
	if warmer.Warm == nil || work == nil {
		return errors.New("veena: RunWarm needs a function that warms a shard up, and one that runs it")
	}
	untyped := &Warmer[any]{
		Warm: func(ctx context.Context, shard Shard) (any, error) { return warmer.Warm(ctx, shard) },
		Discard: func(shard Shard, result any) {
			if state, _ := result.(T); warmer.Discard != nil { // The assertion fails only for a nil interface.
				warmer.Discard(shard, state)
			}
		},
	}
	return run(ctx, config, untyped, func(ctx context.Context, shard Shard) error {
		state, _ := ctx.Value(warmedKey{}).(T)
		return work(ctx, shard, state)
	})
}

// warmedKey is the context key of the result that a call starts with.
type warmedKey struct{}

// A subject is what a warm-up prepares. Its result fits only an equal one.
type subject struct {
	Shard
	TopicID string `json:"topic_id"`
}

// An offer is an item of a response's `warmups`.
type offer struct {
	subject
	MoveID uint64 `json:"move_id"`
	IsWarm bool   `json:"warm"` // as veena knows it
}

// warmReport is an item of a heartbeat's `warmed`.
type warmReport struct {
	Topic  string `json:"topic"`
	Number int    `json:"partition"`
	MoveID uint64 `json:"move_id"`
	Error  string `json:"error,omitempty"`
}

// A warmup is one run of [Warmer.Warm]. The lock of shards guards its fields.
type warmup struct {
	subject subject
	offer   *offer // nil once the worker owns the shard
	dueAt   time.Duration
	ctx     context.Context
	cancel  context.CancelFunc
	isReady bool
	failure string        // of a move's warm-up, which is kept for its report
	isTaken chan bool     // receives once whether a call has the result
	ended   chan struct{} // closed once the functions of this and every earlier warm-up have returned
}

// wantedWarmup returns what the slot should have a warm-up for, and the offer if that is a move.
func (s *shards) wantedWarmup(each *slot) (wanted subject, move *offer, ok bool) {
	switch g := each.grant; {
	case s.leaving || each.call != nil:
	case g != nil && !g.Release && each.released == nil:
		wanted = subject{g.Shard, g.TopicID}
		wanted.Token = 0
		return wanted, nil, true
	case each.offer != nil:
		return each.offer.subject, each.offer, true
	}
	return subject{}, nil, false
}

// fits reports whether the warm-up serves this move, or without one, the start of an owned shard.
func (w *warmup) fits(wanted subject, move *offer) bool {
	if move == nil {
		return w.subject == wanted && w.failure == ""
	}
	return w.subject == wanted && w.offer != nil && w.offer.MoveID == move.MoveID
}

// advanceWarmup starts, cancels or times out the slot's warm-up. The caller holds the lock.
func (s *shards) advanceWarmup(each *slot, now time.Duration) {
	wanted, move, isWanted := s.wantedWarmup(each)
	if each.warmup != nil && !(isWanted && each.warmup.fits(wanted, move)) {
		each.endWarmup(false)
	}
	if each.warmup == nil && isWanted && (move != nil || now >= each.retryAt) {
		s.startWarmup(each, wanted, now)
	}
	w := each.warmup
	if w == nil {
		return
	}
	w.offer = move
	if w.isReady || w.failure != "" {
		return
	}
	if now >= w.dueAt {
		// The function may ignore its context, and then another attempt here could not even begin.
		s.failWarmup(each, fmt.Errorf("the warm-up took longer than %v", s.warmTimeout), true)
	} else if move == nil && each.state == stateStarting {
		s.setState(each, stateWarming, "")
	}
}

// endWarmup passes the result to a call, or has it discarded whenever it arrives.
func (each *slot) endWarmup(isTaken bool) {
	each.warmup.cancel()
	each.warmup.isTaken <- isTaken
	each.warmup, each.warmed = nil, nil
}

func (s *shards) failWarmup(each *slot, err error, isFinal bool) {
	w := each.warmup
	if w.offer == nil {
		each.endWarmup(false)
		s.noteFailure(each, err, each.isFailing())
		if isFinal && each.released == nil {
			s.release(each, each.failure)
		}
		return
	}
	w.cancel()
	w.failure = reasonOf(err)
	s.log.Printf("veena: %s/%d: %v; abandoning its move", w.subject.Topic, w.subject.Number, err)
	s.onNews()
}

func (s *shards) startWarmup(each *slot, wanted subject, now time.Duration) {
	w := &warmup{subject: wanted, dueAt: now + s.warmTimeout, isTaken: make(chan bool, 1), ended: make(chan struct{})}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	previous := each.warmupsEnded
	each.warmup, each.warmupsEnded = w, w.ended
	s.warmups.Go(func() {
		defer close(w.ended)
		if previous != nil {
			<-previous // Its cleanup could otherwise remove what this one loads.
		}
		if w.ctx.Err() != nil {
			return
		}
		if result, ok := s.callWarm(each, w); ok && !<-w.isTaken {
			defer s.recoverPanic(wanted.Shard, new(error))
			s.warmer.Discard(wanted.Shard, result)
		}
	})
}

func (s *shards) callWarm(each *slot, w *warmup) (result any, ok bool) {
	err := errors.New("the function called runtime.Goexit")
	defer func() { s.finishWarmup(each, w, result, err) }()
	defer s.recoverPanic(w.subject.Shard, &err)
	result, err = s.warmer.Warm(w.ctx, w.subject.Shard)
	return result, err == nil
}

func (s *shards) finishWarmup(each *slot, w *warmup, result any, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.ctx.Err() != nil {
		return
	}
	w.cancel()
	if err != nil {
		s.failWarmup(each, fmt.Errorf("the warm-up failed: %w", err), false)
	} else {
		w.isReady, each.warmed = true, result
		if w.offer != nil {
			s.onNews()
		}
	}
	s.advance(each)
}

// hasWarmupLeft reports whether a warm-up or its cleanup has yet to return.
func (each *slot) hasWarmupLeft() bool {
	select {
	case <-each.warmupsEnded:
		return false
	default:
		return each.warmupsEnded != nil
	}
}

// warmReports returns `warmed` for the next heartbeat.
func (s *shards) warmReports() (list []warmReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, each := range s.slots {
		w := each.warmup
		if w != nil && w.offer != nil && !w.offer.IsWarm && (w.isReady || w.failure != "") && len(list) < maxItems {
			list = append(list, warmReport{w.subject.Topic, w.subject.Number, w.offer.MoveID, w.failure})
		}
	}
	return list
}

// awaitWarmups gives the cancelled warm-ups of a worker that has left some time to clean up.
func (s *shards) awaitWarmups() {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		s.warmups.Wait()
		cancel()
	}()
	if sleep(ctx, lastCleanupWait) {
		s.log.Print("veena: a cancelled warm-up has not returned; leaving without it")
	}
}
