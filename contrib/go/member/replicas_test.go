package member

import (
	"math/rand"
	"testing"
	"time"
)

// controller is veena's side of one partition.
type controller struct {
	version uint64
	inSync  map[string]bool
	// The stall timeout has passed, so a follower that is behind the leader is removed.
	isImpatient bool
}

func (c *controller) assignment() assignment {
	a := assignment{Partition: testPartition, Owner: "b1", Version: c.version, LeaderEpoch: 1}
	for _, id := range []string{"b1", "b2", "b3"} {
		a.Replicas = append(a.Replicas, replica{ID: id, InSync: c.inSync[id]})
	}
	return a
}

func (c *controller) apply(r report) reportResult {
	result := reportResult{LeaderEpoch: 1, MinInSync: 2}
	isStalled := c.isImpatient && r.End < r.LeaderEnd
	if inSync := r.InSync == nil && r.End >= r.HighWatermark && !isStalled; r.Version != c.version {
		result.Code = "stale_version"
	} else if inSync != c.inSync[r.Replica] || r.InSync != nil {
		c.inSync[r.Replica], c.version = inSync, c.version+1
	}
	for _, replica := range c.assignment().Replicas {
		if replica.InSync {
			result.InSync = append(result.InSync, replica.ID)
		}
	}
	result.Version = c.version
	return result
}

// Reports and responses are lost, delayed and reordered, and the watch lags. Every replica that veena could elect must
// still have every committed record, and commits must resume when the faults end.
func TestCommittedRecordsAreOnEveryElectableReplica(t *testing.T) {
	for seed := range int64(200) {
		dice, now := rand.New(rand.NewSource(seed)), time.Duration(0)
		c := &controller{version: 1, inSync: map[string]bool{"b1": true, "b2": true}}
		r, ends := newReplicas("b1", 0, c.assignment(), 0), map[string]int64{}
		var network []func()
		for range 300 {
			now += time.Duration(dice.Intn(400)) * time.Millisecond
			switch id := []string{"b2", "b3"}[dice.Intn(2)]; dice.Intn(9) {
			case 0:
				r.appended(now, r.end+1)
			case 1, 2:
				ends[id] = r.end
				r.fetched(now, id, r.end, 1)
			case 3:
				for _, sent := range r.reports(now, time.Second, time.Second) {
					network = append(network, func() {
						result := c.apply(sent)
						network = append(network, func() { r.answered(result) })
					})
				}
			case 4:
				r.assign(now, c.assignment())
			case 5:
				if dice.Intn(4) == 0 {
					c.inSync[id], c.version = false, c.version+1
				}
			default:
				if n := len(network); n > 0 {
					k := dice.Intn(n)
					deliver := network[k]
					if network = append(network[:k], network[k+1:]...); dice.Intn(5) > 0 {
						deliver()
					}
				}
			}
			r.advance(now)
			for _, id := range []string{"b2", "b3"} {
				if c.inSync[id] && ends[id] < r.committed {
					t.Fatalf("seed %d: %s is in sync with %d of %d committed records", seed, id, ends[id], r.committed)
				}
			}
		}
		r.end, c.isImpatient = r.end+1, true
		for range 10 {
			now += time.Second
			r.assign(now, c.assignment())
			r.fetched(now, "b2", r.end, 1)
			for _, sent := range r.reports(now, time.Second, time.Second) {
				r.answered(c.apply(sent))
			}
			r.advance(now)
		}
		if r.committed != r.end {
			t.Fatalf("seed %d: only %d of %d records were committed", seed, r.committed, r.end)
		}
	}
}

func TestFetchOfAnOlderProcessIsIgnored(t *testing.T) {
	c := &controller{version: 1, inSync: map[string]bool{"b1": true}}
	r := newReplicas("b1", 0, c.assignment(), 9)
	r.fetched(0, "b2", 3, 20)
	if r.fetched(0, "b2", 9, 10); r.followers["b2"].end != 3 {
		t.Fatal(r.followers["b2"])
	}
}

// A follower copies `rate` of each ten records. The leader must wait for it only while it keeps up.
func TestLagIsTime(t *testing.T) {
	for _, rate := range []int64{2, 10} {
		c := &controller{version: 1, inSync: map[string]bool{"b1": true}}
		r, now, copied := newReplicas("b1", 0, c.assignment(), 0), time.Duration(0), int64(0)
		r.answered(reportResult{LeaderEpoch: 1, Version: 2, InSync: []string{"b1"}})
		for ; now < 30*time.Second; now += 100 * time.Millisecond {
			r.appended(now, r.end+10)
			r.fetched(now, "b2", copied, 1)
			r.advance(now)
			copied += rate
		}
		lag, isAwaited := r.lag(now, r.followers["b2"]), r.committed < r.end
		if rate == 2 && (lag < 24*time.Second || isAwaited) || rate == 10 && (lag > time.Second || !isAwaited) {
			t.Fatal(rate, lag, isAwaited)
		}
	}
}

func TestFollowerThatNeverFetchesIsReportedAlthoughTheLogIsEmpty(t *testing.T) {
	c := &controller{version: 1, inSync: map[string]bool{"b1": true, "b2": true}}
	r := newReplicas("b1", 0, c.assignment(), 0)
	r.answered(reportResult{LeaderEpoch: 1, Version: 2, InSync: []string{"b1", "b2"}})
	if early := r.reports(0, time.Second, time.Second); len(early) != 0 {
		t.Fatal(early)
	}
	if late := r.reports(time.Minute, time.Second, time.Second); len(late) != 1 || *late[0].LagMs != 60000 {
		t.Fatal(late)
	}
}

