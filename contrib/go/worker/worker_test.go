package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"veena/client"
	"veena/internal/boottime"
)

var quiet = log.New(io.Discard, "", 0)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out:", what)
		}
	}
}

// A scripted call runs until the test sends its result.
type scripted struct {
	ctx    context.Context
	shard  Shard
	result chan error
}

func newScript() (*shards, chan scripted) {
	calls := make(chan scripted, 8)
	return newShards(func(ctx context.Context, shard Shard) error {
		c := scripted{ctx, shard, make(chan error)}
		calls <- c
		return <-c.result
	}, quiet, func() {}), calls
}

func list(s *shards, g grant) { s.update([]grant{g}, nil, boottime.Now(), time.Hour) }

func finish(s *shards, c scripted, err error) {
	c.result <- err
	s.calls.Wait()
}

var first = grant{Shard: Shard{Topic: "jobs", Number: 0, Count: 4, Token: 7}}

func TestReleaseWaitsForTheReturn(t *testing.T) {
	s, calls := newScript()
	list(s, first)
	c := <-calls
	list(s, grant{Shard: first.Shard, Release: true})
	if c.ctx.Err() == nil || s.released() != nil {
		t.Fatal("the context must end, and the release must wait")
	}
	finish(s, c, nil)
	list(s, first) // as after an aborted move
	if got := s.released(); len(got) != 1 || got[0] != (release{"jobs", 0, 7, ""}) || s.running() != nil {
		t.Fatal("the release must be repeated, and its token not started again:", got)
	}
}

func TestCallsOfOneShardDoNotOverlap(t *testing.T) {
	for _, next := range []Shard{{Topic: "jobs", Count: 4, Token: 8}, {Topic: "jobs", Count: 8, Token: 7}} {
		s, calls := newScript()
		list(s, first)
		c := <-calls
		if list(s, grant{Shard: next}); c.ctx.Err() == nil || s.running() != nil {
			t.Fatal("the first call must end before the second starts")
		}
		c.result <- nil
		if c = <-calls; c.shard != next {
			t.Fatal("got", c.shard)
		}
		finish(s, c, nil)
	}
}

// watchLease does not run here, as in a process that was frozen.
func TestErrReadsTheClock(t *testing.T) {
	for _, unleased := range []bool{false, true} {
		s, calls := newScript()
		g := grant{Shard: first.Shard, WriteWithoutLease: unleased}
		list(s, g)
		c := <-calls
		s.update([]grant{g}, nil, boottime.Now()-46*time.Minute, time.Hour)
		if (c.ctx.Err() == nil) != unleased {
			t.Fatalf("write_without_lease is %v, and Err is %v", unleased, c.ctx.Err())
		}
		finish(s, c, nil)
	}
}

func TestThirdFailureReleases(t *testing.T) {
	s, calls := newScript()
	for _, delay := range []time.Duration{firstDelay, 2 * firstDelay, 4 * firstDelay} {
		list(s, first)
		if s.released() != nil {
			t.Fatal("released too early")
		}
		finish(s, <-calls, errors.New("no\ndatabase"))
		each := s.slots[key{"jobs", 0}]
		if each.delay != delay {
			t.Fatal("the delay is", each.delay)
		}
		each.retryAt = boottime.Now()
	}
	if got := s.released(); len(got) != 1 || got[0].Error != "no database" {
		t.Fatal("got", got)
	}
}

func TestPanicFailsTheShard(t *testing.T) {
	var logged strings.Builder
	s := newShards(func(context.Context, Shard) error { panic("bad input") }, log.New(&logged, "", 0), func() {})
	list(s, grant{Shard: first.Shard, State: stateRunning})
	s.calls.Wait()
	if got := s.states(); len(got) != 1 || got[0] != (stateReport{"jobs", 0, 7, stateFailed, "panic: bad input"}) {
		t.Fatal("got", got)
	} else if !strings.Contains(logged.String(), "worker_test.go") {
		t.Fatal("the log has no stack:", &logged)
	}
}

func TestRunningIsReportedUntilVeenaKnowsIt(t *testing.T) {
	s, calls := newScript()
	s.reportsRunning = true
	list(s, grant{Shard: first.Shard, State: stateStarting})
	c := <-calls
	if s.states() != nil {
		t.Fatal("the shard does not run yet")
	}
	derived, cancel := context.WithCancel(c.ctx)
	defer cancel()
	if Running(derived); len(s.states()) != 1 || s.states()[0].State != stateRunning {
		t.Fatal("got", s.states())
	}
	if list(s, grant{Shard: first.Shard, State: stateRunning}); s.states() != nil || c.ctx.Err() != nil {
		t.Fatal("the call must continue, with nothing to report")
	}
	finish(s, c, nil)
	if Running(c.ctx); s.states()[0].State != stateFailed {
		t.Fatal("a call that has returned was marked as running")
	}
}

