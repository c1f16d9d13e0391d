package member

import (
	"cmp"
	"math"
	"testing"
	"time"

	"veena/client"
)

const (
	kB, mB        = 1000, 1000 * 1000
	testHeartbeat = 3 * time.Second
)

// simCopy is a copy from a simulated source, which sends whole records.
type simCopy struct {
	pacedCopy
	size, writeRate, record, batch int64
	roundTrip                      time.Duration

	copied            int64
	due, advancedAt   time.Duration
	longestPause      time.Duration
	requested         int64
	endedAt           time.Duration
	isWaitedFor       func(now time.Duration) bool
	sleptWhileAwaited bool
}

func (c *simCopy) backlogAt(now time.Duration) int64 {
	return (c.size+int64(float64(c.writeRate)*now.Seconds()))/c.record*c.record - c.copied
}

type simBroker struct {
	budget copyBudget
	now    time.Duration
	copies []*simCopy
}

func newSimBroker(rate float64, count int, like simCopy) *simBroker {
	s := &simBroker{budget: copyBudget{rate: rate, maxWait: testHeartbeat}}
	like.record = cmp.Or(like.record, kB)
	like.batch = cmp.Or(like.batch, mB)
	like.roundTrip = cmp.Or(like.roundTrip, 2*time.Millisecond)
	for range count {
		c := like
		s.copies = append(s.copies, &c)
	}
	return s
}

func (s *simBroker) respond(c *simCopy) {
	bytes := max(c.record, min(c.requested, c.batch)/c.record*c.record)
	bytes = min(bytes, c.backlogAt(s.now))
	c.copied, c.requested = c.copied+bytes, 0
	c.longestPause, c.advancedAt = max(c.longestPause, s.now-c.advancedAt), s.now
	if c.received(&s.budget, s.now, bytes, c.backlogAt(s.now)); c.backlogAt(s.now) == 0 {
		c.endedAt = s.now
	}
}

func (s *simBroker) run(d time.Duration) {
	for end := s.now + d; s.now < end; s.now += time.Millisecond {
		for _, c := range s.copies {
			if c.endedAt != 0 || s.now < c.due {
				continue
			} else if c.requested > 0 {
				s.respond(c)
			}
			isAwaited := c.isWaitedFor != nil && c.isWaitedFor(s.now)
			bytes, wait := c.quota(&s.budget, s.now)
			c.sleptWhileAwaited = c.sleptWhileAwaited || isAwaited && bytes != noLimit
			if c.requested, c.due = bytes, s.now+wait; bytes > 0 {
				c.due += c.roundTrip
			}
		}
	}
}

func (s *simBroker) backlog() (total int64) {
	for _, c := range s.copies {
		total += c.backlogAt(s.now)
	}
	return total
}

// lowestBacklog runs for a while, since the backlog grows between turns.
func (s *simBroker) lowestBacklog(d time.Duration) int64 {
	lowest := s.backlog()
	for end := s.now + d; s.now < end; lowest = min(lowest, s.backlog()) {
		s.run(time.Millisecond)
	}
	return lowest
}

func (s *simBroker) expectRate(t *testing.T, d time.Duration, want float64) {
	t.Helper()
	before := s.lowestBacklog(time.Second)
	s.run(d - time.Second)
	if got := float64(before-s.lowestBacklog(time.Second)) / d.Seconds(); math.Abs(got-want) > want/20 {
		t.Fatalf("the backlog shrank by %.0f bytes a second, not by %.0f", got, want)
	}
}

func TestBacklogShrinksAtTheRate(t *testing.T) {
	for name, test := range map[string]struct {
		count int
		like  simCopy
	}{
		"one idle copy":                    {1, simCopy{}},
		"six idle copies":                  {6, simCopy{}},
		"more copies than turns":           {80, simCopy{}},
		"writes at twice the rate":         {4, simCopy{writeRate: mB / 2}},
		"more than a turn per round trip":  {1, simCopy{writeRate: 100 * mB}},
		"slow round trips and fast writes": {6, simCopy{roundTrip: 200 * time.Millisecond, writeRate: 2 * mB, batch: 1000 * mB}},
		"slow round trips":                 {1, simCopy{roundTrip: 400 * time.Millisecond}},
		"records larger than a turn":       {2, simCopy{record: mB, writeRate: mB}},
	} {
		t.Run(name, func(t *testing.T) {
			test.like.size = 1000 * mB
			s := newSimBroker(mB, test.count, test.like)
			s.run(10 * time.Second)
			s.expectRate(t, 5*time.Minute, mB)
		})
	}
}

func TestCopiesShareTheRateAndASlowOneLeavesItsPart(t *testing.T) {
	s := newSimBroker(mB, 3, simCopy{size: 1000 * mB})
	s.copies[2].roundTrip, s.copies[2].batch = time.Second, kB
	s.expectRate(t, time.Minute, mB)
	if a, b := s.copies[0].copied, s.copies[1].copied; a < b*9/10 || b < a*9/10 {
		t.Fatal("the shares differ:", a, b)
	}
}

