package member

import (
	"fmt"
	"time"
)

// A follower that made progress this recently is active.
const activeFor = time.Second

type follower struct {
	end          int64
	registration uint64
	activeUntil  time.Duration
}

// replicas is a partition leader's state machine for one epoch: what it may acknowledge, and what it must report. It
// does no I/O and reads no clock.
type replicas struct {
	self       string
	near       int64
	assignment assignment
	minInSync  int

	end       int64 // the leader's log end
	committed int64 // every replica that can be elected has the records before it
	// The end of what may have been acknowledged. It starts at the log end, since the previous leader may have
	// acknowledged all of it.
	highWatermark int64

	confirmed   bool // veena has accepted a report of this epoch
	version     uint64
	inSync      map[string]bool
	hasEligible bool
	// A pending follower may have joined the in-sync set through a report whose response has not arrived. Such a
	// report names `version`, so it can no longer take effect once a higher one is known.
	pending    map[string]bool
	followers  map[string]*follower
	nextReport map[string]time.Duration
}

func newReplicas(self string, near int64, a assignment, end int64) *replicas {
	r := &replicas{self: self, near: near, end: end, highWatermark: end, confirmed: a.Replicas == nil}
	r.assign(a)
	// This process may have led the same epoch before a recovery hold, and that term's reports may still be in flight.
	for id := range r.followers {
		r.pending[id] = !r.inSync[id]
	}
	return r
}

// assign takes in an assignment of this epoch from the watch.
func (r *replicas) assign(a assignment) {
	inSync, hasEligible, followers := []string{r.self}, false, map[string]*follower{}
	for _, replica := range a.Replicas {
		if replica.ID == r.self {
			continue
		} else if replica.InSync {
			inSync = append(inSync, replica.ID)
		}
		hasEligible = hasEligible || replica.Eligible
		if followers[replica.ID] = r.followers[replica.ID]; followers[replica.ID] == nil {
			followers[replica.ID] = &follower{}
		}
	}
	r.assignment, r.followers = a, followers
	r.adopt(a.Version, inSync, hasEligible)
}

// adopt takes in an in-sync set. Both the watch and the responses to reports carry one, and the highest version wins.
func (r *replicas) adopt(version uint64, inSync []string, hasEligible bool) {
	if version <= r.version {
		return
	}
	before := r.inSync
	r.version, r.hasEligible, r.inSync, r.pending = version, hasEligible, map[string]bool{}, map[string]bool{}
	r.nextReport = map[string]time.Duration{}
	for _, id := range inSync {
		r.inSync[id] = true
	}
	for id, f := range r.followers {
		if before[id] && !r.inSync[id] {
			f.activeUntil = 0 // It has probably stopped. Waiting for it to catch up would only pause writes.
		}
	}
}

func (r *replicas) fetched(now time.Duration, id string, end int64, registration uint64) {
	f := r.followers[id]
	if f == nil || registration < f.registration {
		return
	}
	// Fetching is not progress: a follower with a full disk fetches the same records forever.
	if end != f.end || end >= r.end {
		f.activeUntil = now + activeFor
	}
	f.end, f.registration = end, registration
}

// obstacle returns why nothing may be acknowledged, or nil.
func (r *replicas) obstacle() error {
	switch {
	case !r.confirmed:
		return fmt.Errorf("%w: veena has not confirmed its leader yet", ErrUnavailable)
	case r.hasEligible || len(r.inSync) < r.minInSync:
		// An eligible replica may be elected as it is, so nothing may be acknowledged without it.
		return fmt.Errorf("%w: too few replicas are in sync", ErrUnavailable)
	}
	return nil
}

// advance raises `committed` as far as the rules allow.
func (r *replicas) advance(now time.Duration) {
	least := r.end
	for id := range r.inSync {
		if id != r.self && r.followers[id] == nil {
			return // The watch has not shown this replica yet.
		}
	}
	for id, f := range r.followers {
		// A follower that has nearly caught up would otherwise always be one step behind a busy leader.
		isNear := now < f.activeUntil && f.end+r.near >= r.highWatermark
		if (r.inSync[id] || r.pending[id] || isNear) && f.end < least {
			least = f.end
		}
	}
	if least > r.committed && r.obstacle() == nil {
		r.committed = least
		if least > r.highWatermark {
			r.highWatermark = least
		}
	}
}

// reports returns what veena needs to hear now. The caller must send them, or act as if they had been sent and lost.
func (r *replicas) reports(now, interval time.Duration) []report {
	var list []report
	add := func(id string, f follower, inSync *bool) {
		if f.end > r.end {
			f.end = r.end
		}
		r.nextReport[id] = now + interval
		list = append(list, report{r.assignment.Partition, r.assignment.LeaderEpoch, r.version, id, f.registration,
			f.end, r.end, r.highWatermark, inSync})
	}
	if r.assignment.Replicas == nil {
		return nil
	} else if !r.confirmed || r.obstacle() != nil && now >= r.nextReport[r.self] {
		add(r.self, follower{end: r.end}, nil)
	}
	for _, replica := range r.assignment.Replicas {
		id, f := replica.ID, r.followers[replica.ID]
		if f == nil || !r.confirmed {
			continue
		}
		isDue, hasCaughtUp := now >= r.nextReport[id], now < f.activeUntil && f.end >= r.highWatermark
		switch {
		case r.inSync[id]:
			if isDue && f.end < r.end {
				add(id, *f, nil)
			}
		case r.assignment.Version < r.version:
			// The follower may have left the assignment by now, and would then stay pending forever.
		case hasCaughtUp:
			if isDue || !r.pending[id] {
				r.pending[id] = true
				add(id, *f, nil)
			}
		case r.pending[id]:
			add(id, *f, new(bool)) // `in_sync: false` raises the version, which ends the wait for it.
		}
	}
	return list
}

// answered takes in the result of a report.
func (r *replicas) answered(result reportResult) {
	if result.LeaderEpoch == r.assignment.LeaderEpoch {
		r.adopt(result.Version, result.InSync, len(result.Eligible) > 0)
		r.confirmed = r.confirmed || result.Code == ""
		if result.MinInSync > 0 {
			r.minInSync = result.MinInSync
		}
	} else if result.Code != "" && result.Code != "overloaded" && result.Code != "enough_replicas" {
		r.confirmed = false // The epoch, the leader or the topic has changed, and the watch will show how.
	}
}
