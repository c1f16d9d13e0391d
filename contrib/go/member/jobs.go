package member

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"
	"unicode"

	"veena/client"
)

const (
	// A crashed leader's successor is usually ready within milliseconds, so the first retries come quickly.
	firstRetry  = 10 * time.Millisecond
	slowStart   = time.Second
	freezeLimit = 10 * time.Second
	leaderCheck = 500 * time.Millisecond
	spaceCheck  = 2 * time.Second
)

// runningJob is the goroutine that calls the broker for one partition in one term.
type runningJob struct {
	startJob
	m      *Member
	cancel context.CancelFunc
	pacer  *pacer // nil unless the broker paces its copies

	mu       sync.Mutex // guards config, leader and reported
	leader   *Leader
	reported *string // the state of its last fault report
}

func (m *Member) startJob(ctx context.Context, a startJob) *runningJob {
	j := &runningJob{startJob: a, m: m, pacer: m.newPacer(a)}
	ctx, j.cancel = context.WithCancel(ctx)
	go func() {
		defer j.cancel()
		deleted := false
		switch j.term.role {
		case roleLead:
			j.lead(ctx)
		case roleFollow:
			j.repeat(ctx, "follow", j.repairFirst(j.fetch))
		case roleCopy:
			j.repeat(ctx, "move", j.repairFirst(j.copy))
		case roleReportEnd:
			j.repeat(ctx, "report the log end of", j.reportEnd)
		case roleDiscard:
			deleted = j.discard(ctx)
		}
		m.post(jobEnded{j.partition, deleted})
	}()
	return j
}

// setFault tells the core only about changes, so a healthy fetch shares nothing with other partitions.
func (j *runningJob) setFault(state string, reason error) {
	if damage := j.m.damage.find(j.partition); damage != nil {
		state, reason = stateFailed, damage
	}
	j.mu.Lock()
	isNew := j.reported == nil || *j.reported != state
	j.reported = &state
	j.mu.Unlock()
	if isNew {
		j.m.post(faultSeen{fault{j.partition, j.term.leaderEpoch, state, cleanReason(reason)}})
	}
}

func cleanReason(reason error) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, fmt.Sprintf("%.200s", fmt.Sprint(reason)))
}

// errElsewhere wraps a failure of veena or of another broker, which says nothing about this replica.
type errElsewhere struct{ error }

// repeat calls step until it succeeds, and reports its failures.
func (j *runningJob) repeat(ctx context.Context, verb string, step func(context.Context) (isDone bool, err error)) bool {
	action, delay, hasFailed := verb+" "+j.partition.String(), firstRetry, false
	defer j.m.logged.Delete(action)
	for ctx.Err() == nil {
		isDone, err := step(ctx)
		j.m.damage.record(j.partition, err)
		if ctx.Err() != nil && !errors.Is(err, ErrDataLost) {
			break
		} else if err != nil || hasFailed {
			j.m.note(action, err)
		}
		switch hasFailed = err != nil; {
		case err == nil && isDone:
			return true
		case err == nil:
			j.setFault("", nil)
			delay = firstRetry
			continue
		case errors.Is(err, ErrDataLost):
			j.resign()
			if j.term.role == roleLead && j.term.leaderEpoch != 0 {
				<-ctx.Done() // The empty log must not lead this epoch.
			} else {
				j.setFault("", nil)
			}
		case errors.As(err, new(errElsewhere)):
		case errors.Is(err, ErrNotLeader):
			j.setFault("", nil) // The leader is reachable, and one of the two has yet to see a change.
		case errors.Is(err, ErrUnreachable):
			j.setFault(stateUnreachable, err)
		default:
			j.setFault(stateFailed, err)
		}
		if sleep(ctx, delay, nil); delay < 4*retryDelay {
			delay *= 2
		}
	}
	return false
}

