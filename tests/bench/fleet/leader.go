package main

import (
	"bytes"
	"net/http"
	"strconv"
	"time"
)

const reportInterval = 100 * time.Millisecond // as in the Go library

type follower struct {
	*broker
	isInSync, isComing bool
}

// A partition is the state of its leader. The process's lock guards it.
type partition struct {
	name           string // the JSON fields that name it
	epoch, version int64
	followers      []follower
	isConfirmed    bool // veena has accepted a report of this epoch
	hasEligible    bool
	copyEnds       time.Time // zero unless a replica is being copied
	*claims
}

// mayAcknowledge applies rules 12 and 14.
func (part *partition) mayAcknowledge() bool {
	inSync := 1
	for _, f := range part.followers {
		if f.isInSync {
			inSync++
		}
	}
	return part.isConfirmed && !part.hasEligible && inSync >= *minInSync
}

// count adds the partition to the fleet's figures, or with -1 removes it.
func (part *partition) count(delta int32) {
	for _, f := range part.followers {
		if f.isInSync {
			f.awaited.Add(int64(delta))
		}
	}
	if part.mayAcknowledge() {
		fleet.ready.add(&part.ready, delta)
	}
}

// update counts the new state before it removes the old one, so the partition never seems writable in between.
func (part *partition) update(change func()) {
	var space [4]follower
	before := *part
	before.followers = append(space[:0], part.followers...)
	change()
	part.count(1)
	before.count(-1)
}

// A follower whose broker is up has caught up at once, or after -copy-time if it is a new replica.
func (part *partition) canJoin(f follower) bool {
	return !f.isInSync && f.isUp.Load() && !(f.isComing && time.Now().Before(part.copyEnds))
}

func (p *process) timeCopy(part *partition, isCopying bool) {
	if !isCopying {
		part.copyEnds = time.Time{}
	} else if part.copyEnds.IsZero() {
		part.copyEnds = time.Now().Add(*copyTime)
		time.AfterFunc(*copyTime, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			if part.epoch != 0 {
				p.checkDue(part)
				p.wakeReporter()
			}
		})
	}
}

func (p *process) checkDue(part *partition) {
	isDue := !part.mayAcknowledge()
	for _, f := range part.followers {
		isDue = isDue || part.canJoin(f)
	}
	if isDue {
		p.due[part], p.hadDue = true, true
	} else {
		delete(p.due, part)
	}
}

func (p *process) wakeReporter() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// findDue repeats the reports that have had no effect, and looks for returned followers.
func (p *process) findDue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	joins := fleet.joins.Load()
	if joins == p.joinsSeen && !p.hadDue {
		return
	}
	p.joinsSeen, p.hadDue = joins, false
	for _, part := range p.led {
		p.checkDue(part)
	}
	p.wakeReporter()
}

func (p *process) drop(key string) {
	if part := p.led[key]; part != nil {
		part.count(-1)
		fleet.led.add(&part.led, -1)
		p.leaderships.Add(-1)
		delete(p.led, key)
		delete(p.due, part)
		part.epoch = 0 // A response may still be on its way.
	}
}

func (p *process) keepOnly(listed map[string]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key := range p.led {
		if !listed[key] {
			p.drop(key)
		}
	}
}

func (p *process) lead(key string, line []byte) *partition {
	_, record, _ := bytes.Cut(line, []byte(`"record":{`))
	name, _, _ := bytes.Cut(record, []byte(`,"state"`))
	part := &partition{name: string(name), claims: claimsOf(key)}
	p.led[key] = part
	fleet.led.add(&part.led, 1)
	p.leaderships.Add(1)
	return part
}

