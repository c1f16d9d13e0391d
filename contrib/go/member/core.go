package member

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"veena/client"
)

const (
	retryDelay   = 100 * time.Millisecond
	removedDelay = 5 * time.Second
	// How long the watch gets to reach an index by itself before it is reopened.
	watchGrace = 200 * time.Millisecond
)

// core is the broker's state machine. It takes events and returns actions, does no I/O and reads no clock. The actions
// of a step must be carried out in order.
type core struct {
	id   string
	disk identity

	// The session to ask for. A repeated registration has the same, and so changes nothing.
	nextSession uint64

	session    terms // the registration; Session is "" without one
	terms      terms // the newest response in that session
	sent       time.Duration
	leaseUntil time.Duration
	inFlight   int // registrations and heartbeats
	nextSend   time.Duration
	prompt     uint64

	index       uint64 // that the watch has reached in this session
	behindSince time.Duration
	assignments map[Partition]assignment
	bySlot      map[slot]Partition
	topics      map[string]client.Topic

	// Assignments up to this version are held. It rises at once, and falls only when the watch has reached `releaseAt`.
	held, releaseAt uint64
	gate            gate

	stored    map[Partition]bool // those that may be on the disk
	jobs      map[Partition]*job
	cancelled int // jobs that have yet to end
	outOfSync map[Partition]bool

	collecting  bool // the inventory
	inventoryAt time.Duration

	faults        map[Partition]fault
	failures      int // faults with the state `failed`
	faultsChanged bool
	sendingFaults bool
	nextFaults    time.Duration
	sequence      uint64

	stopping bool
	actions  []any
}

// A slot outlives a change of the topic's id.
type slot struct {
	topic  string
	number int
}

// gate holds the broker-wide facts that roles depend on. Only when it changes are all partitions looked at again.
type gate struct {
	session string // "" unless the broker may serve
	held    uint64
}

type role int

const (
	roleNone role = iota
	roleLead
	roleFollow
	roleCopy
	roleReportEnd // the partition has no leader
	roleDiscard   // it is stored but not assigned
)

// A term is a role in one epoch and session. Nothing that a job has learned survives its term.
type term struct {
	role                          role
	session, owner                string
	leaderEpoch, logEpoch, moveID uint64
}

// A partition has at most one job at a time, which is what keeps its roles from overlapping.
type job struct {
	term
	cancelled, finished bool
	kind                copyKind // of a follower, as its job knows it
}

// Events.
type (
	tick      struct{}
	stop      struct{}
	responded struct { // to a registration, if session is "", or to a heartbeat
		session string
		sent    time.Duration
		terms   terms
		err     error
	}
	changed struct { // atomically, in the watch
		session     string
		index       uint64
		ahead       uint64       // how much further the watch has got while this event was queued
		isComplete  bool         // it replaces the whole view
		assignments []assignment // a deleted one has only its Partition
		topics      []client.Topic
		prompt      uint64
	}
	jobEnded struct {
		partition Partition
		deleted   bool
	}
	faultSeen     struct{ fault }     // an empty state withdraws it
	damageGone    struct{ Partition } // veena knows that the damaged log was discarded
	faultsSent    struct{ err error }
	inventorySent struct {
		session string
		err     error
	}
)

// Actions.
type (
	save         struct{ disk identity } // durably, before the next action
	sendRegister struct {
		disk    identity
		session string
		isEmpty bool // the disk is new, and stores no partition
	}
	sendHeartbeat struct {
		terms      terms
		leaseValid bool
	}
	startWatch struct{ session terms }
	rewatch    struct{}
	startJob   struct {
		partition Partition
		term      term
		session   terms
		config    leaderConfig
	}
	updateLeader   struct{ config leaderConfig }
	updateFollower struct {
		partition Partition
		kind      copyKind
	}
	cancelJob  struct{ partition Partition }
	sendFaults struct {
		session  string
		sequence uint64
		faults   []fault
	}
	sendInventory struct {
		session string
		index   uint64 // that the watch has reached
	}
	leave struct{} // every job has ended, and no request of the session is in flight
	abort struct{ err error }
)

type leaderConfig struct {
	assignment assignment
	topic      client.Topic
}

func newCore(id string, disk identity, stored []Partition) *core {
	c := &core{id: id, disk: disk, stored: map[Partition]bool{}, jobs: map[Partition]*job{},
		outOfSync: map[Partition]bool{}, faults: map[Partition]fault{}}
	for _, p := range stored {
		c.stored[p] = true
	}
	return c
}

func (c *core) emit(action any) { c.actions = append(c.actions, action) }

