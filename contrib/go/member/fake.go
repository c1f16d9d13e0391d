package member

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"veena/client"
)

// A Fake stands in for the cluster in unit tests of request handlers. Its Member and Leaders are the real types, with
// the real rules for writes and reads, but use no network and no disk. It is safe for concurrent use.
type Fake struct {
	// Member is for the code under test. Do not call its Run.
	Member *Member

	mu    sync.Mutex
	epoch uint64
	ends  map[slot]context.CancelFunc
}

// NewFake returns a member with this id that has a lease and leads nothing.
func NewFake(id string) *Fake {
	f := &Fake{Member: &Member{config: Config{ID: id}}, ends: map[slot]context.CancelFunc{}}
	f.Member.status.Store(&status{mayExpire: true})
	f.SetLease(true)
	return f
}

// Lead starts a leadership in a new epoch, of a log that ends at end, and ends the partition's previous one. The
// followers are in sync, so writes and reads wait until the test, or the handler for fetches, calls [Leader.Fetched].
func (f *Fake) Lead(p Partition, end int64, followers ...string) *Leader {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.depose(p)
	f.epoch++
	id := f.Member.config.ID
	a := assignment{Partition: p, Owner: id, Version: f.epoch, LogEpoch: f.epoch}
	if len(followers) > 0 {
		for _, each := range append([]string{id}, followers...) {
			a.Replicas = append(a.Replicas, replica{ID: each, InSync: true})
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	f.ends[slot{p.Topic, p.Number}] = cancel
	l := f.Member.newLeader(ctx, a, end)
	l.confirm = func(context.Context) (confirmation, error) {
		if !l.hasLease() {
			return confirmation{}, errors.New("the fake has no lease")
		}
		return confirmation{As: "owner", Assignment: a}, nil
	}
	l.update(func(time.Duration) { l.topic, l.replicas.confirmed = client.Topic{Name: p.Topic, ID: p.TopicID}, true })
	f.Member.remember(ctx, l)
	return l
}

// Depose ends the partition's leadership, if there is one.
func (f *Fake) Depose(p Partition) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.depose(p)
}

func (f *Fake) depose(p Partition) {
	if end := f.ends[slot{p.Topic, p.Number}]; end != nil {
		end()
	}
}

// SetLease renews the lease without a limit, or lets it run out.
func (f *Fake) SetLease(isValid bool) {
	if isValid {
		f.Member.lease.Store(math.MaxInt64)
	} else {
		f.Member.lease.Store(0)
	}
}

// SetTopic changes what [Leader.Topic] returns.
func (f *Fake) SetTopic(l *Leader, topic client.Topic) {
	l.update(func(time.Duration) { l.topic = topic })
}

// SetMove starts a move, for which [Leader.Freeze] then succeeds. An id of 0 ends the move and the freeze.
func (f *Fake) SetMove(l *Leader, moveID uint64) {
	l.update(func(time.Duration) { l.replicas.assignment.MoveID, l.frozenFor = moveID, 0 })
}
