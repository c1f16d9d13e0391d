package member

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"veena/client"
)

const (
	requestTimeout = 3 * time.Second
	reportInterval = 100 * time.Millisecond
)

var loadInterval = 5 * time.Second

type object = map[string]any

func (d identity) query() url.Values {
	if d.Cluster == "" {
		return url.Values{}
	}
	return url.Values{"cluster": {d.Cluster}, "seen_index": {strconv.FormatUint(d.SeenIndex, 10)}}
}

func (m *Member) request(session, path string, query url.Values, body any) client.Request {
	return client.Request{Method: http.MethodPost, Path: path, Query: query, Body: body,
		Header: http.Header{"X-Veena-Session": {m.config.ID + ":" + session}}}
}

func (m *Member) path(suffix string) string { return "/v1/cluster/members/" + m.config.ID + suffix }

func call(ctx context.Context, c *client.Client, timeout time.Duration, r client.Request, result any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.Do(ctx, r, result)
}

func (m *Member) send(ctx context.Context, session, path string, query url.Values, body, result any) error {
	return call(ctx, m.api, requestTimeout, m.request(session, path, query, body), result)
}

func (m *Member) heartbeat(ctx context.Context, session string, disk identity, a sendHeartbeat) {
	body, timeout := object{}, milliseconds(a.terms.LeaseMs)/3
	if !a.leaseValid {
		body["lease_valid"] = false
	}
	if timeout < 500*time.Millisecond {
		timeout = 500 * time.Millisecond
	}
	e := responded{session: session, sent: clock()}
	r := m.request(session, m.path("/heartbeat"), disk.query(), body)
	r.KeepsLease = true
	e.err = call(ctx, m.api, timeout, r, &e.terms)
	if m.note("send a heartbeat", e.err) == nil {
		m.counters.heartbeats.Add(1)
	} else {
		m.counters.failedHeartbeats.Add(1)
	}
	m.post(e)
}

// leave ends a controlled shutdown. Every job has ended.
func (m *Member) leave(ctx context.Context) error {
	disk, session := m.core.disk, m.core.session.Session
	marks := m.markLogs() // Flush is the broker's last call, and may close its storage.
	if err := m.broker.Flush(); err != nil {
		return fmt.Errorf("flush the logs: %w", err)
	}
	if session == "" {
		return nil // A start that has not registered keeps the marker that it found.
	}
	disk.CleanStop, disk.Logs = session, marks
	if err := saveIdentity(m.dir, disk); isOutOfSpace(err) {
		// The marks of many logs need new blocks. Without them, the next start counts as one after a crash.
		m.note("write the marker of a clean stop", err)
	} else if err != nil {
		return err
	}
	// After dead_after_ms, veena has replaced this broker anyway.
	ctx, cancel := context.WithTimeout(ctx, milliseconds(m.core.terms.DeadAfterMs))
	defer cancel()
	for {
		err := call(ctx, m.api, requestTimeout, m.request(session, m.path("/leave"), nil, object{"mode": "restart"}), nil)
		if code := client.Code(err); err == nil || code == "member_not_found" || code == "member_removed" {
			return nil
		} else if code == "session_replaced" || !sleep(ctx, retryDelay, nil) {
			return fmt.Errorf("hand over the leaderships: %w", err)
		}
	}
}

func (m *Member) sendFaults(ctx context.Context, a sendFaults) {
	var err error
	for n, more := 0, true; more && err == nil; n++ {
		more = len(a.faults) > (n+1)*maxItems
		body := object{"sequence": a.sequence + uint64(n), "replicas": page(a.faults, n*maxItems), "page": n, "more": more}
		err = m.send(ctx, a.session, m.path("/faults"), nil, body, nil)
	}
	m.post(faultsSent{m.note("report faults", err)})
}

// watchDisk runs a write that blocks the heartbeats. If it outlasts the lease, veena is told why they have stopped.
func (m *Member) watchDisk(ctx context.Context, write func() error) error {
	session, lease := m.core.session.Session, milliseconds(m.core.terms.LeaseMs)
	if session == "" || lease == 0 {
		return write()
	}
	problem := fmt.Errorf("a write to its disk has not returned for %v", lease)
	// With `more`, the report withdraws no fault of a replica.
	body := object{"sequence": m.core.sequence + 1, "broker": problem.Error(), "more": true}
	timer := time.AfterFunc(lease, func() {
		m.note("save "+identityFile, problem)
		m.note("report faults", m.send(ctx, session, m.path("/faults"), nil, body, nil))
	})
	err := write()
	if !timer.Stop() { // The next report withdraws this one.
		m.core.sequence, m.core.faultsChanged = m.core.sequence+1, true
		m.note("save "+identityFile, err)
	}
	return err
}

