package member

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"veena/client"
)

// A Leader is this broker's leadership of one partition in one epoch. It is safe for concurrent use.
type Leader struct {
	*leadership
	servesBroker *atomic.Bool // nil unless this value stands for one request; see Err
}

type leadership struct {
	partition Partition
	session   string
	stamp     Stamp
	start     int64
	startedAt time.Duration
	lease     *atomic.Int64 // the broker's deadline
	contacts  *contacts
	counters  *counters
	damage    *damagedLogs
	pauses    *pauses
	readOnly  error // why the log's true end is unknown, or nil
	done      <-chan struct{}
	confirm   func(context.Context) (confirmation, error)
	attention signal // wakes the goroutine that leads the partition

	// writing is held during a write's function, so that a freeze and the end of the term wait for it. It is a channel
	// so that a write can give up on a disk that hangs.
	writing chan struct{}

	mu           sync.Mutex // never held during I/O
	replicas     *replicas
	topic        client.Topic
	changed      chan struct{}
	frozenFor    uint64 // the id of the move
	frozenAt     time.Duration
	writingSince time.Duration
	failure      error // of the last write
	failedAt     time.Duration
	lostData     bool
}

// newLeader returns a leadership that ends with ctx.
func (m *Member) newLeader(ctx context.Context, a assignment, end int64) *Leader {
	id := m.config.ID
	replicas := newReplicas(id, clock(), a, end)
	m.counters.leaderships.Add(1)
	return &Leader{leadership: &leadership{partition: a.Partition, stamp: Stamp{a.LogEpoch, id, a.Replicas == nil},
		start: end, lease: &m.lease, contacts: &m.contacts, counters: &m.counters, damage: &m.damage, done: ctx.Done(),
		attention: newSignal(), writing: make(chan struct{}, 1), changed: make(chan struct{}),
		replicas: replicas, pauses: &m.pauses, startedAt: clock(),
		frozenFor: a.MoveID, frozenAt: clock()}} // The previous process may have promised a freeze.
}

// Partition returns the partition, with its topic's id.
func (l *Leader) Partition() Partition { return l.partition }

// Stamp returns what must be stored with each record that this leader appends.
func (l *Leader) Stamp() Stamp { return l.stamp }

// StartOffset returns the log end at which this leadership began. Earlier leaders may have acknowledged all before it.
func (l *Leader) StartOffset() int64 { return l.start }

// Topic returns the topic's current configuration, with its newest schema.
func (l *Leader) Topic() client.Topic {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.topic
}

// Done is closed when the leadership ends.
func (l *Leader) Done() <-chan struct{} { return l.done }

// Offsets returns the log end, the high watermark, and a channel that is closed when either has changed. Use it to wait
// for records. A new leader's high watermark starts at 0, so serve clients through [Leader.Read].
func (l *Leader) Offsets() (end, highWatermark int64, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.replicas.end, l.replicas.committed, l.changed
}

// update changes the state under the lock, and wakes those who wait for an offset.
func (l *Leader) update(change func(now time.Duration)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, r := clock(), l.replicas
	end, committed, mayAppend := r.end, r.committed, r.mayAppend()
	change(now)
	if r.advance(now); r.end != end || r.committed != committed || r.mayAppend() != mayAppend {
		close(l.changed)
		l.changed = make(chan struct{})
	}
}

func (l *Leader) hasLease() bool { return clock() < time.Duration(l.lease.Load()) }

// checkLease needs l.mu.
func (l *Leader) checkLease() error {
	hasLease := l.hasLease() // Read this first: a leadership that was revoked ends before the lease is renewed.
	err := l.Ended()
	if err == nil && !l.topic.WriteWithoutLease && !hasLease {
		return fmt.Errorf("%w: the broker's lease has run out", ErrUnavailable)
	}
	return err
}

