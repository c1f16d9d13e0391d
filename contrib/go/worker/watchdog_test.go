package worker

import (
	"strings"
	"testing"
	"time"

	"veena/internal/boottime"
)

var running = grant{Shard: first.Shard, State: stateRunning}

func newWatched(grace time.Duration) (*shards, chan scripted, chan int) {
	s, calls := newScript()
	exits := make(chan int, 1)
	s.watchdog, s.watchdogGrace, s.exit = time.Minute, grace, func(status int) { exits <- status }
	return s, calls, exits
}

func checkAt(s *shards, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checkWatchdog(s.slots[key{"jobs", 0}], now)
}

func TestWatchdogCountsFromRunningAndAlive(t *testing.T) {
	s, calls, _ := newWatched(time.Hour)
	s.reportsRunning = true
	list(s, running)
	c := <-calls
	if checkAt(s, boottime.Now()+time.Hour); c.ctx.Err() != nil {
		t.Fatal("a shard that is still starting missed the watchdog")
	}
	Running(c.ctx)
	due := boottime.Now() + time.Minute
	time.Sleep(time.Millisecond)
	Alive(c.ctx)
	if checkAt(s, due); c.ctx.Err() != nil {
		t.Fatal("Alive had no effect")
	}
	if checkAt(s, boottime.Now()+time.Minute); c.ctx.Err() == nil {
		t.Fatal("the context did not end")
	}
	finish(s, c, nil)
}

func TestMissedWatchdogFailsAtOnceButReleasesAfterTheReturn(t *testing.T) {
	s, calls, _ := newWatched(time.Hour)
	for attempt := 1; attempt <= maxAttempts; attempt++ {
		list(s, running)
		c := <-calls
		checkAt(s, boottime.Now()+time.Minute)
		if got := s.states(); len(got) != 1 || got[0].State != stateFailed || !strings.Contains(got[0].Error, "watchdog") {
			t.Fatal("got", got)
		}
		if list(s, running); s.released() != nil || len(calls) != 0 {
			t.Fatal("the shard was released or restarted while its callback ran")
		}
		watch := &c.ctx.(*call).watch
		if finish(s, c, c.ctx.Err()); watch.exitTimer.Stop() {
			t.Fatal("the process would exit although the callback has returned")
		}
		s.slots[key{"jobs", 0}].retryAt = boottime.Now()
	}
	if got := s.released(); len(got) != 1 || !strings.Contains(got[0].Error, "watchdog") {
		t.Fatal("got", got)
	}
}

func TestRareMissesDoNotAddUp(t *testing.T) {
	s, calls, _ := newWatched(time.Hour)
	for range maxAttempts {
		list(s, running)
		c := <-calls
		checkAt(s, boottime.Now()+time.Minute)
		finish(s, c, nil)
		s.slots[key{"jobs", 0}].retryAt = boottime.Now() - 2*stableAfter
	}
	if got := s.released(); got != nil {
		t.Fatal("got", got)
	}
}

func TestHungCallbackEndsTheProcess(t *testing.T) {
	for _, isHandover := range []bool{false, true} {
		s, calls, exits := newWatched(time.Millisecond)
		list(s, running)
		c := <-calls
		list(s, grant{Shard: first.Shard, Release: isHandover})
		checkAt(s, boottime.Now()+time.Minute)
		eventually(t, "the process exits", func() bool { return len(exits) > 0 })
		if status := <-exits; status != 1 || s.released() != nil {
			t.Fatal("got", status, s.released())
		}
		finish(s, c, nil)
	}
}

func TestWatchdogCoversARestartThatHangs(t *testing.T) {
	s, calls, _ := newWatched(time.Hour)
	s.reportsRunning = true
	list(s, running)
	c := <-calls
	c.ctx.(*call).watch.beganAt -= time.Hour // Its start is slow.
	Running(c.ctx)
	checkAt(s, boottime.Now()+time.Minute)
	finish(s, c, nil)
	s.slots[key{"jobs", 0}].retryAt = boottime.Now()
	list(s, running)
	c = <-calls
	if checkAt(s, boottime.Now()+2*time.Hour); c.ctx.Err() != nil {
		t.Fatal("the restart did not get twice the time of the first start")
	}
	if checkAt(s, boottime.Now()+3*time.Hour); c.ctx.Err() == nil {
		t.Fatal("the hung restart was not noticed")
	}
	finish(s, c, nil)
}

func TestHungStartEndsTheProcessOnlyIfItLeaves(t *testing.T) {
	s, calls, exits := newWatched(time.Millisecond)
	s.reportsRunning = true
	list(s, running)
	c := <-calls
	list(s, grant{Shard: first.Shard, Release: true})
	checkAt(s, boottime.Now())
	if checkAt(s, boottime.Now()+time.Hour); c.ctx.(*call).watch.exitTimer != nil {
		t.Fatal("the move of a shard with a slow start would end the other shards")
	}
	s.leaving = true
	checkAt(s, boottime.Now())
	checkAt(s, boottime.Now()+time.Minute)
	eventually(t, "the process exits", func() bool { return len(exits) > 0 })
	finish(s, c, nil)
}