// resign gives up the replica's status after its log was lost. No other role may start before veena knows, so this
// outlasts the term. It ends with the process at the latest, whose restart is then unclean.
func (j *runningJob) resign() {
	ctx, epoch := context.Background(), j.term.leaderEpoch
	if j.m.damage.find(j.partition) != nil {
		defer j.m.post(damageGone{j.partition})
	}
	j.m.damage.forget(j.partition)
	defer j.m.onlyCopies.remove(j.partition)
	for epoch != 0 || j.term.role == roleLead {
		err := j.m.send(ctx, j.m.status.Load().session, j.partition.path("/resign"), nil,
			object{"topic_id": j.partition.TopicID, "leader_epoch": epoch, "data_lost": true}, nil)
		if code := client.Code(err); epoch == 0 && (code == "not_replicated" || code == "recovery_hold") {
			return // veena has nothing to record, or the inventory of the hold shows the loss.
		}
		if j.m.note("resign "+j.partition.String(), err) == nil {
			return
		}
		c, err := j.m.confirm(ctx, j.partition, url.Values{"cluster": {j.m.status.Load().cluster}})
		if err == nil && c.Assignment.names(j.m.config.ID) {
			epoch = c.Assignment.LeaderEpoch
		} else if err == nil {
			return
		}
		select {
		case <-j.m.ended:
			return
		case <-time.After(retryDelay):
		}
	}
}

func (j *runningJob) source() Source {
	addr, _ := j.m.addrs.Load(j.term.owner)
	s := Source{Partition: j.partition, ID: j.term.owner, Epoch: j.term.logEpoch,
		Registration: j.session.Registration, MoveID: j.term.moveID}
	s.Addr, _ = addr.(string)
	return s
}

func (j *runningJob) fetch(ctx context.Context) (bool, error) {
	ctx = withPacer(ctx, j.pacer)
	return false, j.m.broker.Fetch(ctx, j.source())
}

// copy is one attempt of a move. The source stays frozen until veena confirms that the move is gone, so a completion
// that arrives late is safe.
func (j *runningJob) copy(ctx context.Context) (bool, error) {
	post := func(step string, body object) error {
		body["topic_id"], body["move_id"] = j.partition.TopicID, j.term.moveID
		return j.m.send(ctx, j.term.session, j.partition.path("/move/"+step), nil, body, nil)
	}
	ctx = withProgress(ctx, func(bytes int64) {
		_ = post("progress", object{"phase": "copying", "copied_bytes": bytes, "total_bytes": bytes}) // The next may arrive.
	})
	ctx = withPacer(ctx, j.pacer)
	for _, phase := range []string{"copying", "frozen"} {
		if phase == "frozen" {
			j.pacer.setKind(copyKind{}) // The source may stay frozen after a failure, so later attempts are not limited either.
		}
		bytes, err := j.m.broker.Copy(ctx, j.source(), phase == "frozen")
		if errors.Is(err, ErrUnreachable) {
			return false, errElsewhere{err}
		} else if err != nil {
			return false, err
		}
		// Progress is optional, and must not prolong the freeze.
		go post("progress", object{"phase": phase, "copied_bytes": bytes, "total_bytes": bytes})
	}
	if err := post("complete", object{"expected_owner": j.term.owner, "target": j.m.config.ID}); err != nil {
		return false, errElsewhere{err}
	}
	return true, nil
}

func (j *runningJob) reportEnd(ctx context.Context) (bool, error) {
	position, err := j.m.broker.Position(j.partition)
	if err == nil {
		err = j.checkMovedAway()
	}
	if err != nil {
		return false, err
	}
	e := logEnd{j.term.session, newInventoryItem(j.partition, position), make(chan error, 1)}
	e.item.LeaderEpoch = j.term.leaderEpoch
	select {
	case j.m.logEnds <- e:
	case <-ctx.Done():
	}
	select {
	case err = <-e.result:
	case <-ctx.Done():
	}
	if err != nil {
		return false, errElsewhere{err}
	}
	return true, nil
}

