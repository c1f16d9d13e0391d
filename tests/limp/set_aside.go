package main

import (
	"fmt"
	"strings"
)

// checkLink returns how a slow link was handled wrongly, or "".
func (r *run) checkLink() string {
	ends, isNamed := r.parts["link"], false
	wasSetAside := map[string]bool{}
	for _, s := range r.samples {
		for _, end := range ends {
			if s.isSetAside(end.id) {
				wasSetAside[end.id] = true
			}
		}
		if s.health != nil && len(s.health.Reasons) > 0 {
			message := s.health.Reasons[0].Message
			isNamed = strings.Contains(message, "link") && strings.Contains(message, ends[0].id) &&
				strings.Contains(message, ends[1].id)
		}
	}
	if len(wasSetAside) != 1 {
		return fmt.Sprint(len(wasSetAside), " ends of the link were set aside")
	} else if !isNamed {
		return "health did not name the link in the end"
	}
	return ""
}

// checkRejoin returns "" if the broker left the partition with two replicas, and rejoined it soon after its recovery.
func (r *run) checkRejoin() string {
	id, hasLeft := r.parts[r.cell[0].part][0].id, false
	deadline := r.start.Add(hundredths(passingFor + 150))
	for _, s := range r.samples {
		if !s.isOutOfSync(assignment{Topic: "m"}, id) {
			continue
		} else if s.at.After(deadline) {
			return "the broker had recovered, but its partition still had one in-sync replica"
		}
		hasLeft = true
	}
	if !hasLeft {
		return "the slow broker never left the in-sync set"
	}
	return ""
}
