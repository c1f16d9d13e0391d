package member

import (
	"context"
	"fmt"
)

// Read serves a client's read. It calls read with the high watermark: the records before it are committed, and are all
// that a client may see. The result may be sent only if Read returns nil. Otherwise the error is that of the function,
// [ErrNotLeader] or [ErrUnavailable]. If it is the function's [ErrDamaged], the intact records may still be sent.
//
// Read waits until a new leader has committed what its predecessors may have, and fails while the broker's lease has
// run out, except on a topic with write_without_lease. A leader can be replaced before it learns of that, so the result
// can lack the writes of up to one lease. Use [Leader.ReadLinearizable] if that matters.
func (l *Leader) Read(ctx context.Context, read func(highWatermark int64) error) error {
	var highWatermark int64
	err := l.await(ctx, func() (bool, error) {
		highWatermark = l.replicas.committed
		return highWatermark >= l.start, nil
	})
	if err != nil {
		return unavailable(err)
	}
	err = read(highWatermark)
	if l.Ended() == nil && l.damage.record(l.partition, err) {
		l.attention.notify()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if ended := l.checkLease(); ended != nil { // The log may have been truncated while it was read.
		return ended
	}
	return err
}

// ReadLinearizable is [Leader.Read], with a result that includes every write that any broker acknowledged before the
// call. It first has a quorum of veena's servers confirm the leadership, which takes one request.
func (l *Leader) ReadLinearizable(ctx context.Context, read func(highWatermark int64) error) error {
	c, err := l.confirm(ctx)
	if err != nil {
		return unavailable(err)
	} else if c.As != "owner" || c.Assignment.LogEpoch != l.stamp.Epoch {
		return fmt.Errorf("%w: it has been replaced", ErrNotLeader)
	}
	return l.Read(ctx, read)
}

// Ended returns [ErrNotLeader] once the leadership has ended. The log may be truncated from then on, so check it after
// reading records and before sending them to another broker. It ignores the lease, which a fetch does not need.
func (l *Leader) Ended() error {
	select {
	case <-l.done:
		return ErrNotLeader
	default:
		return nil
	}
}

// Err is like [Leader.Ended], but also returns [ErrUnavailable] while a client may not be served, because the lease has
// run out. Prefer [Leader.Read] for clients and Ended for brokers.
//
// A broker may use Err for both. While there is no lease, each call of [Member.Leader] returns a value of its own, on
// which [Leader.Fetched] or [Leader.Freeze] marks the request as a broker's. Err then ignores the lease.
func (l *Leader) Err() error {
	if l.servesBroker != nil && l.servesBroker.Load() {
		return l.Ended()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkLease()
}

func (l *Leader) noteBrokerRequest() {
	if l.servesBroker != nil {
		l.servesBroker.Store(true)
	}
}