func (c *core) step(now time.Duration, event any) []any {
	c.actions = nil
	var dirty []Partition
	switch e := event.(type) {
	case stop:
		c.stopping = true
	case responded:
		c.inFlight--
		c.onResponse(now, e)
	case changed:
		if e.session == c.session.Session && e.index >= c.index {
			dirty = c.onChange(now, e)
		}
	case jobEnded:
		dirty = c.onJobEnded(e)
	case faultSeen:
		if j := c.jobs[e.Partition]; j != nil && !j.cancelled {
			c.setFault(e.fault)
		}
	case damageGone: // The resignation may have ended the job, whose own reports no longer count.
		c.setFault(fault{Partition: e.Partition})
	case faultsSent:
		if c.sendingFaults = false; e.err != nil {
			c.faultsChanged, c.nextFaults = true, now+retryDelay
		}
	case inventorySent:
		c.onInventorySent(now, e)
	}
	c.updateLease(now)
	c.updateJobs(dirty)
	c.sendRequests(now)
	return c.actions
}

func (c *core) onResponse(now time.Duration, e responded) {
	var refusal *client.Error
	code := client.Code(e.err)
	switch {
	case e.session != c.session.Session:
	case e.err == nil && e.session == "":
		c.startSession(now, e)
	case e.err == nil:
		if e.sent >= c.sent {
			c.acceptTerms(e)
		}
	case code == "stale_registration" && errors.As(e.err, &refusal):
		c.disk.Registration, c.nextSend = refusal.Registration, now
	case code == "session_replaced" || code == "store_changed" || code == "store_in_use" ||
		code == "member_is_server" || code == "bad_field":
		c.session, c.leaseUntil, c.stopping = terms{}, 0, true
		c.emit(abort{e.err})
	case e.session != "" && (code == "member_not_found" || code == "member_removed"):
		c.session, c.leaseUntil, c.nextSend = terms{}, 0, now
	case errors.Is(e.err, errStorePending):
		c.nextSend = now + time.Second
	case code == "member_removed":
		c.nextSend = now + removedDelay
	default:
		c.nextSend = now + retryDelay
	}
}

func (c *core) startSession(now time.Duration, e responded) {
	if c.disk.Cluster == "" {
		c.disk.Cluster, c.disk.SeenIndex = e.terms.Cluster, e.terms.Index
	}
	c.disk.CleanStop, c.disk.Logs, c.disk.Registration = "", nil, e.terms.Registration
	c.emit(save{c.disk})
	c.nextSession++
	// A registration empties the list of faults that veena has.
	c.session, c.index, c.prompt, c.sequence, c.faultsChanged = e.terms, 0, 0, 0, len(c.faults) > 0
	c.held, c.releaseAt, c.leaseUntil, c.behindSince = 0, 0, 0, now
	c.acceptTerms(e)
	c.emit(startWatch{c.session})
}

func (c *core) acceptTerms(e responded) {
	c.terms, c.sent, c.nextSend = e.terms, e.sent, e.sent+milliseconds(e.terms.HeartbeatMs)
	if held := e.terms.heldIndex(); held >= c.held {
		c.held, c.releaseAt = held, 0
	} else if c.releaseAt == 0 {
		c.releaseAt = e.terms.Index // The view may still show what veena took away when it read the inventory.
	}
	// This shows that veena has the inventory, even if the response to that request was lost.
	if r := e.terms.Recovery; r != nil && !r.InventoryWanted &&
		c.disk.Cluster != c.session.Cluster && c.disk.ReportedTo != c.session.Cluster {
		c.disk.ReportedTo = c.session.Cluster
		c.emit(save{c.disk})
	}
	// An operator has seen the inventory and lifted the hold, so the data now belongs to this cluster.
	if e.terms.Recovery == nil && !e.terms.RolledBack && c.disk.ReportedTo == c.session.Cluster {
		c.disk.Cluster, c.disk.SeenIndex, c.disk.ReportedTo = c.session.Cluster, e.terms.Index, ""
		c.emit(save{c.disk})
	}
}

func (t terms) heldIndex() uint64 {
	if t.Recovery == nil {
		return 0
	}
	return t.Recovery.Index
}