func TestEveryCopyAdvancesAndEndsAtAnyRate(t *testing.T) {
	s := newSimBroker(1, 6, simCopy{size: 50 * mB, record: mB, batch: 64 * mB, writeRate: 2 * mB})
	s.run(30 * time.Second)
	if backlog := s.backlog(); backlog < 6*25*mB {
		t.Fatal("the copies took more than the records that keep them advancing:", backlog)
	}
	s.run(3 * time.Minute)
	for _, c := range s.copies {
		if c.endedAt == 0 || c.longestPause > testHeartbeat+10*time.Millisecond {
			t.Fatal(c.endedAt, c.longestPause)
		}
	}
}

// The real leader decides when writes wait for the follower.
func TestAFollowerThatWritesWaitForIsNotLimited(t *testing.T) {
	for _, writeRate := range []int64{0, mB / 10, 2 * mB, 20 * mB} {
		for _, wasSetAside := range []bool{false, true} {
			a := assignment{Version: 1, Replicas: []replica{{ID: "a", InSync: true}, {ID: "b", Coming: true}}}
			if !wasSetAside {
				a.Replicas = append(a.Replicas, replica{ID: "c", InSync: true})
			}
			s := newSimBroker(mB, 2, simCopy{size: 300 * mB, writeRate: writeRate})
			c, leader, wasAwaited := s.copies[0], newReplicas("a", 0, a, 0), false
			c.joinLag, leader.followers["b"].wasSetAside = kindOfCopy("b", leaderConfig{assignment: a}).joinLag, wasSetAside
			c.isWaitedFor = func(now time.Duration) bool {
				leader.appended(now, c.copied+c.backlogAt(now))
				leader.fetched(now, "b", c.copied, 1)
				isAwaited := now < leader.followers["b"].keepsUpUntil
				wasAwaited = wasAwaited || isAwaited
				return isAwaited
			}
			if s.run(11 * time.Minute); !wasAwaited || c.sleptWhileAwaited || c.endedAt < time.Minute {
				t.Fatal(writeRate, wasSetAside, wasAwaited, c.sleptWhileAwaited, c.endedAt)
			}
		}
	}
}

// The end of each copy is not limited, and that is most of a small one.
func TestManySmallCopiesKeepTheRate(t *testing.T) {
	const size, count = mB / 2, 200
	s := newSimBroker(mB, 0, simCopy{})
	for range count {
		s.copies = newSimBroker(0, 1, simCopy{size: size, joinLag: usualJoinLag}).copies
		for s.copies[0].endedAt == 0 {
			s.run(time.Millisecond)
		}
	}
	if rate := size * count / s.now.Seconds(); math.Abs(rate-mB) > mB/20 {
		t.Fatal(rate)
	}
}

func TestAChangedRateAppliesAtOnce(t *testing.T) {
	s := newSimBroker(100*mB, 6, simCopy{size: 10000 * mB})
	for _, rate := range []float64{100 * kB, 50 * mB, mB} {
		s.run(time.Second)
		s.budget.setRate(s.now, rate)
		s.run(time.Second)
		s.expectRate(t, 20*time.Second, rate)
	}
	s.budget.setRate(s.now, 0)
	if bytes, _ := s.copies[0].quota(&s.budget, s.now); bytes != noLimit {
		t.Fatal(bytes)
	}
	s.run(time.Second)
	s.budget.setRate(s.now, mB) // What was copied without a limit is not owed, except for the responses in flight.
	s.run(6 * time.Second)
	s.expectRate(t, 20*time.Second, mB)
}

func TestRetentionAtTheSourceIsNotCharged(t *testing.T) {
	b, c := copyBudget{rate: mB, maxWait: testHeartbeat}, pacedCopy{}
	c.received(&b, 0, kB, 1000*mB)
	if c.received(&b, 0, kB, 500*mB); b.charged != 2*kB {
		t.Fatal(b.charged)
	}
}

func TestOnlyTheCopyOfAMoveIsLimited(t *testing.T) {
	inSync, coming := replica{ID: "a", InSync: true}, replica{ID: "b", Coming: true}
	for name, test := range map[string]struct {
		replicas  []replica
		isLimited bool
	}{
		"an unreplicated move":     {nil, true},
		"a new replica":            {[]replica{inSync, inSync, coming}, true},
		"an in-sync follower":      {[]replica{inSync, {ID: "b", InSync: true}, {ID: "c", Coming: true}}, false},
		"a follower that restarts": {[]replica{inSync, inSync, {ID: "b"}}, false},
		"too few in sync":          {[]replica{inSync, {ID: "c"}, coming}, false},
		"an eligible replica":      {[]replica{inSync, inSync, {ID: "c", Eligible: true}, coming}, false},
	} {
		config := leaderConfig{assignment{Replicas: test.replicas}, client.Topic{MinInSync: 2}}
		if kindOfCopy("b", config).isLimited != test.isLimited {
			t.Error(name)
		}
	}
}
