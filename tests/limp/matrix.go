package main

import (
	"context"
	"math/rand"
	"strings"
	"syscall"
	"time"
)

// A fault is a point of the matrix. In `where`, "-in" and "-out" are the direction of the bytes, seen from the part.
type fault struct{ part, where, how string }

// A cell is one fault, or two at once.
type cell []fault

func (c cell) String() string {
	var names []string
	for _, f := range c {
		names = append(names, f.part+"/"+f.where+"/"+f.how)
	}
	return strings.Join(names, "+")
}

// Such a broker runs for 30 ms between long pauses. If other fleets took the CPU in those moments, several pauses would
// merge into one, and the cell would test a different fault in each run.
func (c cell) needsIdleMachine() bool { return c.matches(`(leader|follower|move-\w+)/cpu/slowest`) }

func parseCell(name string) (c cell) {
	for one := range strings.SplitSeq(name, "+") {
		words := strings.Split(one, "/")
		c = append(c, fault{words[0], words[1], words[2]})
	}
	return c
}

// The delay of each flush or packet, or the time for which a process is stopped, in hundredths of failover_after_s.
var delays = map[string]time.Duration{"slow": 3, "slower": 12, "slowest": 40, "passing": 40}

// A "passing" fault ends after this many hundredths, well before the broker's measure.
const passingFor = 250

func hundredths(n time.Duration) time.Duration {
	return time.Duration(*failoverSeconds) * time.Second * n / 100
}

func (f fault) isOfServer() bool { return strings.Contains(f.part, "server") }
func (f fault) isOfMove() bool   { return strings.HasPrefix(f.part, "move-") }
func (f fault) isOfMirror() bool { return f.part == "sole-follower" || f.part == "mirrored-leader" }

// The example broker gives up on a request after 3 seconds.
func (f fault) letsCopyAdvance() bool {
	return f.how != "dead" && (f.how != "slowest" && f.how != "narrow" || !strings.HasPrefix(f.where, "replication"))
}

func singleFaults() (all []fault) {
	add := func(parts, places, hows string) {
		for part := range strings.FieldsSeq(parts) {
			for where := range strings.FieldsSeq(places) {
				for how := range strings.FieldsSeq(hows) {
					all = append(all, fault{part, where, how})
				}
			}
		}
	}
	const hows = "slow slower slowest stalling flapping dead"
	add("leading-server following-server all-servers", "disk cpu raft-in raft-out api-in api-out", hows)
	add("leader follower", "disk cpu heartbeats-in heartbeats-out watch-in watch-out reports-in reports-out "+
		"replication-in replication-out", hows)
	add("move-source move-target", "disk cpu heartbeats-out watch-in reports-out replication-in replication-out", hows)
	add("leader follower move-source move-target", "replication-in replication-out", "narrow")
	add("dns", "lookups", "stalling flapping dead")
	return all
}

// matrix returns every fault alone, and seeded pairs. The faults of a pair are of different parts.
func matrix(seed int64, pairs int) (cells []cell) {
	faults, random := singleFaults(), rand.New(rand.NewSource(seed))
	for _, f := range faults {
		cells = append(cells, cell{f})
	}
	cells = append(cells, parseCell("move-target/disk/slow+dns/lookups/dead")) // The move starts during the outage.
	// A partition with two replicas gives up the second only for waits above two seconds.
	for name := range strings.FieldsSeq("disk/slowest disk/stalling disk/dead disk/passing") {
		cells = append(cells, parseCell("sole-follower/"+name), parseCell("mirrored-leader/"+name))
	}
	cells = append(cells, parseCell("link/replication/slower")) // between two brokers, both ways
	for n := 0; n < pairs; {
		a, b := faults[random.Intn(len(faults))], faults[random.Intn(len(faults))]
		if n%8 == 0 { // A DNS outage shows only when something has to connect.
			b = faults[len(faults)-1-random.Intn(3)]
		}
		if a.part != b.part && !a.isOfMove() && !b.isOfMove() && !(a.isOfServer() && b.isOfServer()) {
			cells, n = append(cells, cell{a, b}), n+1
		}
	}
	return cells
}

func (f fault) apply(fl *fleet, p *process, all []*process, i impairment) {
	kind, direction, _ := strings.Cut(f.where, "-")
	switch {
	case kind == "disk":
		p.setDisk(i)
	case kind == "lookups":
		p.setResolver(i)
	case f.part == "link":
		for _, peer := range all {
			fl.network.set(linkFault{p, kind, true, peer}, i)
		}
	case kind != "cpu":
		fl.network.set(linkFault{p, kind, direction == "out", nil}, i)
	case i.resets:
		p.signal(syscall.SIGKILL)
	case i.holds:
		p.signal(syscall.SIGSTOP)
	default:
		p.signal(syscall.SIGCONT)
		if err := p.start(); err != nil {
			panic(err)
		}
	}
}

// inject impairs the processes until ctx ends, and then heals them.
func (f fault) inject(ctx context.Context, fl *fleet, processes []*process) {
	i, on, off := impairment{delay: hundredths(delays[f.how])}, time.Hour, time.Duration(0)
	switch {
	case f.how == "narrow": // A fifth of what a producer writes.
		i = impairment{bytesPerSecond: len(padding) * int(time.Second/writeInterval) / 5}
	case f.how == "stalling":
		i, on, off = impairment{holds: true}, hundredths(25), hundredths(35)
	case f.how == "passing":
		on, off = hundredths(passingFor), time.Hour
	case f.how == "flapping":
		i, on, off = impairment{resets: true}, hundredths(15), hundredths(25)
	case f.how == "dead": // A process is killed and a resolver fails. A disk or a link falls silent.
		i = impairment{resets: f.where == "cpu" || f.where == "lookups", holds: true}
	case f.where == "cpu":
		i, on, off = impairment{holds: true}, i.delay, 30*time.Millisecond
	}
	hold := func(i impairment, d time.Duration) {
		for _, p := range processes {
			f.apply(fl, p, processes, i)
		}
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
	}
	for ctx.Err() == nil {
		hold(i, on)
		hold(impairment{}, off)
	}
}