func (c *core) onChange(now time.Duration, e changed) (dirty []Partition) {
	if e.isComplete {
		c.assignments, c.bySlot, c.topics = map[Partition]assignment{}, map[slot]Partition{}, map[string]client.Topic{}
		dirty = c.known()
	}
	for _, a := range e.assignments {
		s := slot{a.Topic, a.Number}
		if old, ok := c.bySlot[s]; ok {
			delete(c.assignments, old)
			delete(c.bySlot, s)
			dirty = append(dirty, old)
		}
		if a.names(c.id) {
			c.assignments[a.Partition], c.bySlot[s] = a, a.Partition
			dirty = append(dirty, a.Partition)
		}
	}
	// The disk must remember an index before the broker acts on it, or a rollback of veena could go unnoticed. One
	// flush covers all queued changes, because the response to a heartbeat may be queued after them.
	if len(dirty) > 0 && c.disk.Cluster == c.session.Cluster && e.index > c.disk.SeenIndex {
		// The flush blocks this state machine. Several in a row must not make a slow disk look like a dead broker.
		if now >= c.nextSend && !c.stopping {
			c.heartbeat(now)
		}
		c.disk.SeenIndex = e.index + e.ahead
		c.emit(save{c.disk})
	}
	for _, topic := range e.topics {
		c.topics[topic.Name] = topic
		for n := 0; n < topic.Partitions; n++ {
			if p, ok := c.bySlot[slot{topic.Name, n}]; ok {
				dirty = append(dirty, p)
			}
		}
	}
	if c.index = e.index; e.prompt > c.prompt {
		if c.prompt = e.prompt; c.prompt > c.terms.Index && !c.stopping {
			c.nextSend = -1 // A follower has accused this broker, and veena wants a sign of life at once.
		}
	}
	return dirty
}

func (c *core) onJobEnded(e jobEnded) []Partition {
	j := c.jobs[e.partition]
	if e.deleted {
		delete(c.stored, e.partition)
	}
	if j.finished = true; j.cancelled {
		c.cancelled--
		delete(c.jobs, e.partition)
	}
	return []Partition{e.partition}
}

func (c *core) onInventorySent(now time.Duration, e inventorySent) {
	c.collecting, c.inventoryAt = false, now
	if e.err == nil && e.session == c.session.Session {
		c.disk.ReportedTo, c.nextSend = c.session.Cluster, now
		c.emit(save{c.disk})
	}
}

// updateLease renews the lease only once the watch has shown which leaderships the broker has lost.
func (c *core) updateLease(now time.Duration) {
	if c.session.Session == "" {
		return
	}
	if c.releaseAt != 0 && c.index >= c.releaseAt {
		c.held, c.releaseAt = c.terms.heldIndex(), 0
	}
	isCurrent := c.index >= c.session.Index && c.index >= c.terms.RevokedIndex
	if c.terms.RolledBack {
		c.leaseUntil = 0
	} else if isCurrent {
		c.leaseUntil = c.sent + milliseconds(c.terms.LeaseMs)
	}
	if isCurrent && c.releaseAt == 0 {
		c.behindSince = now
	} else if now-c.behindSince >= watchGrace {
		c.behindSince = now
		c.emit(rewatch{}) // That index may have had no event for this broker. A new stream starts with its progress.
	}
}

