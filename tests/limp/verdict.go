package main

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"
)

type verdict struct {
	// All in failover_after_s.
	unnoticed float64 // for how long writes were late while health said "healthy"
	recovery  float64 // from the start of the fault to the last late write
	pause     float64 // the longest wait of a write

	limits   []string // the names of those that excuse a missed goal
	failures []string
}

func periods(d time.Duration) float64 { return d.Seconds() / float64(*failoverSeconds) }

// A write is late if it waits for longer than this. The slack of the short form is for busy machines.
func lateAfter() time.Duration { return time.Duration(float64(hundredths(10)) * *slack) }

func (r *run) waited(w write) time.Duration {
	if w.acknowledged.IsZero() {
		return r.end.Sub(w.due)
	}
	return w.acknowledged.Sub(w.due)
}

// isLate reports whether a write that was due at about that time turned out late.
func (r *run) isLate(at time.Time) bool {
	for _, p := range r.producers {
		i := int(at.Sub(p.writes[0].due) / writeInterval)
		if i < len(p.writes) && r.waited(p.writes[i]) > lateAfter() {
			return true
		}
	}
	return false
}

// namesFault reports whether the first reason names a faulty part.
func (r *run) namesFault(h *health) bool {
	if len(h.Reasons) == 0 {
		return false
	}
	for id, isFaulty := range r.faulty {
		if isFaulty && (strings.Contains(h.Reasons[0].Message, id) || h.Reasons[0].Server == id) {
			return true
		}
	}
	return false
}

// checkHealth gives health the same time again after a slow broker is tried again, since it must notice that afresh.
func (r *run) checkHealth(v *verdict) (misnamed float64) {
	previous, retriedAt, unnoticed := r.start, r.findRetry(), map[bool]float64{}
	for _, s := range r.samples {
		span := periods(s.at.Sub(previous))
		if previous = s.at; s.health == nil || !r.isLate(s.at) {
			continue
		} else if s.health.Status == "healthy" {
			isRetry := s.at.After(retriedAt)
			unnoticed[isRetry] += span
			v.unnoticed = math.Max(v.unnoticed, unnoticed[isRetry])
		} else if !r.namesFault(s.health) {
			misnamed += span
		}
	}
	return misnamed
}

// findBlamed returns a healthy broker that was given a fault, avoided or removed from an in-sync set.
func (r *run) findBlamed() string {
	for _, s := range r.samples {
		for _, m := range s.members {
			if !r.faulty[m.ID] && m.ID[0] == 'b' && (m.Fault != "" || m.Avoided || m.Withheld.InSync) {
				return m.ID
			}
		}
		for _, a := range s.assignments {
			for _, replica := range a.Replicas {
				if (a.Topic == "t" || a.Topic == "m") && !replica.InSync && !r.faulty[replica.ID] {
					return replica.ID
				}
			}
		}
	}
	return ""
}

// checkMove returns what went wrong with a move whose copy can advance.
func (r *run) checkMove() string {
	target, hasStarted := r.parts["move-target"][0].id, false
	for _, s := range r.samples {
		for _, a := range s.assignments {
			if a.Topic == "u" && hasStarted && a.Target == "" && a.Owner != target && a.Owner != "" {
				return "the move was aborted"
			}
			hasStarted = hasStarted || a.Topic == "u" && a.Target != ""
		}
	}
	return ""
}

// findMoveToFaulty returns when the unreplicated partition arrived on the faulty target. It cannot recover from there.
func (r *run) findMoveToFaulty() time.Time {
	for _, s := range r.samples {
		for _, a := range s.assignments {
			if a.Topic == "u" && r.cell[0].part == "move-target" && r.faulty[a.Owner] {
				return s.at
			}
		}
	}
	return r.end.Add(time.Hour)
}

// findRetry returns when a broker that was set aside was tried again. Writes may wait for it again from then on.
func (r *run) findRetry() time.Time {
	since := map[string]time.Time{}
	for _, s := range r.samples {
		for _, m := range s.members {
			if m.Withheld.InSync && since[m.ID].IsZero() {
				since[m.ID] = s.at
			} else if !m.Withheld.InSync && !since[m.ID].IsZero() {
				return since[m.ID].Add(hundredths(590)) // An earlier end excuses nothing.
			}
		}
	}
	return r.end
}

// findAbsence returns when a slow leader was first replaced and out of sync, if it then rejoined without having been
// set aside. No write waits for it in that time, so the liveness policy gets its first evidence only after the return.
func (r *run) findAbsence(before assignment) (from, to time.Time) {
	if !r.cell.matches(slowBroker) || !r.faulty[before.Owner] {
		return r.end, r.end
	}
	for _, s := range r.samples {
		if s.isSetAside(before.Owner) {
			break
		} else if s.isOutOfSync(before, before.Owner) {
			if to = s.at; from.IsZero() {
				from = s.at
			}
		} else if s.assignments != nil && !from.IsZero() {
			return from, to
		}
	}
	return r.end, r.end
}

