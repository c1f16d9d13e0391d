package member

import (
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"veena/client"
)

func TestIdentityOnDisk(t *testing.T) {
	dir, err := lockDir(t.TempDir() + "/new")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if _, err := lockDir(dir.Name()); err == nil {
		t.Fatal("the directory was locked twice")
	}
	first, _ := loadIdentity(dir, "b1")
	first.CleanStop = "s"
	if err := saveIdentity(dir, first); err != nil {
		t.Fatal(err)
	}
	if _, err := loadIdentity(dir, "b2"); err == nil || !strings.Contains(err.Error(), "belongs to the member b1") {
		t.Fatal(err)
	}
	for range 2 { // A start that does not register keeps the marker.
		if disk, err := loadIdentity(dir, "b1"); err != nil || disk.StoreID != first.StoreID || disk.CleanStop != "s" {
			t.Fatal(disk, err)
		}
	}
}

func TestHungDiskIsReportedAndThenWithdrawn(t *testing.T) {
	reports := make(chan []byte, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		reports <- body
	}))
	defer server.Close()
	m, err := New(Config{ID: "b1", Addr: "h:1", Dir: t.TempDir(), Log: log.New(io.Discard, "", 0),
		Veena: client.Config{URLs: []string{server.URL}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	m.core = newCore("b1", identity{}, nil)
	m.core.session.Session, m.core.terms.LeaseMs = "s", 1
	var report []byte
	err = m.watchDisk(context.Background(), func() error { report = <-reports; return nil })
	if err != nil || !strings.Contains(string(report), `"broker":"a write to its disk`) {
		t.Fatal(err, string(report))
	}
	if m.core.sequence != 1 || !m.core.faultsChanged {
		t.Fatal("no later report would withdraw it")
	}
}

type loadTimes struct {
	Broker
	at chan time.Time
}

func (b loadTimes) Load() (map[string]float64, map[Partition]map[string]float64, error) {
	b.at <- time.Now()
	return nil, nil, nil
}

func TestLoadReportsFollowMinInterval(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Veena-Node", "n1")
		io.WriteString(w, `{"min_interval_s":1}`)
	}))
	defer server.Close()
	broker := loadTimes{at: make(chan time.Time, 100)}
	m, err := New(Config{ID: "b1", Addr: "h:1", Dir: t.TempDir(), Log: log.New(io.Discard, "", 0),
		Veena: client.Config{URLs: []string{server.URL}}}, broker)
	if err != nil {
		t.Fatal(err)
	}
	defer func(before time.Duration) { loadInterval = before }(loadInterval)
	loadInterval = 10 * time.Millisecond
	m.status.Store(&status{session: "s"})
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		if first, second := <-broker.at, <-broker.at; second.Sub(first) < time.Second {
			t.Error(second.Sub(first))
		}
	}()
	m.sendLoad(ctx)
}

func singleLeader() *Leader {
	l := &Leader{leadership: &leadership{contacts: &contacts{}, counters: &counters{}, pauses: &pauses{}, lease: new(atomic.Int64),
		attention: newSignal(), writing: make(chan struct{}, 1),
		changed: make(chan struct{}), replicas: newReplicas("b1", 0, assignment{Version: 1, MoveID: 7}, 0)}}
	l.lease.Store(int64(clock() + time.Hour))
	return l
}

func TestLeaseIsCheckedBeforeAndAfterAWrite(t *testing.T) {
	l, calls := singleLeader(), 0
	for _, want := range []error{ErrOutcomeUnknown, ErrUnavailable} {
		_, err := l.Write(context.Background(), func() (int64, error) {
			calls++
			l.lease.Store(0) // as if the flush had taken long
			return 1, nil
		})
		if !errors.Is(err, want) || calls != 1 {
			t.Fatal(err, calls)
		}
	}
	l.topic.WriteWithoutLease = true
	if end, err := l.Write(context.Background(), func() (int64, error) { return 2, nil }); end != 2 || err != nil {
		t.Fatal(end, err)
	}
}

