package member

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Pace waits until a call of [Broker.Fetch] or [Broker.Copy] may send its next request, and returns how many bytes of
// records to ask for. The source must stay within that, except that it always sends one record if it has any. Pass the
// response to [Received]. ctx must be the call's, and the only error is that of ctx.
//
// Only the copy of a move waits, under the cluster's max_copy_rate and with [Config.PacesCopies]. In every other case
// Pace returns math.MaxInt64 at once, so call it before every request.
func Pace(ctx context.Context) (maxBytes int64, err error) {
	p := limitedPacer(ctx)
	if p == nil {
		return noLimit, nil
	}
	for {
		bytes, wait, changed := p.quota()
		if bytes > 0 {
			return bytes, nil
		} else if !sleep(ctx, wait, changed) {
			return 0, ctx.Err()
		}
	}
}

// Received reports the response to a request that [Pace] has allowed: the bytes of its records, and the backlog, which
// is the bytes that the source had after those records. A backlog of 0 lifts the limit for the rest of the copy.
func Received(ctx context.Context, bytes, backlog int64) {
	if p := limitedPacer(ctx); p != nil && bytes >= 0 && backlog >= 0 {
		p.shared.mu.Lock()
		defer p.shared.mu.Unlock()
		p.state.received(&p.shared.budget, clock(), bytes, backlog)
	}
}

// copyRate shares a broker's budget among its pacers.
type copyRate struct {
	mu      sync.Mutex
	budget  copyBudget
	changed signal // closed to wake every copy that waits
}

// wakeAll needs r.mu.
func (r *copyRate) wakeAll() {
	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}

func (r *copyRate) accept(t terms) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.budget.maxWait = milliseconds(t.HeartbeatMs)
	if rate := float64(t.MaxCopyRate); rate != r.budget.rate {
		r.budget.setRate(clock(), rate)
		r.wakeAll()
	}
}

// A pacer paces the requests of one job.
type pacer struct {
	shared    *copyRate
	isLimited atomic.Bool // so that ordinary followers share no lock
	state     pacedCopy   // guarded by shared.mu
}

type pacerKey struct{}

func withPacer(ctx context.Context, p *pacer) context.Context {
	if p == nil {
		return ctx
	}
	return context.WithValue(ctx, pacerKey{}, p)
}

func limitedPacer(ctx context.Context) *pacer {
	if p, ok := ctx.Value(pacerKey{}).(*pacer); ok && p.isLimited.Load() {
		return p
	}
	return nil
}

// newPacer returns nil if the broker does not pace its copies, or the job fetches nothing.
func (m *Member) newPacer(a startJob) *pacer {
	if !m.config.PacesCopies || a.term.role != roleFollow && a.term.role != roleCopy {
		return nil
	}
	p := &pacer{shared: &m.copyRate}
	p.setKind(kindOfCopy(m.config.ID, a.config))
	return p
}

func (p *pacer) setKind(kind copyKind) {
	if p == nil {
		return
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	if p.isLimited.Swap(kind.isLimited) && !kind.isLimited {
		p.state = pacedCopy{}
		p.shared.wakeAll()
	}
	p.state.joinLag = kind.joinLag
}

func (p *pacer) quota() (bytes int64, wait time.Duration, changed signal) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	if !p.isLimited.Load() {
		return noLimit, 0, nil
	}
	if p.shared.changed == nil {
		p.shared.changed = newSignal()
	}
	bytes, wait = p.state.quota(&p.shared.budget, clock())
	return bytes, wait, p.shared.changed
}
