package worker

import (
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
)

// A Probe reports whether a worker is ready, so that a rollout can wait for it. Set [Config.Probe] to a new one, and
// serve it as the pod's readiness probe. It is safe for concurrent use.
type Probe struct{ worker atomic.Pointer[worker] }

// readiness is the part of a heartbeat's response in which veena decides whether the worker is ready.
type readiness struct {
	Ready  bool   `json:"ready"`
	Reason string `json:"unready_reason"`
}

// Ready returns nil if the worker has a lease, and its first shards have run or veena has none for it. Otherwise it
// returns the reason.
func (p *Probe) Ready() error {
	w := p.worker.Load()
	if w == nil {
		return errors.New("it has not started")
	}
	last := w.readiness.Load()
	switch {
	case w.leaving.Load():
		return errors.New("it is leaving")
	case last == nil || !w.shards.hasLease():
		return errors.New("it has no lease")
	case !last.Ready:
		return errors.New(last.Reason)
	}
	return nil
}

// ServeHTTP responds with status 200 if the worker is ready, and otherwise with 503 and the reason.
func (p *Probe) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	if err := p.Ready(); err != nil {
		http.Error(w, "not ready: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ready")
}
