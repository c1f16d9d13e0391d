package member

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"veena/client"
)

const (
	tickInterval = 50 * time.Millisecond
	stopTimeout  = 30 * time.Second
	stopGrace    = 30 * time.Second // after that, for a call of the broker or a registration that has not ended
	maxEvents    = 4096             // in the queue, and thus the most changes that can share a flush
)

// A Member runs the member protocol for one broker. Its methods are safe for concurrent use.
type Member struct {
	config Config
	broker Broker
	api    *client.Client

	events    chan any
	ended     chan struct{} // Run no longer takes events
	reportDue signal
	watchDue  signal
	logEnds   chan logEnd

	lease   atomic.Int64 // the deadline, on clock()
	status  atomic.Pointer[status]
	leaders sync.Map // slot to *Leader
	addrs   sync.Map // member id to address
	logged  sync.Map // action to its last error, which is not logged again

	contacts contacts
	counters counters
	damage   damagedLogs
	pauses   pauses
	copyRate copyRate

	lostLogs   []Partition // since the clean stop
	onlyCopies onlyCopies

	leadersMu sync.Mutex // only for changes of leaders

	// Only Run's goroutine uses the rest.
	dir       *os.File
	core      *core
	jobs      map[Partition]*runningJob
	stopWatch context.CancelFunc
}

// status is the part of the core's state that other goroutines read.
type status struct {
	session   string
	cluster   string // of the session
	disk      identity
	heartbeat time.Duration
	lease     time.Duration
	mayExpire bool
	notReady  error
}

// New locks the broker's directory. Call it before the broker opens its data, and then call [Member.Run].
func New(config Config, broker Broker) (*Member, error) {
	if config.ID == "" || config.Addr == "" || config.Dir == "" {
		return nil, errors.New("member: ID, Addr and Dir are required")
	} else if config.Keep < 0 || config.StartTimeout < 0 || config.Near < 0 {
		return nil, errors.New("member: Keep, StartTimeout and Near must not be negative")
	}
	config.Keep = cmp.Or(config.Keep, 10*time.Minute)
	config.StartTimeout = cmp.Or(config.StartTimeout, time.Minute)
	config.Log = cmp.Or(config.Log, log.Default())
	m := &Member{config: config, broker: broker, events: make(chan any, maxEvents), ended: make(chan struct{}),
		reportDue: newSignal(), watchDue: newSignal(), logEnds: make(chan logEnd, maxItems),
		jobs: map[Partition]*runningJob{}, stopWatch: func() {}}
	m.status.Store(&status{notReady: errors.New("the broker has not started")})
	var err error
	if m.api, err = client.New(config.Veena); err != nil {
		return nil, err
	}
	if m.dir, err = lockDir(config.Dir); err != nil {
		return nil, fmt.Errorf("member: %w", err)
	}
	return m, nil
}

// Leader returns the leadership of a partition, or [ErrNotLeader]. Compare the topic's id if the request names one.
func (m *Member) Leader(topic string, partition int) (*Leader, error) {
	value, ok := m.leaders.Load(slot{topic, partition})
	if !ok || value.(*Leader).Ended() != nil {
		return nil, ErrNotLeader
	}
	l := value.(*Leader)
	if !l.hasLease() && l.Err() != nil {
		return &Leader{l.leadership, new(atomic.Bool)}, nil // See Leader.Err.
	}
	return l, nil
}

// remember and forget keep the leader of a deleted topic from displacing that of a new topic with the same name.
func (m *Member) remember(term context.Context, l *Leader) {
	m.leadersMu.Lock()
	defer m.leadersMu.Unlock()
	if term.Err() == nil {
		m.leaders.Store(slot{l.partition.Topic, l.partition.Number}, l)
	}
}

func (m *Member) forget(l *Leader) {
	m.leadersMu.Lock()
	defer m.leadersMu.Unlock()
	s := slot{l.partition.Topic, l.partition.Number}
	if current, _ := m.leaders.Load(s); current == l {
		m.leaders.Delete(s)
	}
}

// Ready returns nil while the broker has a lease and all its replicas work and are in sync. A rolling restart should
// wait for that before it stops the next broker.
func (m *Member) Ready() error {
	if err := m.status.Load().notReady; err != nil {
		return err
	} else if clock() >= time.Duration(m.lease.Load()) {
		return errors.New("the broker has no lease")
	}
	return nil
}

// MayExpire reports whether retention and compaction may delete records. They must not while veena is being recovered,
// since the restored settings may be outdated, nor while the broker cannot tell.
func (m *Member) MayExpire() bool {
	return m.status.Load().mayExpire && clock() < time.Duration(m.lease.Load())
}

