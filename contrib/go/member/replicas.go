package member

import (
	"fmt"
	"time"
)

// The leader waits for a follower that is trying to join while it lags by less than this, and fetches this often.
const usualJoinLag = 2 * time.Second

// The same for a broker that was set aside and is now needed. Its disk may never get within the usual limit.
const neededJoinLag = 10 * time.Second

// A follower that is set aside rejoins while fewer replicas than this are in sync, unless its measure has another floor.
const usualFloor = 2

// A waitMeter decides when a wait is news. That is when it reaches the threshold, and again with each further threshold
// that it lasts, because the wait may be over when the next report is due, and veena acts on its length.
type waitMeter struct{ reported time.Duration }

func (m *waitMeter) hasGrown(wait, threshold time.Duration) bool {
	if wait < threshold {
		m.reported = 0
	}
	if wait < m.reported+threshold {
		return false
	}
	m.reported = wait
	return true
}

type follower struct {
	end          int64
	registration uint64
	hasFetched   bool // in this epoch, from a prefix of the leader's log
	reportedEnd  int64
	wasShort     bool // below the high watermark in the last report, so veena avoids electing it
	seemsShort   bool // the same, until veena has accepted a later report
	wasSetAside  bool // since its process registered
	isKeptOut    bool // It is set aside, and the partition does not need it.
	wait         waitMeter

	// While it is kept out: whether it has fetched a write since its last report, and the longest that one took.
	hasAdvanced bool
	catchUp     time.Duration

	// The follower has everything that the leader had at caughtUpAt. Once it reaches mark, that holds for markAt.
	caughtUpAt, markAt time.Duration
	mark               int64
	keepsUpUntil       time.Duration
}

