package member

import (
	"fmt"
	"math/rand"
	"strings"
	"testing"
	"time"

	"veena/client"
)

var testPartition = Partition{"t", "0a", 0}

type coreTest struct {
	*core
	t   *testing.T
	now time.Duration
}

// expect steps the core, and compares the types of its actions.
func (c *coreTest) expect(event any, want string) []any {
	c.t.Helper()
	var names []string
	actions := c.step(c.now, event)
	for _, action := range actions {
		names = append(names, strings.TrimPrefix(fmt.Sprintf("%T", action), "member."))
	}
	if got := strings.Join(names, " "); got != want {
		c.t.Fatalf("after %T: got the actions %q, want %q", event, got, want)
	}
	return actions
}

// beat sends the next heartbeat, and returns its response as an event.
func (c *coreTest) beat(response terms) responded {
	c.t.Helper()
	c.now += time.Second
	c.expect(tick{}, "sendHeartbeat")
	response.HeartbeatMs, response.LeaseMs = 1000, 3000
	return responded{session: "s", sent: c.now, terms: response}
}

func assign(index uint64, owner string) changed {
	return changed{session: "s", index: index, topics: []client.Topic{{Name: "t", ID: "0a"}},
		assignments: []assignment{{Partition: testPartition, Owner: owner, Version: index, LeaderEpoch: index,
			LogEpoch: index, Replicas: []replica{{ID: "b1"}, {ID: "b2"}}}}}
}

func leading(t *testing.T) *coreTest {
	c := &coreTest{core: newCore("b1", identity{}, nil), t: t}
	c.expect(tick{}, "sendRegister")
	c.expect(responded{terms: terms{Session: "s", Cluster: "c", Index: 10, HeartbeatMs: 1000, LeaseMs: 3000}},
		"save startWatch")
	early := assign(9, "b1")
	early.isComplete = true
	if c.expect(early, ""); c.leaseUntil != 0 {
		t.Fatal("there is a lease before the watch has reached the registration")
	}
	c.expect(changed{session: "s", index: 10}, "startJob")
	return c
}

func TestLeaseWaitsForRevocations(t *testing.T) {
	c := leading(t)
	response := c.beat(terms{RevokedIndex: 20})
	c.now += watchGrace
	if c.expect(response, "rewatch"); c.leaseUntil != 3*time.Second {
		t.Fatal("the lease was renewed too early:", c.leaseUntil)
	}
	if c.expect(assign(20, "b2"), "save cancelJob"); c.leaseUntil != 4*time.Second {
		t.Fatal("the lease does not count from when the heartbeat was sent:", c.leaseUntil)
	}
	if job := c.expect(jobEnded{partition: testPartition}, "startJob")[0].(startJob); job.term.role != roleFollow {
		t.Fatal(job)
	}
}

func TestHeartbeatsGoOutBetweenSlowFlushes(t *testing.T) {
	c := leading(t)
	c.now += 2 * time.Second
	c.expect(assign(20, "b2"), "sendHeartbeat save cancelJob")
	c.now += 2 * time.Second // The response is queued after the next change.
	c.expect(assign(21, "b2"), "sendHeartbeat save")
}

func TestQueuedChangesShareOneFlush(t *testing.T) {
	c, m := leading(t), &Member{events: make(chan any, maxEvents)}
	watch := &cursor{m: m, session: "s"}
	for index := uint64(11); index <= 500; index++ {
		watch.change = assign(9, "b1")
		watch.change.topics = nil
		if err := watch.handle(client.Event{Index: index}); err != nil {
			t.Fatal(err)
		}
	}
	next := func() changed { return (<-m.events).(queuedChange).dequeue() }
	if disk := c.expect(next(), "save updateLeader updateLeader")[0].(save).disk; disk.SeenIndex != 500 || c.index != 11 {
		t.Fatal(disk, c.index)
	}
	for len(m.events) > 0 {
		c.expect(next(), "updateLeader updateLeader")
	}
}

func TestHoldEndsJobsBeforeTheInventory(t *testing.T) {
	c := leading(t)
	c.expect(c.beat(terms{Recovery: &hold{Index: 1 << 50, InventoryWanted: true}}), "cancelJob")
	c.expect(jobEnded{partition: testPartition}, "sendInventory")
	c.now++
	c.expect(inventorySent{session: "s"}, "save sendHeartbeat")
	// The hold has ended, but the view may still show an assignment that veena has taken away.
	c.expect(responded{session: "s", sent: c.now, terms: terms{Index: 30, HeartbeatMs: 1000}}, "save")
	c.expect(changed{session: "s", index: 30}, "startJob")
}

