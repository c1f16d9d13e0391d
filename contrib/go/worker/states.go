package worker

import (
	"context"

	"veena/internal/boottime"
)

const (
	stateWarming  = "warming"
	stateStarting = "starting"
	stateRunning  = "running"
	stateFailed   = "failed" // It lasts until a later call runs.
)

// stateReport is an item of a heartbeat's `states`.
type stateReport struct {
	Topic  string `json:"topic"`
	Number int    `json:"partition"`
	Token  uint64 `json:"token"`
	State  string `json:"state"`
	Error  string `json:"error,omitempty"`
}

// runningKey is the context key of the function that marks a call as running.
type runningKey struct{}

// Running reports that a shard has finished starting, and now does its work. ctx is the context of the shard's [Func],
// or one derived from it. It has an effect only with [Config.ReportsRunning], and only until the context ends.
func Running(ctx context.Context) {
	if mark, ok := ctx.Value(runningKey{}).(func()); ok {
		mark()
	}
}

func (s *shards) markRunning(each *slot, c *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.Err() == nil {
		if each.state != stateRunning {
			each.startTook = boottime.Now() - c.watch.beganAt + 1 // A coarse clock must not make it 0.
		}
		c.watch.feed()
		s.setState(each, stateRunning, "")
	}
}

// setState asks for a heartbeat if veena knows another state. The caller holds the lock.
func (s *shards) setState(each *slot, state, failure string) {
	each.state, each.failure = state, failure
	if s.hasNews(each) {
		s.onNews()
	}
}

// stateToReport hides a warm-up from servers that would reject that state.
func (s *shards) stateToReport(each *slot) string {
	if each.state == stateWarming && !s.acceptsWarming.Load() {
		return stateStarting
	}
	return each.state
}

func (s *shards) hasNews(each *slot) bool {
	g := each.grant
	if g == nil || g.Release || each.released != nil {
		return false
	}
	if g.IsWarming {
		return each.state != stateWarming
	}
	return g.State != s.stateToReport(each)
}

// states returns the field of that name for the next heartbeat.
func (s *shards) states() (list []stateReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, each := range s.slots {
		if g := each.grant; s.hasNews(each) && len(list) < maxItems {
			list = append(list, stateReport{g.Topic, g.Number, g.Token, s.stateToReport(each), each.failure})
		}
	}
	return list
}