// keepData waits for Config.Keep, and returns false if ctx ends first. Deleting a topic is the operator's way out of a
// full disk, so that ends the wait.
func (j *runningJob) keepData(ctx context.Context) bool {
	waiting, cancel := context.WithTimeout(ctx, j.m.config.Keep)
	defer cancel()
	for sleep(waiting, spaceCheck, nil) {
		if !isFull(j.m.config.Dir) {
			continue
		}
		if found, err := j.confirm(waiting); err == nil && found.Exists != nil && !*found.Exists {
			break
		}
	}
	return ctx.Err() == nil
}

// discard deletes the partition once veena confirms that it is not needed. An assignment cancels it.
func (j *runningJob) discard(ctx context.Context) bool {
	for j.keepData(ctx) {
		// Only the cluster that the data belongs to may allow this, which need not be that of the session.
		c, err := j.m.confirm(ctx, j.partition, j.m.status.Load().disk.query())
		if j.m.note("confirm a deletion", err) != nil || *c.Holds || ctx.Err() != nil {
			continue
		}
		if j.m.note("delete "+j.partition.String(), j.m.broker.Delete(j.partition)) == nil {
			j.m.damage.forget(j.partition)
			j.m.onlyCopies.remove(j.partition)
			j.m.counters.deletions.Add(1)
			j.m.info("deleted "+j.partition.String(), "deleted", "partition", j.partition.String())
			return true
		}
	}
	return false
}

// configure passes on a change of the assignment or topic within the term.
func (j *runningJob) configure(config leaderConfig) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.config = config; j.leader != nil {
		j.configureLeader()
	}
}

// configureLeader needs j.mu.
func (j *runningJob) configureLeader() {
	l := j.leader
	l.update(func(now time.Duration) {
		l.topic, l.replicas.minInSync = j.config.topic, j.config.topic.MinInSync
		l.replicas.assign(now, j.config.assignment)
	})
	l.attention.notify()
	j.m.reportDue.notify()
}

// checkEpoch keeps the epochs of a log in order, on which every comparison of logs relies.
func (j *runningJob) checkEpoch() error {
	position, err := j.m.broker.Position(j.partition)
	if err == nil && position.LastEpoch() > j.term.logEpoch {
		return fmt.Errorf("the log has records of epoch %d, but the assignment has epoch %d; "+
			"see rule 19 of the protocol", position.LastEpoch(), j.term.logEpoch)
	}
	return err
}

func (j *runningJob) confirm(ctx context.Context) (confirmation, error) {
	return j.m.confirm(ctx, j.partition, url.Values{"cluster": {j.session.Cluster}})
}