// Run serves until ctx ends. It then stops every partition, calls [Broker.Flush], hands over the leaderships and
// returns nil. An error means that the broker must exit: veena has refused it, or the handover failed. Call it once.
func (m *Member) Run(ctx context.Context) error {
	defer m.dir.Close()
	defer m.api.Close()
	if err := m.run(ctx); err != nil {
		return fmt.Errorf("member %s: %w", m.config.ID, err)
	}
	return nil
}

func (m *Member) run(ctx context.Context) error {
	stored, err := m.broker.List()
	if err != nil {
		return fmt.Errorf("list the partitions: %w", err)
	}
	disk, err := loadIdentity(m.dir, m.config.ID)
	if err != nil {
		return err
	}
	m.core, m.lostLogs = newCore(m.config.ID, disk, stored), m.findLostLogs(disk.Logs)
	if err := binary.Read(rand.Reader, binary.BigEndian, &m.core.nextSession); err != nil {
		return err
	}

	stopSaving := m.keepOnlyCopies()
	defer stopSaving()

	// Requests and jobs go on after ctx has ended, until the shutdown is complete.
	work, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer close(m.ended)
	defer m.lease.Store(0)
	go m.pauses.run(work)
	go m.sendReports(work)
	go m.sendLogEnds(work)
	go m.sendLoad(work)

	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	var tooLate <-chan time.Time
	for event, stopRequested := any(tick{}), ctx.Done(); ; {
		for _, action := range m.core.step(clock(), event) {
			if _, ok := action.(leave); ok {
				m.publish()
				return m.leave(work)
			} else if err := m.perform(work, action); err != nil {
				return err
			}
		}
		m.publish() // after the actions: a revoked leadership must have ended before the lease is renewed
		select {
		case event = <-m.events:
			switch e := event.(type) {
			case jobEnded:
				delete(m.jobs, e.partition)
			case queuedChange:
				event = e.dequeue()
			}
		case <-ticker.C:
			event = tick{}
		case <-stopRequested:
			event, stopRequested, tooLate = stop{}, nil, time.After(stopTimeout+stopGrace)
		case <-tooLate:
			return errors.New("a call of the broker did not return; stopping without a handover")
		}
	}
}

func (m *Member) publish() {
	c := m.core
	m.lease.Store(int64(c.leaseUntil))
	m.copyRate.accept(c.terms)
	m.status.Store(&status{session: c.session.Session, cluster: c.session.Cluster, disk: c.disk,
		heartbeat: milliseconds(c.terms.HeartbeatMs), lease: milliseconds(c.terms.LeaseMs),
		mayExpire: c.gate.session != "" && c.terms.Recovery == nil && c.held == 0, notReady: c.notReady()})
}

func (m *Member) post(event any) {
	select {
	case m.events <- event:
	case <-m.ended:
	}
}

func (m *Member) perform(ctx context.Context, action any) error {
	switch a := action.(type) {
	case save:
		// This blocks heartbeats. A broker whose disk hangs should lose its partitions.
		return m.watchDisk(ctx, func() error { return saveIdentity(m.dir, a.disk) })
	case abort:
		return a.err
	case sendRegister:
		go m.register(ctx, a)
	case sendHeartbeat:
		go m.heartbeat(ctx, m.core.session.Session, m.core.disk, a)
	case startWatch:
		m.stopWatch()
		ctx, m.stopWatch = context.WithCancel(ctx)
		m.counters.registrations.Add(1)
		m.info("registered with cluster "+a.session.Cluster, "registered", "cluster", a.session.Cluster)
		go m.watch(ctx, a.session)
	case rewatch:
		m.watchDue.notify()
	case startJob:
		m.jobs[a.partition] = m.startJob(ctx, a)
	case updateLeader:
		m.jobs[a.config.assignment.Partition].configure(a.config)
	case updateFollower:
		m.jobs[a.partition].pacer.setKind(a.kind)
	case cancelJob:
		m.jobs[a.partition].cancel()
	case sendFaults:
		go m.sendFaults(ctx, a)
	case sendInventory:
		go func() {
			m.post(inventorySent{a.session, m.note("report the inventory", m.sendInventory(ctx, a))})
		}()
	}
	return nil
}

// note logs an error unless the last attempt of the action had the same one, and returns it.
func (m *Member) note(action string, err error) error {
	if err == nil {
		m.logged.Delete(action)
		return nil
	}
	kind := err.Error()
	if errors.As(err, new(*url.Error)) || errors.Is(err, ErrUnreachable) {
		kind = "unreachable" // The text differs with each server and connection.
	}
	if errors.Is(err, context.Canceled) {
		return err
	}
	m.counters.errors.Add(1)
	if last, _ := m.logged.Load(action); last != kind {
		m.logged.Store(action, kind)
		m.warn(fmt.Sprintf("cannot %s: %v", action, err), "action failed", "action", action, "error", err)
	}
	return err
}

// sleep returns false if ctx ends first. A signal cuts it short.
func sleep(ctx context.Context, d time.Duration, early signal) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-early:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