func TestFollowerIsReportedAgainAtTheHighWatermark(t *testing.T) {
	c := &controller{version: 1, inSync: map[string]bool{"b1": true, "b2": true}}
	r := newReplicas("b1", 5, c.assignment(), 5)
	r.answered(reportResult{LeaderEpoch: 1, Version: 2, InSync: []string{"b1", "b2"}})
	for step, want := range []int{1, 1, 0} {
		now := time.Duration(step+1) * reportInterval
		if list := r.reports(now, 3*time.Second, time.Second); len(list) != want {
			t.Fatal(step, list)
		}
		r.fetched(now, "b2", 5, 1)
	}
}

func TestLostReportOfAFollowerThatCaughtUpIsRepeated(t *testing.T) {
	c := &controller{version: 1, inSync: map[string]bool{"b1": true, "b2": true}}
	r := newReplicas("b1", 5, c.assignment(), 5)
	r.answered(reportResult{LeaderEpoch: 1, Version: 2, InSync: []string{"b1", "b2"}})
	for second, want := range []int{1, 1, 0, 0, 1, 0, 0, 0} {
		now := time.Duration(second) * time.Second
		list := r.reports(now, 3*time.Second, time.Second)
		if len(list) != want {
			t.Fatal(second, list)
		} else if want == 1 && second != 1 {
			r.accepted(list[0])
		}
		r.fetched(now, "b2", 5, 1)
	}
}

func TestEachLongWaitIsReportedOnce(t *testing.T) {
	c := &controller{version: 1, inSync: map[string]bool{"b1": true, "b2": true}}
	r, long := newReplicas("b1", 0, c.assignment(), 0), 0
	r.answered(reportResult{LeaderEpoch: 1, Version: 2, InSync: []string{"b1", "b2"}})
	for now := time.Duration(0); now < 6*time.Second; now += reportInterval {
		if now%(1200*time.Millisecond) == 0 {
			r.fetched(now, "b2", r.end, 1)
			r.appended(now, r.end+1)
		}
		for _, report := range r.reports(now, 3*time.Second, time.Second) {
			if *report.LagMs >= 1000 {
				long++
			}
		}
	}
	if long != 5 {
		t.Fatal(long)
	}
}

func TestLongWaitsAreReportedAtOnce(t *testing.T) {
	c := &controller{version: 1, inSync: map[string]bool{"b1": true, "b2": true}}
	r, interval := newReplicas("b1", 0, c.assignment(), 0), 3*time.Second
	r.answered(reportResult{LeaderEpoch: 1, Version: 2, InSync: []string{"b1", "b2"}})
	r.fetched(0, "b2", 0, 1)
	r.appended(0, 1)
	for now, want := 0*time.Second, []int{1, 0, 1, 0, 1}; len(want) > 0; now, want = now+600*time.Millisecond, want[1:] {
		if got := r.reports(now, interval, time.Second); len(got) != want[0] {
			t.Fatal(now, got)
		}
	}
	r.fetched(interval, "b2", 1, 1)
	r.writeTime = 1200 * time.Millisecond
	if got := r.reports(interval, interval, time.Second); len(got) != 1 || got[0].Replica != "b1" || *got[0].LagMs != 1200 {
		t.Fatal(got)
	}
}

func TestFollowerThatIsSetAsideJoinsOnlyIfNeeded(t *testing.T) {
	for _, isNeeded := range []bool{false, true} {
		c := &controller{version: 1, inSync: map[string]bool{"b1": true, "b2": !isNeeded}}
		r := newReplicas("b1", 0, c.assignment(), 0)
		r.confirmed = true
		c.version++
		r.assign(0, c.assignment())
		r.fetched(0, "b3", 0, 1)
		r.keepOut("b3", usualFloor)
		r.appended(0, 1)
		r.fetched(0, "b2", 1, 1)
		r.reports(0, time.Second, time.Second)
		r.advance(0)
		if waits := r.committed == 0; waits != isNeeded || r.pending["b3"] != isNeeded {
			t.Errorf("needed: %v, waited for: %v, reported: %v", isNeeded, waits, r.pending["b3"])
		}
	}
}

func TestSlowFollowerCatchesABusyLeaderIfNeeded(t *testing.T) {
	for _, test := range []struct{ wasSetAside, isNeeded bool }{{true, true}, {true, false}, {false, true}} {
		c := &controller{version: 1, inSync: map[string]bool{"b1": true, "b2": !test.isNeeded}}
		r := newReplicas("b1", 0, c.assignment(), 1)
		r.confirmed, r.followers["b3"].wasSetAside = true, test.wasSetAside
		c.version++
		r.assign(0, c.assignment())
		for end := int64(2); end < 6; end++ { // Each of b3's writes takes three seconds.
			now := time.Duration(end) * 3 * time.Second
			r.appended(now, end)
			if !test.isNeeded {
				r.fetched(now, "b2", end, 1)
			}
			r.advance(now)
			r.fetched(now, "b3", end-1, 1)
			r.reports(now, time.Second, time.Second)
		}
		if r.pending["b3"] != (test.wasSetAside && test.isNeeded) {
			t.Errorf("%+v: reported as caught up: %v", test, r.pending["b3"])
		}
	}
}

func TestTroubleOfAServerDoesNotStopWrites(t *testing.T) {
	for code, stops := range map[string]bool{"outcome_unknown": false, "overloaded": false, "member_dead": false,
		"stale_epoch": true, "topic_changed": true} {
		r := newLeader().replicas
		if r.answered(reportResult{Code: code}); (r.obstacle() != nil) != stops {
			t.Error(code, r.obstacle())
		}
	}
}
