package member

import (
	"context"
	"reflect"
	"testing"
	"time"
)

// reportedLags calls reports every 100 ms, as the library does, and returns the lags that it reports for one replica.
func reportedLags(r *replicas, id string, duration time.Duration, before func(now time.Duration)) (lags []int64) {
	for now := reportInterval; now <= duration; now += reportInterval {
		before(now)
		for _, report := range r.reports(now, 3*time.Second, time.Second) {
			if report.Replica == id {
				lags = append(lags, *report.LagMs)
			}
		}
	}
	return lags
}

func leadWithB2(isInSync bool) *replicas {
	a := assignment{Version: 1, Replicas: []replica{{ID: "b1", InSync: true}, {ID: "b2", InSync: isInSync}}}
	r := newReplicas("b1", 0, a, 0)
	r.confirmed = true
	r.fetched(0, "b2", 0, 1)
	return r
}

func TestGrowingWaitIsReportedEachSecond(t *testing.T) {
	r := leadWithB2(true)
	r.appended(0, 1)
	got := reportedLags(r, "b2", 3500*time.Millisecond, func(time.Duration) {})
	if want := []int64{100, 1000, 2000, 3000}; !reflect.DeepEqual(got, want) {
		t.Errorf("reported lags of %v, want %v", got, want)
	}
}

func TestOwnerOfUnreplicatedPartitionReportsSlowWrites(t *testing.T) {
	r := newReplicas("b1", 0, assignment{Version: 1}, 0)
	got := reportedLags(r, "b1", 5*time.Second, func(now time.Duration) { r.writeTime = now % (2500 * time.Millisecond) })
	if want := []int64{1000, 2000, 1000, 2000}; !reflect.DeepEqual(got, want) {
		t.Errorf("reported %v, want %v", got, want)
	}
	if r.answered(reportResult{Code: "not_replicated", LeaderEpoch: 1}); r.obstacle() != nil {
		t.Error("the response stopped the writes")
	}
}

func TestOnlyFollowerIsKeptOutDownToItsFloor(t *testing.T) {
	for _, test := range []struct {
		floor, minInSync int
		awaits           bool
	}{{1, 1, false}, {2, 1, true}, {1, 2, true}} {
		r := leadWithB2(false)
		r.minInSync = test.minInSync
		r.keepOut("b2", test.floor)
		if awaits := r.followers["b2"].keepsUpUntil > 0; awaits != test.awaits {
			t.Errorf("%+v: the leader waits: %v", test, awaits)
		}
	}
}

func TestWriteAfterAPauseCountsThePause(t *testing.T) {
	var p pauses
	check := func(now, want time.Duration) {
		t.Helper()
		if got := p.justEnded(now); got != want {
			t.Errorf("at %v: a pause of %v, want %v", now, got, want)
		}
	}
	check(10*time.Second, 0)
	p.tick(10 * time.Second)
	check(10*time.Second+pauseTick, 0)
	check(12*time.Second, 2*time.Second)
	p.tick(12 * time.Second)
	check(12*time.Second+queueTime/2, 2*time.Second)
	check(12*time.Second+queueTime, 0)
}

func TestWriteCountsOnlyAPauseWithinItsLeadership(t *testing.T) {
	const pause = time.Minute
	for _, ledDuringPause := range []bool{true, false} {
		f := NewFake("b1")
		f.Member.pauses.tick(clock() - pause)
		l := f.Lead(Partition{Topic: "t"}, 0)
		if ledDuringPause {
			l.startedAt -= 2 * pause
		}
		if _, err := l.Write(context.Background(), func() (int64, error) { return 1, nil }); err != nil {
			t.Fatal(err)
		}
		if counted := l.replicas.writeTime >= pause; counted != ledDuringPause {
			t.Errorf("led during the pause: %v, but the write took %v", ledDuringPause, l.replicas.writeTime)
		}
	}
}

// reportsOfKeptOut writes once a second for nine seconds. The follower b2 is kept out, and takes that long for a fetch.
func reportsOfKeptOut(fetchTime time.Duration) (list []report) {
	r := leadWithB2(false)
	r.minInSync, r.pending = 1, map[string]bool{}
	r.keepOut("b2", 1)
	var fetchEnd int64
	var doneAt time.Duration
	for now := reportInterval; now <= 9*time.Second; now += reportInterval {
		if now%time.Second == 0 {
			r.appended(now, r.end+1)
		}
		if doneAt == 0 && fetchEnd < r.end {
			fetchEnd, doneAt = r.end, now+fetchTime
		}
		if doneAt > 0 && now >= doneAt {
			doneAt = 0
			r.fetched(now, "b2", fetchEnd, 1)
			r.keepOut("b2", 1)
		}
		r.advance(now)
		list = append(list, r.reports(now, 3*time.Second, time.Second)...)
	}
	return list
}

func TestKeptOutFollowerIsReportedButCannotBeAdded(t *testing.T) {
	for fetchTime, keepsUp := range map[time.Duration]bool{0: true, 3500 * time.Millisecond: false} {
		list := reportsOfKeptOut(fetchTime)
		if len(list) < 3 {
			t.Errorf("fetches of %v: only %d reports", fetchTime, len(list))
		}
		for _, one := range list {
			saysKeepsUp := one.InSync != nil && *one.InSync
			if one.End >= one.HighWatermark || saysKeepsUp != keepsUp || (*one.LagMs < 1000) != keepsUp {
				t.Errorf("fetches of %v: reported %+v with a lag of %d ms", fetchTime, one, *one.LagMs)
			}
		}
	}
}
