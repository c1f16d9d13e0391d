package member

import (
	"math"
	"time"
)

const (
	// A copy that has its turn may gain this much of the rate. Small turns keep the load on the source even.
	turnLength = 100 * time.Millisecond
	// Unused time is saved up to this much, so that slow round trips do not lower the rate.
	maxCredit = time.Second
	// What copies take beyond the rate is owed up to this much. It bounds how long later copies suffer for it.
	maxDebt = 30 * time.Second
	// A copy runs freely this long before its leader could start to wait for it.
	joinMargin = time.Second

	noLimit = math.MaxInt64
)

// copyBudget is the rate that a broker's copies share, as rule 33 of the protocol describes it. It and [pacedCopy] do no
// I/O and read no clock.
//
// A copy is charged for what it *gains*: the bytes by which its backlog falls below its lowest so far. The partition's
// new writes are therefore free, however fast they come. After a gain, the copy waits until time has paid for all that
// was charged up to then, so the copies take turns.
type copyBudget struct {
	rate    float64       // bytes per second; 0 without a limit
	maxWait time.Duration // between two gains of a copy, which veena would otherwise take for stalled

	charged, paid float64 // bytes, ever
	paidAt        time.Duration
}

func (b *copyBudget) bytesIn(d time.Duration) float64 { return b.rate * d.Seconds() }

func (b *copyBudget) advance(now time.Duration) {
	b.paid, b.paidAt = math.Min(b.paid+b.bytesIn(now-b.paidAt), b.charged+b.bytesIn(maxCredit)), now
}

// setRate never makes a wait longer: a turn at a high rate would take hours to pay for at a low one.
func (b *copyBudget) setRate(now time.Duration, rate float64) {
	b.advance(now)
	if rate < b.rate {
		b.paid = b.charged - (b.charged-b.paid)*rate/b.rate
	}
	b.rate = rate
}

// charge returns the value of `paid` at which the copy has its next turn.
func (b *copyBudget) charge(now time.Duration, bytes int64) float64 {
	b.advance(now)
	b.charged = math.Max(b.charged, math.Min(b.charged+float64(bytes), b.paid+b.bytesIn(maxDebt)))
	return b.charged
}

// copyKind is what the assignment says about a job that fetches or copies.
type copyKind struct {
	isLimited bool
	// The leader makes writes wait for a follower whose lag is below this. It is 0 in an unreplicated move.
	joinLag time.Duration
}

func kindOfCopy(self string, config leaderConfig) copyKind {
	a := config.assignment
	if a.Replicas == nil {
		return copyKind{isLimited: true}
	}
	inSync, hasEligible := 0, false
	for _, r := range a.Replicas {
		if hasEligible = hasEligible || r.Eligible; r.InSync {
			inSync++
		}
	}
	own, _ := a.replica(self)
	rejectsWrites := hasEligible || inSync < config.topic.MinInSync
	if !own.Coming || rejectsWrites {
		return copyKind{}
	} else if inSync < usualFloor {
		return copyKind{true, neededJoinLag}
	}
	return copyKind{true, usualJoinLag}
}

type receipt struct {
	at    time.Duration
	bytes int64
}

// pacedCopy is the state of one limited copy.
type pacedCopy struct {
	joinLag time.Duration

	hasBacklog      bool // The source has responded.
	backlog, lowest int64
	turn            float64 // see copyBudget.charge
	gainedAt        time.Duration
	inflow          int64     // written during the last round trip, if that was spent on catching up with writes
	recent          []receipt // within joinLag and its margin
	recentBytes     int64
	isEnding        bool // Writes may be waiting for it. It is still charged, so the other copies make up for it.
}

// quota returns how many bytes the copy may request now, or else how long it must wait.
func (c *pacedCopy) quota(b *copyBudget, now time.Duration) (bytes int64, wait time.Duration) {
	if b.rate == 0 || c.isEnding {
		return noLimit, 0
	}
	b.advance(now)
	if !c.hasBacklog {
		c.turn = b.charged
	}
	gain := 1.0 // The source sends at least one record.
	if b.paid >= c.turn {
		gain += b.bytesIn(turnLength) + math.Max(0, b.paid-b.charged)
	} else if left := c.gainedAt + b.maxWait - now; c.hasBacklog && left > 0 {
		return 0, time.Duration(math.Ceil(math.Min(float64(left), (c.turn-b.paid)/b.rate*float64(time.Second))))
	}
	// More than a turn's bytes can be written during each round trip. Without the inflow, that copy would never gain.
	return c.backlog - c.lowest + c.inflow + int64(math.Min(gain, noLimit/4)), 0
}

// received takes in a response with this many bytes, after which the source had `backlog` more.
func (c *pacedCopy) received(b *copyBudget, now time.Duration, bytes, backlog int64) {
	if !c.hasBacklog {
		c.hasBacklog, c.lowest = true, backlog+bytes
	}
	written, wasCatchingUp := backlog+bytes-c.backlog, c.backlog > c.lowest
	if c.backlog = backlog; backlog < c.lowest {
		gain := min(c.lowest-backlog, bytes) // Retention at the source has removed any more than that.
		c.lowest, c.turn, c.gainedAt, c.inflow = backlog, b.charge(now, gain), now, 0
	} else if wasCatchingUp && written > 0 {
		c.inflow = written
	}
	// A follower whose lag is below joinLag has received a whole backlog within that time, and so at least its lowest.
	c.isEnding = c.isEnding || c.lowest == 0 || c.joinLag > 0 && c.lowest <= c.addRecent(now, bytes)
}

func (c *pacedCopy) addRecent(now time.Duration, bytes int64) (total int64) {
	c.recent, c.recentBytes = append(c.recent, receipt{now, bytes}), c.recentBytes+bytes
	for now-c.recent[0].at > c.joinLag+joinMargin {
		c.recent, c.recentBytes = c.recent[1:], c.recentBytes-c.recent[0].bytes
	}
	return c.recentBytes
}