func (r *run) evaluate() (v verdict) {
	waitedForLease, movedAt := false, r.findMoveToFaulty()
	retriedAt, recoveries := r.findRetry(), make([]float64, len(r.producers))
	withoutAbsence := make([]float64, len(r.producers))
	for i, p := range r.producers {
		leftAt, returnedAt := r.findAbsence(p.partition)
		for _, w := range p.writes {
			if p.partition.Topic == "u" && w.due.Add(r.waited(w)).After(movedAt) {
				if r.waited(w) > lateAfter() {
					v.limits = []string{"No replica"}
				}
				continue
			}
			if wait := r.waited(w); periods(wait) > v.pause {
				v.pause = periods(wait)
			}
			if r.waited(w) > lateAfter() && w.due.Before(retriedAt) {
				elapsed := w.due.Sub(r.start)
				recoveries[i] = periods(elapsed)
				v.recovery = math.Max(v.recovery, recoveries[i])
				if w.due.After(returnedAt) {
					elapsed -= returnedAt.Sub(leftAt)
				} else if w.due.After(leftAt) {
					leftAt = w.due // Time with late writes always counts.
				}
				withoutAbsence[i] = periods(elapsed)
			}
			waitedForLease = waitedForLease || p.partition.Topic == "w" && r.waited(w) > lateAfter()
		}
	}
	demandOf := func(a *assignment, g goal, holds bool, format string, args ...any) {
		if name := r.findLimit(g, a); !holds && name != "" {
			v.limits = append(v.limits, name)
		} else if !holds {
			v.failures = append(v.failures, fmt.Sprintf(format, args...))
		}
	}
	demand := func(g goal, holds bool, format string, args ...any) { demandOf(nil, g, holds, format, args...) }
	v.failures = r.listBrokenPromises()
	misnamed, blamed := r.checkHealth(&v), r.findBlamed()
	demand(keepsRecords, r.lost == 0, "%d acknowledged records were lost", r.lost)
	demand(notices, v.unnoticed <= *slack, "writes were late while health said healthy")
	demand(namesPart, misnamed <= *slack, "health did not name the faulty part first for %.1f", misnamed)
	allowed := 1 + *slack
	if r.cell.matches(slowBroker) {
		allowed++ // The liveness policy waits for one period, to tell a slow broker from a single stall.
	}
	for i := range r.before {
		a := &r.before[i]
		if recoveries[i] > allowed && withoutAbsence[i] <= allowed {
			v.limits = append(v.limits, "Late return")
			continue
		}
		demandOf(a, recovers, recoveries[i] <= allowed, "writes to %s/%d were still late", a.Topic, a.Partition)
	}
	demand(writesWithoutLease, !waitedForLease, "writes to a topic with write_without_lease were late")
	demand(sparesHealthy, blamed == "", "the healthy broker %s was blamed", blamed)
	demand(keepsLeases, r.stopped == 0, "%d shards were stopped", r.stopped)
	if *workers > 0 && len(r.cell) == 1 && r.cell[0].isOfServer() {
		for _, p := range r.producers {
			demand(keepsLeases, !p.lacksLease, "the leader of %s/%d lost its lease", p.partition.Topic, p.partition.Partition)
		}
	}
	if r.cell[0].part == "link" {
		problem := r.checkLink()
		demand(recovers, problem == "", "%s", problem)
	} else if r.cell[0].how == "passing" {
		problem := r.checkRejoin()
		demand(recovers, problem == "", "%s", problem)
	}
	if r.hasMove() && r.cell[0].letsCopyAdvance() {
		problem := r.checkMove()
		demand(keepsMove, problem == "", "%s", problem)
	}
	if r.cell.String() == "follower/cpu/dead" {
		demand(recovers, v.pause <= 0.1**slack**slack, "the pause was too long")
	}
	return v
}

// keepLogs saves the processes' logs and a timeline, and returns a line that says where.
func (r *run) keepLogs() string {
	dir := filepath.Join(*logDir, strings.ReplaceAll(r.cell.String(), "/", "_"))
	files := map[string][]byte{"timeline": []byte(r.timeline())}
	for _, p := range r.fleet.processes() {
		files[p.id+".log"], _ = os.ReadFile(p.dir + ".log") // It may never have started.
	}
	err := os.MkdirAll(dir, 0o777)
	for name, text := range files {
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), text, 0o666)
		}
	}
	if err != nil {
		return err.Error()
	}
	return "see " + dir
}

func (r *run) timeline() string {
	text, last := fmt.Sprintln("faulty:", r.faulty, "from", r.start.UTC().Format("15:04:05.000")), ""
	for _, s := range r.samples {
		line := fmt.Sprint("late=", r.isLate(s.at))
		for _, a := range s.assignments {
			line += fmt.Sprintf(" %s/%d:%s>%s%v", a.Topic, a.Partition, a.Owner, a.Target, a.Replicas)
		}
		if s.health != nil {
			line += fmt.Sprintf(" %s, led by %s", s.health.Status, s.health.Leader)
			for _, reason := range s.health.Reasons {
				line += fmt.Sprintf("\n\t%s: %s", reason.Code, reason.Message)
			}
		}
		if line != last {
			text, last = text+fmt.Sprintf("%5.1f %s\n", s.at.Sub(r.start).Seconds(), line), line
		}
	}
	return text
}