func TestStuckCallbackIsLogged(t *testing.T) {
	var logged strings.Builder
	s, c := newShards(nil, log.New(&logged, "", 0), nil), &call{grant: first}
	for _, now := range []time.Duration{0, slowStop - 1, slowStop, slowStop + 1} {
		s.warnIfStuck(c, now)
	}
	if strings.Count(logged.String(), "jobs/0: the callback has not returned") != 1 {
		t.Fatal("got", &logged)
	}
}

func TestLoadIsReportedNoMoreOftenThanTheServerAsks(t *testing.T) {
	for body, want := range map[string]time.Duration{
		`{}`: reportInterval, `{"min_interval_s":0}`: reportInterval, `{"min_interval_s":45}`: 45 * time.Second,
	} {
		var response loadResponse
		check(t, json.Unmarshal([]byte(body), &response))
		if got := response.interval(); got != want {
			t.Errorf("%s: got %v, want %v", body, got, want)
		}
	}
}

func TestFailedStopIsLogged(t *testing.T) {
	lost := errors.New("the last upload failed")
	for _, each := range []struct {
		err      error
		isLogged bool
	}{
		{nil, false},
		{context.Canceled, false},
		{fmt.Errorf("query: %w", context.Canceled), false},
		{errors.Join(context.Canceled, context.Canceled), false},
		{lost, true},
		{fmt.Errorf("close: %w", errors.Join(context.Canceled, lost)), true},
	} {
		var logged strings.Builder
		s, calls := newScript()
		s.log = log.New(&logged, "", 0)
		list(s, first)
		c := <-calls
		s.update(nil, nil, boottime.Now(), time.Hour)
		finish(s, c, each.err)
		if strings.Contains(logged.String(), "jobs/0 stopped with") != each.isLogged {
			t.Errorf("%v: got %q", each.err, &logged)
		}
	}
}

// The conformance tester checks the protocol. This runs the package under the race detector, with load reports.
func TestHandover(t *testing.T) {
	if os.Getenv("VEENAD") == "" {
		t.Skip("VEENAD does not name the server program; `make go-test` sets it")
	}
	dice := rand.New(rand.NewSource(time.Now().UnixNano()))
	host := fmt.Sprintf("127.%d.%d.%d", 1+dice.Intn(254), dice.Intn(256), 1+dice.Intn(254))
	veenad := exec.Command(os.Getenv("VEENAD"), "--id", "n1", "--data", t.TempDir()+"/n1", "--bootstrap", "--auth", "off",
		"--own-partitions", "off", "--http", host+":17942", "--cluster", host+":17943")
	check(t, veenad.Start())
	defer func() {
		check(t, veenad.Process.Kill())
		_ = veenad.Wait() // It was killed.
	}()
	veena := client.Config{URLs: []string{"http://" + host + ":17942"}}
	api, err := client.New(veena)
	check(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	eventually(t, "the topic is created", func() bool {
		_, err := api.CreateTopic(ctx, client.Topic{Name: "jobs", Partitions: 1, Stateless: true})
		return err == nil
	})
	routes, err := api.WatchRoutes(ctx, "jobs")
	check(t, err)

	reportInterval = 50 * time.Millisecond
	var last uint64
	for _, name := range []string{"a", "b"} {
		running, stop := context.WithCancel(ctx)
		tokens, result := make(chan uint64, 8), make(chan error)
		loaded := make(chan struct{})
		config := Config{Veena: veena, Topics: []string{"jobs"}, Name: name, Addr: name + ":80", Log: quiet,
			ReportsRunning: true, Probe: &Probe{},
			Load: func(Shard) map[string]float64 { return map[string]float64{"jobs_per_s": 12} }}
		go func() {
			result <- Run(running, config, func(ctx context.Context, shard Shard) error {
				tokens <- shard.Token
				<-loaded
				Running(ctx)
				<-ctx.Done()
				return ctx.Err()
			})
		}()
		eventually(t, name+" has the shard", func() bool { return len(tokens) > 0 })
		token := <-tokens
		if token <= last {
			t.Fatalf("token %d follows %d", token, last)
		}
		last = token
		eventually(t, "the route has the token", func() bool {
			route, _ := routes.Table().RouteOf([]byte("key"))
			return route.Token >= token && route.Addr == config.Addr
		})
		if routes.Table().Routes[0].Alive {
			t.Fatal("the route is alive before the callback has called Running")
		} else if config.Probe.Ready() == nil {
			t.Fatal("the worker is ready before the callback has called Running")
		}
		close(loaded)
		eventually(t, "the shard runs", func() bool { return routes.Table().Routes[0].Alive && config.Probe.Ready() == nil })
		eventually(t, "the load is reported", func() bool {
			var stats json.RawMessage
			return api.Do(ctx, client.Request{Path: "/v1/topics/jobs/stats"}, &stats) == nil &&
				strings.Contains(string(stats), `"jobs_per_s":12`)
		})
		stop()
		check(t, <-result)
	}
}