// replicas is a partition leader's state machine for one epoch: what it may acknowledge, and what it must report. It
// does no I/O and reads no clock.
type replicas struct {
	self       string
	assignment assignment
	minInSync  int

	end       int64 // the leader's log end
	committed int64 // every replica that can be elected has the records before it
	// The end of what may have been acknowledged. It starts at the log end, since the previous leader may have
	// acknowledged all of it.
	highWatermark int64

	writeTime time.Duration // of the leader's slowest write since the last call of reports
	writeWait waitMeter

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

func newReplicas(self string, now time.Duration, a assignment, end int64) *replicas {
	r := &replicas{self: self, end: end, highWatermark: end, confirmed: a.Replicas == nil}
	r.assign(now, a)
	// This process may have led the same epoch before a recovery hold, and that term's reports may still be in flight.
	for id := range r.followers {
		r.pending[id] = !r.inSync[id]
	}
	return r
}

// assign takes in an assignment of this epoch from the watch.
func (r *replicas) assign(now time.Duration, a assignment) {
	inSync, hasEligible, followers := []string{r.self}, false, map[string]*follower{}
	for _, replica := range a.Replicas {
		if replica.ID == r.self {
			continue
		} else if replica.InSync {
			inSync = append(inSync, replica.ID)
		}
		hasEligible = hasEligible || replica.Eligible
		if followers[replica.ID] = r.followers[replica.ID]; followers[replica.ID] == nil {
			followers[replica.ID] = &follower{caughtUpAt: now}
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
			f.keepsUpUntil = 0 // It has probably stopped. Waiting for it to catch up would only pause writes.
		}
	}
}

func (r *replicas) fetched(now time.Duration, id string, end int64, registration uint64) {
	f := r.followers[id]
	if f == nil || registration < f.registration {
		return
	}
	// Fetching is not progress: a follower with a full disk fetches the same records forever.
	hasAll, hasReachedMark := end >= r.end, f.hasFetched && end >= f.mark && end != f.end
	if f.isKeptOut && end > f.end {
		f.hasAdvanced, f.catchUp = true, max(f.catchUp, now-f.caughtUpAt)
	}
	if hasAll {
		f.caughtUpAt = now
	} else if hasReachedMark {
		f.caughtUpAt = f.markAt
	}
	joinLag := usualJoinLag
	if f.wasSetAside && r.needsFollower(usualFloor) {
		joinLag = neededJoinLag
	}
	if (hasAll || hasReachedMark) && now-f.caughtUpAt < joinLag {
		f.keepsUpUntil = now + joinLag
	}
	if hasAll || hasReachedMark || !f.hasFetched {
		f.mark, f.markAt = r.end, now
	}
	f.end, f.registration, f.hasFetched, f.isKeptOut = end, registration, true, false
}

func (r *replicas) needsFollower(floor int) bool {
	return len(r.inSync) < floor || len(r.inSync) < r.minInSync
}

// keepOut stops helping a follower that is set aside to join, unless the partition needs it. veena would not admit it,
// and writes would keep waiting for it.
func (r *replicas) keepOut(id string, floor int) {
	if !r.needsFollower(floor) {
		r.followers[id].keepsUpUntil = 0
		r.followers[id].isKeptOut = true
	}
}

func (r *replicas) appended(now time.Duration, end int64) {
	for _, f := range r.followers {
		if r.hasAll(f) {
			f.caughtUpAt, f.mark, f.markAt = now, end, now
		}
	}
	r.end = end
}

func (r *replicas) hasAll(f *follower) bool { return f.hasFetched && f.end >= r.end }

// lag is the time since the follower last had everything that the leader had.
func (r *replicas) lag(now time.Duration, f *follower) time.Duration {
	if r.hasAll(f) {
		return 0
	}
	return now - f.caughtUpAt
}

// mayAppend reports whether every replica that can succeed this leader has truncated what the leader lacks. Otherwise a
// successor could commit such a record, and a later comparison of logs would prefer one of this epoch to it.
func (r *replicas) mayAppend() bool {
	for _, ids := range [...]map[string]bool{r.inSync, r.pending} {
		for id, is := range ids {
			if f := r.followers[id]; is && id != r.self && (f == nil || !f.hasFetched) {
				return false
			}
		}
	}
	return true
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
		// A follower that is trying to join would otherwise always be one step behind a busy leader.
		if (r.inSync[id] || r.pending[id] || now < f.keepsUpUntil) && f.end < least {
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

// addAwaited adds the in-sync followers that have fetched in this epoch and now hold up a write, with their lag.
func (r *replicas) addAwaited(now time.Duration, awaited map[string]time.Duration) {
	for id, f := range r.followers {
		if r.inSync[id] && f.hasFetched && !r.hasAll(f) {
			awaited[id] = max(awaited[id], r.lag(now, f))
		}
	}
}

// reports returns what veena needs to hear now. The caller must send them, or act as if they had been sent and lost.
// `slow` is the threshold of a waitMeter.
func (r *replicas) reports(now, interval, slow time.Duration) []report {
	var list []report
	add := func(id string, f *follower, inSync *bool) {
		one := report{r.assignment.Partition, r.assignment.LeaderEpoch, r.version, id, f.registration, f.end, r.end,
			r.highWatermark, inSync, nil}
		if one.End > r.end {
			one.End = r.end
		}
		lagMs := r.lag(now, f).Milliseconds()
		one.LagMs = &lagMs
		r.nextReport[id], f.reportedEnd, f.wasShort = now+interval, f.end, f.end < r.highWatermark
		f.seemsShort = f.seemsShort || f.wasShort
		list = append(list, one)
	}
	writeTime, isSlow := r.writeTime, r.writeTime >= slow
	r.writeTime = 0
	hasGrown, isOwnDue := r.writeWait.hasGrown(writeTime, slow), now >= r.nextReport[r.self]
	reportsWrite := isSlow && (hasGrown || isOwnDue)
	if r.assignment.Replicas == nil {
		if !reportsWrite {
			return nil
		}
		r.nextReport[r.self] = now + interval
		lagMs := writeTime.Milliseconds()
		return []report{{Partition: r.assignment.Partition, Replica: r.self, LagMs: &lagMs}}
	}
	if !r.confirmed || reportsWrite || r.obstacle() != nil && isOwnDue {
		if add(r.self, &follower{end: r.end, hasFetched: true}, nil); isSlow {
			*list[0].LagMs = writeTime.Milliseconds()
		}
	}
	for _, replica := range r.assignment.Replicas {
		id, f := replica.ID, r.followers[replica.ID]
		if f == nil || !r.confirmed {
			continue
		}
		isDue, hasCaughtUp := now >= r.nextReport[id], now < f.keepsUpUntil && f.end >= r.highWatermark
		switch {
		case r.inSync[id]:
			lagsLong := r.lag(now, f) >= slow
			hasGrown := f.wait.hasGrown(r.lag(now, f), slow)
			if isDue && (f.end < r.end || lagsLong || f.seemsShort) || lagsLong && hasGrown ||
				f.wasShort && f.end >= r.highWatermark {
				add(id, f, nil)
			}
		case r.assignment.Version < r.version:
			// The follower may have left the assignment by now, and would then stay pending forever.
		case hasCaughtUp:
			if isDue || !r.pending[id] {
				r.pending[id] = true
				add(id, f, nil)
			}
		case r.pending[id]:
			add(id, f, new(bool)) // `in_sync: false` raises the version, which ends the wait for it.
		case f.isKeptOut && len(r.inSync) == 1 && !r.hasEligible && r.highWatermark > 0:
			// No write waits for this follower, so only these reports show veena whether it is still slow.
			lag := r.lag(now, f)
			hasBecomeLong := f.wait.hasGrown(lag, slow) && lag < 2*slow
			if hasBecomeLong || isDue && (f.hasAdvanced || lag >= slow) {
				add(id, f, nil)
				f.describeKeptOut(&list[len(list)-1], max(lag, f.catchUp), slow)
			}
		case isDue && f.end != f.reportedEnd && f.end < r.highWatermark:
			add(id, f, nil) // This shows that a copy advances, and cannot add the follower.
		}
	}
	return list
}

// describeKeptOut adds how quickly the follower fetches. It keeps the position below the high watermark, because the
// follower is not pending, and veena must not add it to the in-sync set even if its floor has just been raised.
func (f *follower) describeKeptOut(one *report, longestLag, slow time.Duration) {
	if one.End >= one.HighWatermark {
		one.End = one.HighWatermark - 1
	}
	*one.LagMs = longestLag.Milliseconds()
	if keepsUp := f.hasAdvanced && longestLag < slow; keepsUp {
		one.InSync = &keepsUp
	}
	f.hasAdvanced, f.catchUp = false, 0
}

// accepted records that veena has this report.
func (r *replicas) accepted(sent report) {
	if f := r.followers[sent.Replica]; f != nil {
		f.seemsShort = sent.End < sent.HighWatermark
	}
}

// answered takes in the result of a report.
func (r *replicas) answered(result reportResult) {
	if r.assignment.Replicas == nil {
		return // The report only said how long a write took.
	} else if result.LeaderEpoch == r.assignment.LeaderEpoch {
		r.adopt(result.Version, result.InSync, len(result.Eligible) > 0)
		r.confirmed = r.confirmed || result.Code == ""
		if result.MinInSync > 0 {
			r.minInSync = result.MinInSync
		}
	} else if endsLeadership[result.Code] {
		r.confirmed = false // The watch will show what has changed.
	}
}

// Any other code is about one report or one server, and must not stop the writes.
var endsLeadership = map[string]bool{"stale_epoch": true, "not_partition_leader": true, "topic_not_found": true,
	"topic_changed": true, "partition_not_found": true, "not_replicated": true}