func (p *process) takeAssignment(key []byte, isPut bool, line []byte) {
	fleet.changed.Store(time.Now().UnixMilli())
	p.mu.Lock()
	defer p.mu.Unlock()
	part := p.led[string(key)]
	if !isPut || p.ctx.Err() != nil || string(field(line, `"owner_id":"`)) != p.id {
		if part != nil {
			p.drop(string(key))
		}
		return
	} else if part == nil {
		part = p.lead(string(key), line)
	}
	epoch, version := number(field(line, `"leader_epoch":`)), number(field(line, `"version":`))
	if version < part.version {
		return // A response was ahead of the watch.
	}
	part.update(func() {
		part.isConfirmed = part.isConfirmed && epoch == part.epoch
		part.epoch, part.version, part.followers = epoch, version, part.followers[:0]
		replicas := list(line, `"replicas":[`)
		part.hasEligible = bytes.Contains(replicas, []byte(`"eligible":true`))
		for _, replica := range bytes.Split(replicas, []byte("},"))[1:] {
			part.followers = append(part.followers, follower{brokerOf(field(replica, `"id":"`)),
				bytes.Contains(replica, []byte(`"in_sync":true`)), bytes.Contains(replica, []byte(`"coming":true`))})
		}
	})
	p.timeCopy(part, *copyTime > 0 && bytes.Contains(line, []byte(`"coming":true`)))
	p.checkDue(part)
}

type report struct {
	part   *partition
	epoch  int64
	isCopy bool
}

func appendReport(body []byte, part *partition, b *broker) []byte {
	body = append(append(body, '{'), part.name...)
	body = strconv.AppendInt(append(body, `,"leader_epoch":`...), part.epoch, 10)
	body = strconv.AppendInt(append(body, `,"version":`...), part.version, 10)
	body = strconv.AppendInt(append(body, `,"replica_registration":`...), b.registration.Load(), 10)
	body = append(append(body, `,"replica":"`...), b.id...)
	return append(body, `","leo":0,"leader_leo":0,"high_watermark":0},`...)
}

// takeReports returns a batch of the reports that are due, with one for each partition.
func (p *process) takeReports() (reports []report, body []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	body = []byte(`{"reports":[`)
	for part := range p.due {
		if len(reports) == maxItems {
			break
		}
		delete(p.due, part)
		about := follower{broker: p.broker}
		for _, f := range part.followers {
			if part.isConfirmed && part.canJoin(f) {
				about = f
			}
		}
		reports, body = append(reports, report{part, part.epoch, about.isComing}), appendReport(body, part, about.broker)
	}
	return reports, append(bytes.TrimSuffix(body, []byte(",")), "]}"...)
}

func (p *process) takeResult(r report, result []byte) {
	part, code, version := r.part, field(result, `"code":"`), number(field(result, `"version":`))
	if part.epoch != r.epoch {
		return
	} else if r.isCopy && code == nil && bytes.Contains(result, []byte(`"changed":true`)) {
		fleet.copies.Add(1)
	}
	isNews := !part.isConfirmed || version > part.version
	part.update(func() {
		part.isConfirmed = part.isConfirmed || code == nil
		if inSync := list(result, `"in_sync":[`); version > part.version {
			part.version, part.hasEligible = version, len(list(result, `"eligible":[`)) > 0
			for i := range part.followers {
				part.followers[i].isInSync = bytes.Contains(inSync, []byte(part.followers[i].id))
			}
		}
	})
	if isNews || code != nil {
		p.checkDue(part)
	}
}

// sendReports has one request in flight. Like the Go library, it reports a change at once, and repeats after a pause.
func (p *process) sendReports() {
	for {
		select {
		case <-p.wake:
		case <-p.ctx.Done():
			return
		}
		if reports, body := p.takeReports(); len(reports) == 0 {
			continue
		} else if isAnswered := p.send(reports, body); !isAnswered || len(reports) == maxItems {
			p.wakeReporter()
		} else {
			time.AfterFunc(reportInterval, p.wakeReporter)
		}
	}
}

func (p *process) send(reports []report, body []byte) (isAnswered bool) {
	fleet.reports.Add(int64(len(reports)))
	status, response := post("/v1/replicas/fetch", p.session, body)
	results := bytes.SplitAfter(response, []byte("},"))
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, r := range reports {
		if status == http.StatusOK {
			p.takeResult(r, results[i])
		} else if r.part.epoch != 0 {
			p.checkDue(r.part)
		}
	}
	return status != 0
}