func (j *runningJob) startLeader(ctx context.Context) (bool, error) {
	slow := time.AfterFunc(slowStart, func() { j.setFault(stateStarting, errors.New("opening the log")) })
	defer slow.Stop()
	hung := time.AfterFunc(j.m.config.StartTimeout, func() { j.setFault(stateFailed, errors.New("the log does not open")) })
	defer hung.Stop()
	end, err := j.m.broker.Lead(ctx, j.partition)
	if err := j.checkMovedAway(); err != nil {
		return false, err
	}
	var readOnly error
	if err == nil {
		err = j.checkEpoch()
	} else if j.m.damage.record(j.partition, err) && end > 0 && j.term.leaderEpoch == 0 {
		// Followers would truncate to the readable part, so only a single owner may serve it.
		readOnly, err = err, nil
	}
	if err != nil {
		return false, err
	}
	if end == 0 && j.term.leaderEpoch == 0 && j.m.onlyCopies.has(j.partition) {
		return false, fmt.Errorf("%w: it had records, and is now empty", ErrDataLost)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.leader = j.m.newLeader(ctx, j.config.assignment, end)
	j.leader.confirm, j.leader.session, j.leader.readOnly = j.confirm, j.term.session, readOnly
	j.m.remember(ctx, j.leader)
	j.configureLeader()
	return true, nil
}

func (j *runningJob) lead(ctx context.Context) {
	for j.leadOnce(ctx) {
		j.resign()
		if j.term.leaderEpoch != 0 {
			return
		} else if !sleep(ctx, retryDelay, nil) { // There is no other replica, so the owner goes on with what is left.
			return
		}
	}
}

// leadOnce runs one leadership, and returns true if a write found that the log was lost.
func (j *runningJob) leadOnce(ctx context.Context) bool {
	ctx, end := context.WithCancel(ctx)
	defer end()
	j.mu.Lock()
	j.leader = nil
	j.mu.Unlock()
	var callback sync.WaitGroup
	if j.repeat(ctx, "lead", j.startLeader) {
		j.m.info(fmt.Sprintf("leading %s in epoch %d", j.partition, j.term.logEpoch),
			"leading", "partition", j.partition.String(), "epoch", j.term.logEpoch)
		if run := j.m.config.WhileLeading; run != nil {
			callback.Add(1)
			go func(l *Leader) {
				defer callback.Done()
				run(ctx, l)
			}(j.leader)
		}
		for j.superviseLeader(ctx) && sleep(ctx, leaderCheck, j.leader.attention) {
		}
	}
	l := j.leader
	if end(); l == nil {
		return false
	}
	l.writing <- struct{}{} // Wait for the last write, and admit no other.
	callback.Wait()
	j.m.forget(l)
	return l.lostData
}

// superviseLeader reports failed writes and ends a freeze. It returns false if the leader must resign.
func (j *runningJob) superviseLeader(ctx context.Context) bool {
	l, lease := j.leader, j.m.status.Load().lease
	isMovedAway := j.m.note("keep leading "+j.partition.String(), j.checkMovedAway()) != nil
	l.mu.Lock()
	l.lostData = l.lostData || isMovedAway
	now, failure, frozenFor := clock(), l.failure, l.frozenFor
	if l.writingSince != 0 && now-l.writingSince > lease {
		failure = errors.New("a write has not returned for a whole lease")
	} else if now-l.failedAt > lease {
		failure = nil // Clients may avoid a failed leader, so only time can give it another chance.
	}
	mustThaw := frozenFor != 0 && (frozenFor != l.replicas.assignment.MoveID || now-l.frozenAt > freezeLimit)
	mustResign := l.lostData
	if l.stamp.Unreplicated && l.replicas.end > 0 {
		j.m.onlyCopies.add(j.partition)
	}
	l.mu.Unlock()
	j.m.note("read "+j.partition.String(), j.m.damage.find(j.partition))
	if j.m.note("write to "+j.partition.String(), failure) != nil {
		j.setFault(stateFailed, failure)
	} else {
		j.setFault("", nil)
	}
	if mustThaw {
		j.m.note("thaw "+j.partition.String(), j.thaw(ctx, frozenFor))
	}
	return !mustResign
}

// thaw resumes writes once the move is gone. Its completion may still be in flight, so it aborts the move first.
func (j *runningJob) thaw(ctx context.Context, moveID uint64) error {
	p, l := j.partition, j.leader
	c, err := j.confirm(ctx)
	if err != nil || c.As != "owner" || c.Assignment.LogEpoch != l.stamp.Epoch {
		return err
	} else if c.Assignment.MoveID == moveID {
		path := fmt.Sprintf("/v1/cluster/moves/%s/%d/abort", p.Topic, p.Number)
		err := j.m.send(ctx, j.term.session, path, url.Values{"target": {c.Assignment.Target}}, object{}, nil)
		if client.Code(err) == "no_move" {
			return nil
		}
		return err
	}
	l.update(func(time.Duration) {
		if l.frozenFor == moveID {
			l.frozenFor = 0
		}
	})
	return nil
}