func TestFreezeIncludesTheWriteInProgress(t *testing.T) {
	l, ctx, frozenAt := singleLeader(), context.Background(), make(chan int64)
	if _, err := l.Freeze(ctx, 6); !errors.Is(err, ErrNotLeader) {
		t.Fatal("an unknown move froze the partition:", err)
	}
	_, err := l.Write(ctx, func() (int64, error) {
		go func() {
			end, _ := l.Freeze(ctx, 7)
			frozenAt <- end
		}()
		time.Sleep(10 * time.Millisecond)
		return 1, nil
	})
	if end := <-frozenAt; err != nil || end != 1 {
		t.Fatal(end, err)
	}
	if _, err := l.Write(ctx, nil); !errors.Is(err, ErrUnavailable) {
		t.Fatal(err)
	}
}

// newLeader has just taken over a log of five records, and has one in-sync follower.
func newLeader() *Leader {
	l, c := singleLeader(), &controller{version: 1, inSync: map[string]bool{"b1": true, "b2": true}}
	l.start, l.replicas = 5, newReplicas("b1", clock(), c.assignment(), 5)
	l.replicas.answered(reportResult{LeaderEpoch: 1, Version: 2, InSync: []string{"b1", "b2"}})
	return l
}

func briefly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

func TestFirstWriteWaitsForEveryInSyncFollower(t *testing.T) {
	l, calls := newLeader(), 0
	write := func() (int64, error) {
		calls++
		return 6, nil
	}
	if _, err := l.Write(briefly(t), write); !errors.Is(err, ErrUnavailable) || calls != 0 {
		t.Fatal(err, calls)
	}
	l.Fetched("b2", 3, 1)
	if _, err := l.Write(briefly(t), write); !errors.Is(err, ErrOutcomeUnknown) || calls != 1 {
		t.Fatal(err, calls)
	}
}

func TestReadWaitsForThePredecessorsRecords(t *testing.T) {
	l, seen := newLeader(), int64(-1)
	read := func(highWatermark int64) error {
		seen = highWatermark
		return nil
	}
	l.Fetched("b2", 4, 1)
	if err := l.Read(briefly(t), read); !errors.Is(err, ErrUnavailable) || seen != -1 {
		t.Fatal(err, seen)
	}
	l.Fetched("b2", 5, 1)
	if err := l.Read(context.Background(), read); err != nil || seen != 5 {
		t.Fatal(err, seen)
	}
	for _, c := range []struct {
		as    string
		epoch uint64
		want  error
	}{{"owner", 0, nil}, {"owner", 1, ErrNotLeader}, {"replica", 0, ErrNotLeader}} {
		l.confirm = func(context.Context) (confirmation, error) {
			return confirmation{As: c.as, Assignment: assignment{LogEpoch: c.epoch}}, nil
		}
		if err := l.ReadLinearizable(context.Background(), read); !errors.Is(err, c.want) {
			t.Fatal(c, err)
		}
	}
}

func TestLapsedLeaseFailsClientsButNotFollowers(t *testing.T) {
	m, l := &Member{}, singleLeader()
	m.remember(context.Background(), l)
	err := l.Read(context.Background(), func(int64) error {
		l.lease.Store(0)
		return nil
	})
	if !errors.Is(err, ErrUnavailable) || l.Ended() != nil {
		t.Fatal(err, l.Ended())
	}
	forClient, _ := m.Leader("", 0)
	forFollower, _ := m.Leader("", 0)
	forFollower.Fetched("b2", 0, 1)
	l.Fetched("b2", 0, 1)
	if !errors.Is(forClient.Err(), ErrUnavailable) || !errors.Is(l.Err(), ErrUnavailable) || forFollower.Err() != nil {
		t.Fatal(forClient.Err(), l.Err(), forFollower.Err())
	}
	l.topic.WriteWithoutLease = true
	if same, _ := m.Leader("", 0); same != l || l.Read(context.Background(), func(int64) error { return nil }) != nil {
		t.Fatal("write_without_lease needs a lease")
	}
}
