package main

import "regexp"

type goal int

const (
	keepsRecords goal = 1 << iota
	notices
	namesPart
	recovers
	sparesHealthy
	keepsMove
	writesWithoutLease
)

// A limit is a kind of cell that cannot meet some goals by design. docs/reference/failures.md lists each by its name.
type limit struct {
	name  string
	cells string // a pattern
	goals goal
}

var limits = []limit{
	{"Steady delay", `(leader|follower|move-\w+)/(disk|cpu|replication-\w+)/(slower|slowest|stalling|flapping)`, recovers},
	{"Slow quorum", `all-servers/(disk/(slowest|dead)|(cpu|raft-\w+)/)`, recovers},
	{"Unreachable servers", `all-servers/api-\w+/(slowest|dead)`, recovers | namesPart | sparesHealthy},
	{"No replica", `move-source/(disk|cpu)/`, notices | namesPart | recovers},
	{"Two replicas", `(leader|follower)/[\w-]+/dead\+(leader|follower)/[\w-]+/dead`, recovers},
	{"Late prompt", `(leader|follower)/replication-\w+/\w+\+leading-server/api-\w+/slowest`, sparesHealthy},
	{"Narrow link", `move-\w+/replication-\w+/narrow`, recovers},
}

func (c cell) findLimit(g goal) string {
	for _, l := range limits {
		if l.goals&g != 0 && regexp.MustCompile(l.cells).MatchString(c.String()) {
			return l.name
		}
	}
	return ""
}