func TestOnlyAnAcceptedInventoryChangesTheCluster(t *testing.T) {
	c := leading(t)
	c.disk.Cluster = "old"
	c.expect(c.beat(terms{Recovery: &hold{InventoryWanted: true}}), "sendInventory")
	c.expect(inventorySent{session: "s", err: fmt.Errorf("no response")}, "sendInventory")
	c.expect(c.beat(terms{}), "")
	c.expect(c.beat(terms{Recovery: &hold{}}), "save")
	if c.expect(c.beat(terms{}), "save"); c.disk.Cluster != "c" {
		t.Fatal(c.disk)
	}
}

func TestRollbackStopsEverything(t *testing.T) {
	c := leading(t)
	if c.expect(c.beat(terms{RolledBack: true}), "cancelJob"); c.leaseUntil != 0 || c.notReady() == nil {
		t.Fatal("the broker still serves")
	}
}

func TestLeaveWaitsForJobsAndHeartbeats(t *testing.T) {
	c := leading(t)
	response := c.beat(terms{})
	c.expect(stop{}, "cancelJob")
	c.expect(jobEnded{partition: testPartition}, "")
	c.expect(response, "leave")
}

func TestEveryFaultIsSent(t *testing.T) {
	c := leading(t)
	for i := range maxItems {
		p := testPartition
		p.Topic = strings.Repeat("x", i+2)
		c.setFault(fault{Partition: p, State: stateFailed})
	}
	sent := c.expect(faultSeen{fault{Partition: testPartition, State: stateFailed}}, "sendFaults")[0].(sendFaults)
	if len(sent.faults) != maxItems+1 || c.sequence != sent.sequence+1 {
		t.Fatal(len(sent.faults), sent.sequence, c.sequence)
	}
}

func TestFaultsAreSentOnChangeUntilAccepted(t *testing.T) {
	c := leading(t)
	failed := faultSeen{fault{Partition: testPartition, State: stateFailed}}
	c.expect(failed, "sendFaults")
	c.expect(faultsSent{errStorePending}, "")
	c.now += retryDelay
	if sent := c.expect(failed, "sendFaults")[0].(sendFaults); sent.sequence != 2 || len(sent.faults) != 1 {
		t.Fatal(sent)
	}
	c.expect(faultsSent{}, "")
	c.expect(failed, "")
	if sent := c.expect(faultSeen{fault{Partition: testPartition}}, "sendFaults")[0].(sendFaults); len(sent.faults) != 0 {
		t.Fatal(sent)
	}
}

// Whatever happens, a partition's jobs never overlap, none acts on an index that the disk lacks, and none that is still
// running contradicts the view.
func TestJobsUnderRandomEvents(t *testing.T) {
	for seed := range int64(200) {
		c, dice, index := leading(t), rand.New(rand.NewSource(seed)), uint64(10)
		running, isCancelled, saved := &term{role: roleLead, owner: "b1"}, false, uint64(10)
		for range 50 {
			index++
			var event any = assign(index, []string{"b1", "b2", ""}[dice.Intn(3)])
			if kind := dice.Intn(4); kind == 0 {
				event = changed{session: "s", index: index, assignments: []assignment{{Partition: testPartition}}}
			} else if kind > 1 && running != nil && isCancelled {
				event, running = jobEnded{partition: testPartition}, nil
			}
			for _, action := range c.step(c.now, event) {
				switch a := action.(type) {
				case save:
					saved = a.disk.SeenIndex
				case cancelJob:
					isCancelled = true
				case startJob:
					if running != nil || a.config.assignment.Version > saved {
						t.Fatalf("seed %d: %+v starts beside %+v, with index %d saved", seed, a, running, saved)
					}
					running, isCancelled = &a.term, false
				}
			}
			a, isAssigned := c.assignments[testPartition]
			if running == nil || !isCancelled && (running.owner != a.Owner || isAssigned == (running.role == roleDiscard)) {
				t.Fatalf("seed %d: the job %+v does not fit %+v", seed, running, a)
			}
		}
	}
}

func FuzzParsePartition(f *testing.F) {
	for _, name := range []string{"a-b-0f-12", "t--0", "t-0a--1", "t-xy-1", "t-0a-01", "-0a-1", ""} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if p, err := ParsePartition(name); err == nil && (p.String() != name || p.Number < 0) {
			t.Fatalf("%q became %+v", name, p)
		}
	})
}