// sendReports sends the reports of all leaders, in batches.
func (m *Member) sendReports(ctx context.Context) {
	for sleep(ctx, reportInterval, m.reportDue) {
		var reports []report
		var senders []*Leader
		status, awaited := m.status.Load(), map[string]time.Duration{}
		m.leaders.Range(func(_, value any) bool {
			if l := value.(*Leader); l.Ended() == nil && l.session == status.session {
				l.update(func(now time.Duration) {
					if l.writingSince != 0 {
						l.replicas.writeTime = max(l.replicas.writeTime, now-l.writingSince)
					}
					if !l.lostData {
						l.findKeptOut()
						l.replicas.addAwaited(now, awaited)
						reports = append(reports, l.replicas.reports(now, status.heartbeat, max(status.lease/9, time.Second))...)
					}
				})
				for len(senders) < len(reports) {
					senders = append(senders, l)
				}
			}
			return true
		})
		m.accuse(ctx, status, awaited)
		for from := 0; from < len(reports); from += maxItems {
			var response struct{ Reports []reportResult }
			batch := page(reports, from)
			err := m.send(ctx, status.session, "/v1/replicas/fetch", nil, object{"reports": batch}, &response)
			if m.note("report replicas", err) != nil || len(response.Reports) != len(batch) {
				break
			}
			for i, result := range response.Reports {
				l := senders[from+i]
				l.update(func(time.Duration) {
					l.replicas.answered(result)
					if result.Code == "" {
						l.replicas.accepted(batch[i])
					}
				})
			}
		}
	}
}

func page[T any](list []T, from int) []T {
	return list[from:min(from+maxItems, len(list))]
}

// sendItems sends one page. Only the last page of a full inventory has an index.
func (m *Member) sendItems(ctx context.Context, session string, items []inventoryItem, index *uint64) error {
	body := struct {
		Items    []inventoryItem `json:"partitions,omitempty"`
		Complete bool            `json:"complete,omitempty"`
		Index    *uint64         `json:"index,omitempty"`
	}{items, index != nil, index}
	return m.send(ctx, session, m.path("/inventory"), m.status.Load().disk.query(), body, nil)
}

// An item with all its epochs takes up to 9 KiB, and a request body at most 1 MiB.
const maxInventoryItems = 100

func (m *Member) sendInventory(ctx context.Context, a sendInventory) error {
	stored, err := m.broker.List()
	if err != nil {
		return err
	}
	var items []inventoryItem
	for _, p := range stored {
		position, err := m.broker.Position(p)
		if m.damage.record(p, err) {
			position = unknownPosition(m.config.ID)
		} else if err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
		if items = append(items, newInventoryItem(p, position)); len(items) == maxInventoryItems {
			if err := m.sendItems(ctx, a.session, items, nil); err != nil {
				return err
			}
			items = nil
		}
	}
	return m.sendItems(ctx, a.session, items, &a.index)
}

// logEnd is the report of a partition without a leader. It counts only in the session in which it was read.
type logEnd struct {
	session string
	item    inventoryItem
	result  chan error
}

func (m *Member) sendLogEnds(ctx context.Context) {
	for {
		var batch []logEnd
		select {
		case e := <-m.logEnds:
			batch = append(batch, e)
		case <-ctx.Done():
			return
		}
		for len(batch) < maxInventoryItems && len(m.logEnds) > 0 {
			batch = append(batch, <-m.logEnds)
		}
		var items []inventoryItem
		session := batch[len(batch)-1].session
		for _, e := range batch {
			if e.session == session {
				items = append(items, e.item)
			}
		}
		err := m.sendItems(ctx, session, items, nil)
		for _, e := range batch {
			if e.session == session {
				e.result <- err
			} else {
				e.result <- errors.New("the session has changed")
			}
		}
	}
}

func (m *Member) sendLoad(ctx context.Context) {
	type item struct {
		Partition
		Stats map[string]float64 `json:"stats"`
	}
	reporter, ok := m.broker.(LoadReporter)
	for ok && sleep(ctx, loadInterval, nil) {
		session := m.status.Load().session
		if session == "" {
			continue
		}
		own, partitions, err := reporter.Load()
		items := []item{}
		for p, stats := range partitions {
			if l, err := m.Leader(p.Topic, p.Number); err == nil && l.partition == p {
				items = append(items, item{p, stats})
			}
		}
		var result struct {
			MinIntervalS int `json:"min_interval_s"`
		}
		for from := 0; err == nil && (from == 0 || from < len(items)); from += maxItems {
			body := object{"partitions": page(items, from)}
			if from+maxItems >= len(items) && own != nil {
				body["stats"] = own // A new Raft leader starts to balance once it has these, so they go last.
			}
			err = m.send(ctx, session, m.path("/stats"), nil, body, &result)
		}
		m.note("report the load", err)
		sleep(ctx, time.Duration(result.MinIntervalS)*time.Second-loadInterval, nil)
	}
}

// confirm asks the Raft leader what this broker is to a partition.
func (m *Member) confirm(ctx context.Context, p Partition, query url.Values) (confirmation, error) {
	var c confirmation
	query.Set("id", p.TopicID)
	query.Set("member", m.config.ID)
	path := fmt.Sprintf("/v1/confirm/topics/%s/partitions/%d", p.Topic, p.Number)
	err := call(ctx, m.api, requestTimeout, client.Request{Path: path, Query: query}, &c)
	if err == nil && (!c.Confirmed || c.Holds == nil) {
		err = errors.New("the response is not a confirmation")
	}
	return c, err
}
