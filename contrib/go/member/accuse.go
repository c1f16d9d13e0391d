package member

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A contact is what this broker's leaders know of another broker, over all the partitions that it follows.
type contact struct {
	fetchedAt       atomic.Int64
	isLost, accused atomic.Bool // since that fetch

	floor         atomic.Int32  // of its measure while veena has set it aside, and otherwise 0
	setAsideIndex atomic.Uint64 // the last log index at which the watch showed it set aside
}

type contacts struct{ byID sync.Map }

func (c *contacts) find(id string) *contact {
	value, ok := c.byID.Load(id)
	if !ok {
		value, _ = c.byID.LoadOrStore(id, &contact{})
	}
	return value.(*contact)
}

func (c *contact) fetched(now time.Duration) {
	c.fetchedAt.Store(int64(now))
	c.isLost.Store(false)
	c.accused.Store(false)
}

// Disconnected records that a follower's connection has broken. If a write then waits for that follower, veena is asked
// to check it at once. Without this call, that happens only after about two seconds without a fetch.
func (m *Member) Disconnected(follower string) {
	if value, ok := m.contacts.byID.Load(follower); ok {
		value.(*contact).isLost.Store(true)
	}
}

// accuse reports those of the followers that have stopped fetching. `awaited` has the longest lag of each.
func (m *Member) accuse(ctx context.Context, s *status, awaited map[string]time.Duration) {
	var ids []string
	for id, lag := range awaited {
		c, limit := m.contacts.find(id), max(s.lease/4, 750*time.Millisecond)
		isSilent := lag >= limit && clock()-time.Duration(c.fetchedAt.Load()) >= limit
		if (isSilent || c.isLost.Load()) && len(ids) < maxItems && c.accused.CompareAndSwap(false, true) {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return
	}
	if m.note("accuse a follower", m.send(ctx, s.session, m.path("/accuse"), nil, object{"followers": ids}, nil)) != nil {
		for _, id := range ids {
			m.contacts.find(id).accused.Store(false)
		}
	}
}