func (c *core) known() []Partition {
	var all []Partition
	for p := range c.stored {
		all = append(all, p)
	}
	for p := range c.assignments {
		if !c.stored[p] {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, Partition.compare)
	return all
}

func (p Partition) compare(q Partition) int {
	return cmp.Or(cmp.Compare(p.Topic, q.Topic), cmp.Compare(p.Number, q.Number), cmp.Compare(p.TopicID, q.TopicID))
}

func (c *core) termOf(p Partition) term {
	a, isAssigned := c.assignments[p]
	t := term{session: c.gate.session, owner: a.Owner, leaderEpoch: a.LeaderEpoch, logEpoch: a.LogEpoch}
	switch {
	case c.gate.session == "" || !isAssigned && !c.stored[p]:
		return term{}
	case !isAssigned:
		t.role = roleDiscard
	case a.Version <= c.gate.held: // It has not changed since a restore, so it may be older than the data.
		return term{}
	case a.Owner == "" && a.Replicas != nil:
		t.role = roleReportEnd
	case a.Owner == "" || a.Owner == c.id && c.topics[p.Topic].ID != p.TopicID:
		return term{}
	case a.Owner == c.id:
		t.role = roleLead
	case a.Replicas != nil:
		t.role = roleFollow
	default:
		t.role, t.moveID = roleCopy, a.MoveID
	}
	return t
}

func (c *core) updateJobs(dirty []Partition) {
	g := gate{held: c.held}
	if c.index >= c.session.Index && !c.terms.RolledBack && !c.stopping {
		g.session = c.session.Session
	}
	if g != c.gate {
		c.gate, dirty = g, append(c.known(), dirty...)
	}
	// Terms end first, so that a partition of a deleted topic never outlives its successor of the same name.
	for _, p := range dirty {
		if j := c.jobs[p]; j != nil && j.term != c.termOf(p) {
			c.endTerm(p, j)
		}
	}
	for _, p := range dirty {
		c.updateJob(p)
	}
}

func (c *core) endTerm(p Partition, j *job) {
	// A failure outlasts the term, until the replica has worked again. The other states are about one epoch.
	if c.faults[p].State != stateFailed {
		c.setFault(fault{Partition: p})
	}
	if j.finished {
		delete(c.jobs, p)
	} else if !j.cancelled {
		j.cancelled = true
		c.cancelled++
		c.emit(cancelJob{p})
	}
}

func (c *core) updateJob(p Partition) {
	a, isAssigned := c.assignments[p]
	t, j, config := c.termOf(p), c.jobs[p], leaderConfig{a, c.topics[p.Topic]}
	if r, isReplica := a.replica(c.id); isReplica && !r.InSync {
		c.outOfSync[p] = true
	} else {
		delete(c.outOfSync, p)
	}
	if !isAssigned {
		c.setFault(fault{Partition: p})
	}
	if j == nil && t.role != roleNone {
		c.jobs[p], c.stored[p] = &job{term: t, kind: kindOfCopy(c.id, config)}, true
		c.emit(startJob{p, t, c.session, config})
	} else if t.role == roleLead && !j.cancelled && !j.finished {
		c.emit(updateLeader{config})
	} else if t.role == roleFollow && !j.cancelled && !j.finished {
		if kind := kindOfCopy(c.id, config); kind != j.kind {
			j.kind = kind
			c.emit(updateFollower{p, kind})
		}
	}
}

func (c *core) setFault(f fault) {
	old := c.faults[f.Partition]
	if f.State == old.State && (f.State == "" || f.LeaderEpoch == old.LeaderEpoch) {
		return
	}
	if old.State == stateFailed {
		c.failures--
	}
	if f.State == stateFailed {
		c.failures++
	}
	if c.faults[f.Partition], c.faultsChanged = f, true; f.State == "" {
		delete(c.faults, f.Partition)
	}
}

// faultList returns all faults, those of leaders first.
func (c *core) faultList() []fault {
	list := slices.AppendSeq(make([]fault, 0, len(c.faults)), maps.Values(c.faults))
	slices.SortFunc(list, func(a, b fault) int {
		p, q := a.Partition, b.Partition
		if leads := c.assignments[p].Owner == c.id; leads != (c.assignments[q].Owner == c.id) {
			if leads {
				return -1
			}
			return 1
		}
		return p.compare(q)
	})
	return list
}

func (c *core) heartbeat(now time.Duration) {
	c.inFlight, c.nextSend = c.inFlight+1, now+milliseconds(c.terms.HeartbeatMs)
	c.emit(sendHeartbeat{c.terms, now < c.leaseUntil})
}

func (c *core) sendRequests(now time.Duration) {
	session := c.session.Session
	if c.stopping && len(c.jobs) == 0 {
		if c.inFlight == 0 { // A heartbeat or registration must not overtake the leave.
			c.emit(leave{})
		}
		return
	}
	if session == "" {
		if c.inFlight == 0 && now >= c.nextSend && !c.stopping {
			c.inFlight++
			c.emit(sendRegister{c.disk, fmt.Sprintf("%016x", c.nextSession), c.disk.Cluster == "" && len(c.stored) == 0})
		}
		return
	}
	if c.nextSend < 0 || c.inFlight == 0 && now >= c.nextSend {
		c.heartbeat(now)
	}
	if c.faultsChanged && !c.sendingFaults && now >= c.nextFaults {
		c.faultsChanged, c.sendingFaults = false, true
		c.emit(sendFaults{session, c.sequence + 1, c.faultList()})
		c.sequence += uint64(1 + len(c.faults)/maxItems) // one for each page
	}
	// A log end is final only once the jobs of held partitions have ended. A heartbeat that was sent before the last
	// inventory says nothing about the need for another.
	isWanted := c.terms.Recovery != nil && c.terms.Recovery.InventoryWanted && c.sent >= c.inventoryAt
	if isWanted && c.gate.session != "" && c.cancelled == 0 && !c.collecting {
		c.collecting = true
		c.emit(sendInventory{session, c.index})
	}
}

// notReady returns what keeps the broker from being ready, apart from its lease.
func (c *core) notReady() error {
	switch {
	case c.gate.session == "":
		return errors.New("the broker is not serving")
	case c.failures > 0:
		return fmt.Errorf("%d replicas have failed", c.failures)
	case len(c.outOfSync) > 0:
		return fmt.Errorf("%d replicas are not in sync", len(c.outOfSync))
	}
	return nil
}