// await waits under a valid lease until isReady, which is called with l.mu, returns true or an error.
func (l *Leader) await(ctx context.Context, isReady func() (bool, error)) error {
	for {
		l.mu.Lock()
		ready, err := isReady()
		if ended := l.checkLease(); ended != nil {
			err = ended
		}
		changed := l.changed
		if l.mu.Unlock(); ready || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-l.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (l *Leader) lockWrites(ctx context.Context) error {
	if l.readOnly != nil {
		return unavailable(l.readOnly)
	}
	select {
	case l.writing <- struct{}{}:
		return nil
	case <-l.done:
		return ErrNotLeader
	case <-ctx.Done():
		return unavailable(ctx.Err())
	}
}

func (l *Leader) appendRecords(ctx context.Context, write func() (int64, error)) (end int64, err error) {
	if err := l.await(ctx, func() (bool, error) { return l.replicas.mayAppend(), l.replicas.obstacle() }); err != nil {
		return 0, unavailable(err)
	}
	if err := l.lockWrites(ctx); err != nil {
		return 0, err
	}
	defer func() { <-l.writing }()
	l.update(func(now time.Duration) {
		if err = l.checkLease(); err == nil {
			err = l.replicas.obstacle()
		}
		if err == nil && l.frozenFor != 0 {
			err = fmt.Errorf("%w: it is frozen for a move", ErrUnavailable)
		} else if err == nil && l.lostData {
			err = ErrNotLeader
		} else if err == nil {
			// During a pause that preceded this leadership, the writes went to another broker.
			l.writingSince = max(now-l.pauses.justEnded(now), l.startedAt)
		}
	})
	if err != nil {
		return 0, err
	}
	end, err = write()
	l.damage.record(l.partition, err)
	l.update(func(now time.Duration) {
		l.replicas.writeTime, l.writingSince = max(l.replicas.writeTime, now-l.writingSince), 0
		if errors.Is(err, ErrDeclined) {
			end = l.replicas.end
			return
		} else if err != nil || l.failure != nil {
			l.attention.notify()
		}
		l.failure, l.failedAt, l.lostData = err, now, errors.Is(err, ErrDataLost)
		if err == nil {
			l.replicas.appended(now, end)
		}
	})
	return end, err
}

// Write calls write, which appends records with [Leader.Stamp] and returns the new log end. It returns that offset
// once the records may be acknowledged. Writes of one partition call their functions one at a time, and then wait for
// the followers together. A new leader's first write waits until every in-sync follower has fetched.
//
// An error of the function counts as a failure of the replica, unless it wraps [ErrDeclined]. Write returns that one
// once the records that the function can have seen are committed.
//
// After [ErrNotLeader] or [ErrUnavailable] nothing was written. After [ErrOutcomeUnknown] a retry may be a duplicate.
func (l *Leader) Write(ctx context.Context, write func() (end int64, err error)) (end int64, err error) {
	defer func() { l.counters.countWrite(err) }()
	end, err = l.appendRecords(ctx, write)
	isDeclined := errors.Is(err, ErrDeclined)
	if err != nil && !isDeclined {
		return 0, err
	}
	uncommitted := l.await(ctx, func() (bool, error) { return l.replicas.committed >= end, nil })
	switch {
	case uncommitted != nil && isDeclined:
		return 0, unavailable(uncommitted)
	case uncommitted != nil:
		return 0, outcomeUnknown(uncommitted)
	case isDeclined:
		return 0, err
	}
	return end, nil
}

// Fetched records that a follower has the records before end. Call it only for a fetch of this leader's epoch, from a
// log that is a prefix of the leader's; see [Position.EndOf]. The registration is that of the follower's [Source].
func (l *Leader) Fetched(id string, end int64, registration uint64) {
	l.noteBrokerRequest()
	l.update(func(now time.Duration) {
		if f := l.replicas.followers[id]; f != nil {
			c := l.contacts.find(id)
			f.wasSetAside = c.setAsideIndex.Load() > 0 && c.setAsideIndex.Load() >= registration
			l.replicas.fetched(now, id, end, registration)
			c.fetched(now)
			if floor := c.floor.Load(); floor > 0 {
				l.replicas.keepOut(id, int(floor))
			}
		}
	})
}

// findKeptOut marks the followers that are kept out, also those that are too slow to have fetched yet. It needs l.mu.
func (l *Leader) findKeptOut() {
	if len(l.replicas.inSync) > 1 {
		return
	}
	for id, f := range l.replicas.followers {
		f.isKeptOut = false
		if floor := l.contacts.find(id).floor.Load(); floor > 0 {
			l.replicas.keepOut(id, int(floor))
		}
	}
}

// Freeze stops writes until veena confirms that the move has ended, and returns the final log end. It fails with
// [ErrNotLeader] if this broker does not know the move yet. A move that is not complete after 10 seconds is aborted.
func (l *Leader) Freeze(ctx context.Context, moveID uint64) (end int64, err error) {
	l.noteBrokerRequest()
	if err := l.lockWrites(ctx); err != nil {
		return 0, err
	}
	defer func() { <-l.writing }()
	l.update(func(now time.Duration) {
		if moveID == 0 || moveID != l.replicas.assignment.MoveID || l.Ended() != nil {
			err = fmt.Errorf("%w: it does not know move %d", ErrNotLeader, moveID)
		} else if end = l.replicas.end; l.frozenFor != moveID {
			l.frozenFor, l.frozenAt = moveID, now
			l.attention.notify()
		}
	})
	return end, err
}

// signal wakes one goroutine, now or when it next waits.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}
