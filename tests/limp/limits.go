package main

import (
	"fmt"
	"regexp"
	"time"
)

type goal int

const (
	keepsRecords goal = 1 << iota
	notices
	namesPart
	recovers
	sparesHealthy
	keepsMove
	writesWithoutLease
	keepsLeases
)

// A limit is a kind of cell that cannot meet some goals by design. docs/contributing/failure-detection.md lists each.
// Whatever its limit, a cell keeps every record, and takes writes again once the fault has ended.
type limit struct {
	name  string
	cells string // a pattern
	goals goal
	// covers selects the partitions that need not recover while the fault lasts. The others must. nil selects all.
	covers func(r *run, a assignment) bool
	// promise returns how the cell broke what the limit still promises, or "".
	promise func(r *run) string
}

const slowBroker = `(leader|follower|move-\w+|link)/(disk|cpu|replication[-\w]*)/(slower|slowest|stalling|flapping|passing)`

// The faults of a pair come in either order.
func pairOf(a, b string) string { return a + `\+` + b + `|` + b + `\+` + a }

// A prompt must be answered within 4 hundredths of failover_after_s. A "slower" link delays it by 12.
const latePrompt = `(leading-server/api-out/slower|leading-server/api-\w+/slowest|all-servers/[-\w]+/(slow|slower|slowest|stalling))`

var limits = []limit{
	{"Slow quorum", `all-servers/(disk/(slowest|dead)|(cpu|raft-\w+)/)`, recovers | keepsLeases, needsLease, setsNoHealthyAside},
	{"Unreachable servers", `all-servers/api-\w+/(slowest|dead)`, recovers | namesPart | sparesHealthy | keepsLeases, needsLease, setsNoHealthyAside},
	{"Unreachable servers", pairOf(slowBroker, `all-servers/api-\w+/(slowest|dead)`), notices, nil, noticesEndOfLeases},
	{"No replica", `move-source/(disk|cpu)/`, recovers, isUnreplicated, keepsAnOwner},
	{"No replica", slowBroker, recovers, isUnreplicated, keepsAnOwner},
	{"Two faults", `(leader|follower)/.*\+(leader|follower)/`, recovers, hasTwoFaultyReplicas, setsNoHealthyAside},
	{"Late prompt", pairOf(`(leader|follower)/replication-\w+/\w+`, latePrompt), sparesHealthy, nil, setsNoHealthyAside},
	{"Narrow link", `move-\w+/replication-\w+/narrow`, recovers, isUnreplicated, pausesBriefly},
}

func (c cell) matches(pattern string) bool {
	return regexp.MustCompile(pattern).MatchString(c.String())
}

func needsLease(_ *run, a assignment) bool     { return a.Topic != "w" }
func isUnreplicated(_ *run, a assignment) bool { return a.Topic == "u" }

// A partition cannot spare two dead replicas, or a slow one beside another that is faulty.
func hasTwoFaultyReplicas(r *run, a assignment) bool {
	if !r.cell.matches(slowBroker) && !r.cell.matches(`/dead\+.*/dead`) {
		return false
	}
	count := 0
	for _, replica := range a.Replicas {
		if r.faulty[replica.ID] {
			count++
		}
	}
	return count >= 2
}

// A healthy broker may look faulty for a moment, but nothing keeps it from rejoining.
func setsNoHealthyAside(r *run) string {
	for _, s := range r.samples {
		for _, m := range s.members {
			if m.Withheld.InSync && !r.faulty[m.ID] {
				return "the healthy broker " + m.ID + " was set aside"
			}
		}
	}
	return ""
}

// Without the brokers' reports, health shows that something is wrong once their leases have ended.
func noticesEndOfLeases(r *run) string {
	var v verdict
	if r.checkHealth(&v); v.unnoticed > 1.5**slack {
		return "health still said healthy after the leases had ended"
	}
	return ""
}

func keepsAnOwner(r *run) string {
	for _, s := range r.samples {
		for _, a := range s.assignments {
			if a.Topic == "u" && a.Owner != r.parts["move-source"][0].id && a.Owner != r.parts["move-target"][0].id {
				return "the unreplicated partition left the brokers that have its data"
			}
		}
	}
	return ""
}

// The source freezes for 10 seconds at most, and then the producer needs a moment to retry.
func pausesBriefly(r *run) string {
	for _, p := range r.producers {
		for _, w := range p.writes {
			if p.partition.Topic == "u" && r.waited(w) > 10*time.Second+2*lateAfter() {
				return fmt.Sprint("the move paused a write for ", r.waited(w).Round(time.Second))
			}
		}
	}
	return ""
}

// findLimit returns the name of a limit that excuses the goal, or "". `a` is nil for a goal of the whole cell.
func (r *run) findLimit(g goal, a *assignment) string {
	for _, l := range limits {
		if l.goals&g != 0 && r.cell.matches(l.cells) && (a == nil || l.covers == nil || l.covers(r, *a)) {
			return l.name
		}
	}
	return ""
}

func (r *run) listBrokenPromises() (broken []string) {
	for _, l := range limits {
		if !r.cell.matches(l.cells) {
			continue
		}
		if problem := l.promise(r); problem != "" {
			broken = append(broken, l.name+": "+problem)
		}
	}
	return broken
}
