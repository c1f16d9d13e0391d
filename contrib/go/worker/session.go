package worker

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"veena/client"
	"veena/internal/boottime"
)

const (
	retryDelay     = 100 * time.Millisecond
	refusedDelay   = time.Second
	maxRefusals    = 3 // of the first registration; one server may lag
	requestTimeout = 3 * time.Second
	pollTimeout    = 5 * time.Second
)

// terms are part of the response to a registration or a heartbeat.
type terms struct {
	HeartbeatMs    int64 `json:"heartbeat_ms"`
	LeaseMs        int64 `json:"lease_ms"`
	AcceptsWarming bool  `json:"accepts_warming"`
}

func (t terms) lease() time.Duration { return time.Duration(t.LeaseMs) * time.Millisecond }

type session struct {
	ID     string `json:"id"`
	Secret string `json:"session"`
	terms
	version atomic.Uint64 // of the last heartbeat's response
	// grants and offers are the last lists. A response does not repeat them while their digest is shardsDigest.
	grants       []grant
	offers       []offer
	shardsDigest string
	// unanswered is set after a heartbeat without a response. If only the responses are lost, further heartbeats
	// would renew a lease that the worker cannot use.
	unanswered bool
	answeredAt time.Duration // of the last response to the registration or to a heartbeat
	// renewed is what the last probe since then has returned, or 0. unheardRenewals counts the probes in a row that
	// have seen it rise.
	renewed         uint64
	unheardRenewals int
}

func (s *session) request(method, path string, body any) client.Request {
	return client.Request{Method: method, Path: "/v1/workers/" + url.PathEscape(s.ID) + path, Body: body,
		Header: http.Header{"X-Veena-Session": {s.ID + ":" + s.Secret}}}
}

type worker struct {
	config      Config
	api         *client.Client
	shards      *shards
	session     atomic.Pointer[session]   // nil while the worker is not registered
	readiness   atomic.Pointer[readiness] // nil until a heartbeat of this session has had a response
	leaving     atomic.Bool
	wake        chan struct{} // asks for a heartbeat
	lastFailure string        // a repeated failure is logged once
}

func (w *worker) notify() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func status(err error) int {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Status
	}
	return 0
}

// isRefusal reports whether an operator has to act before the request can succeed.
func isRefusal(err error) bool {
	s := status(err)
	return s >= 400 && s < 500 && s != http.StatusPreconditionFailed && s != http.StatusTooManyRequests
}

func delayAfter(err error) time.Duration {
	if isRefusal(err) {
		return refusedDelay
	}
	return retryDelay
}

func (w *worker) do(ctx context.Context, timeout time.Duration, r client.Request, result any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return w.api.Do(ctx, r, result)
}

func (w *worker) logResult(ctx context.Context, err error) {
	failure := ""
	if err != nil {
		failure = "failed " + client.Code(err)
	}
	if err != nil && failure != w.lastFailure && ctx.Err() == nil {
		w.config.Log.Print(err)
	}
	w.lastFailure = failure
}

func (w *worker) register(ctx context.Context) error {
	// Servers of 0.8.0 reject the field that declares patterns, so only a worker that has one sends it.
	hasPattern := strings.Contains(strings.Join(w.config.Topics, ""), "*")
	s, body := &session{}, struct {
		Topics        []string          `json:"topics"`
		Name          string            `json:"name,omitempty"`
		Addr          string            `json:"addr,omitempty"`
		Tags          map[string]string `json:"tags,omitempty"`
		KnowsPatterns bool              `json:"knows_patterns,omitempty"`
	}{w.config.Topics, w.config.Name, w.config.Addr, w.config.Tags, hasPattern}
	r := client.Request{Method: http.MethodPost, Path: "/v1/workers", Body: body, KeepsLease: true}
	err := w.do(ctx, requestTimeout, r, s)
	if err == nil {
		w.config.Log.Printf("veena: registered as %s", s.ID)
		s.answeredAt = boottime.Now()
		w.session.Store(s)
	}
	return err
}

// registerFirst returns nil without a session if ctx ends first.
func (w *worker) registerFirst(ctx context.Context) error {
	for refusals := 0; ; {
		err := w.register(ctx)
		if isRefusal(err) {
			refusals++
		} else {
			w.logResult(ctx, err)
		}
		if err == nil || refusals == maxRefusals {
			return err
		} else if !sleep(ctx, retryDelay) {
			return nil
		}
	}
}

// probe reports whether veena keeps renewing a lease of which the worker does not hear. A small response can arrive
// where that to a heartbeat does not, and only the renewals tell that from an outage of the servers.
func (w *worker) probe(ctx context.Context, s *session) (isDeaf bool, err error) {
	var response struct{ Renewed uint64 }
	r := s.request(http.MethodGet, "/changes", nil)
	r.Query, r.KeepsLease = url.Values{"version": {"1"}}, true
	err = w.do(ctx, s.lease()/3, r, &response)
	if s.renewed > 0 && response.Renewed > s.renewed {
		s.unheardRenewals++
	} else {
		s.unheardRenewals = 0
	}
	s.renewed = response.Renewed
	return s.unheardRenewals >= 2 && boottime.Now()-s.answeredAt >= s.lease(), err
}

// awaitExpiry returns once veena has forgotten the worker, or ctx has ended.
func (w *worker) awaitExpiry(ctx context.Context, s *session) {
	w.config.Log.Print("veena: the responses to heartbeats are lost; waiting for the lease to expire")
	for sleep(ctx, s.lease()/20) {
		if _, err := w.probe(ctx, s); status(err) == http.StatusNotFound {
			return
		}
	}
}

type heartbeatRequest struct {
	Version       uint64        `json:"version"`
	ShardsDigest  string        `json:"shards_digest,omitempty"`
	Released      []release     `json:"released,omitempty"`
	Leaving       bool          `json:"leaving,omitempty"`
	ReportsStates bool          `json:"reports_states,omitempty"`
	States        []stateReport `json:"states,omitempty"`
	WarmLimit     int           `json:"warm_limit,omitempty"`
	Warmed        []warmReport  `json:"warmed,omitempty"`
}

// describe returns the body of the next heartbeat.
func (w *worker) describe(s *session) heartbeatRequest {
	hasWarmer := w.shards.warmer != nil
	body := heartbeatRequest{Version: s.version.Load(), ShardsDigest: s.shardsDigest, Released: w.shards.released(),
		Leaving: w.leaving.Load(), ReportsStates: w.config.ReportsRunning || hasWarmer, States: w.shards.states()}
	if hasWarmer && s.AcceptsWarming {
		body.WarmLimit = w.config.WarmLimit
		body.Warmed = w.shards.warmReports()
	}
	return body
}

// heartbeat returns when the next one is due, or at once after a failure.
func (w *worker) heartbeat(ctx context.Context, s *session) error {
	if s.unanswered {
		if isDeaf, err := w.probe(ctx, s); isDeaf {
			w.awaitExpiry(ctx, s)
		} else if err != nil && status(err) == 0 {
			return err
		}
	}
	var response struct {
		terms
		readiness
		Version         uint64                     `json:"version"`
		Shards          []grant                    `json:"shards"`
		Warmups         []offer                    `json:"warmups"`
		ShardsDigest    string                     `json:"shards_digest"`
		ShardsUnchanged bool                       `json:"shards_unchanged"`
		TopicLabels     map[string]json.RawMessage `json:"topic_labels"`
	}
	sent, body := boottime.Now(), w.describe(s)
	s.shardsDigest = "" // The heartbeat after a failed one must go without it.
	r := s.request(http.MethodPost, "/heartbeat", body)
	r.KeepsLease = true
	err := w.do(ctx, s.lease()/3, r, &response)
	s.unanswered = err != nil && status(err) == 0
	if status(err) == http.StatusNotFound {
		w.session.Store(nil)
		w.readiness.Store(nil)
		w.shards.update(nil, nil, sent, 0)
		return nil
	} else if err != nil {
		return err
	}
	s.answeredAt, s.renewed = boottime.Now(), 0
	s.terms = response.terms
	w.shards.acceptsWarming.Store(s.AcceptsWarming)
	s.version.Store(response.Version)
	if !response.ShardsUnchanged {
		s.grants = response.Shards
		s.offers = response.Warmups
		labels := make(map[string]Labels, len(response.TopicLabels))
		for topic, text := range response.TopicLabels {
			labels[topic] = Labels{string(text)}
		}
		for i := range s.grants {
			s.grants[i].Labels = labels[s.grants[i].Topic]
		}
		for i := range s.offers {
			s.offers[i].Labels = labels[s.offers[i].Topic]
		}
	}
	s.shardsDigest = response.ShardsDigest
	w.shards.update(s.grants, s.offers, sent, s.lease())
	w.readiness.Store(&response.readiness)
	timer := time.NewTimer(sent + time.Duration(s.HeartbeatMs)*time.Millisecond - boottime.Now())
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-w.wake:
	case <-ctx.Done():
	}
	return nil
}

func (w *worker) keepSession(ctx context.Context) {
	for ctx.Err() == nil {
		var err error
		if s := w.session.Load(); s != nil {
			err = w.heartbeat(ctx, s)
		} else if w.leaving.Load() {
			return
		} else {
			err = w.register(ctx)
		}
		if w.logResult(ctx, err); err != nil {
			sleep(ctx, delayAfter(err))
		}
	}
}

// pollChanges asks for a heartbeat whenever veena has news, which keeps handovers short.
func (w *worker) pollChanges(ctx context.Context) {
	var polled *session
	var hint struct{ Version uint64 }
	for ctx.Err() == nil {
		s := w.session.Load()
		if s == nil {
			sleep(ctx, retryDelay)
			continue
		}
		if known := s.version.Load(); s != polled || known > hint.Version {
			polled, hint.Version = s, known
		}
		r, asked := s.request(http.MethodGet, "/changes", nil), hint.Version
		r.Query = url.Values{"version": {strconv.FormatUint(asked, 10)}}
		err := w.do(ctx, pollTimeout, r, &hint)
		if status(err) == http.StatusNotFound || hint.Version > asked && hint.Version > s.version.Load() {
			w.notify()
		}
		if hint.Version < asked { // The server lags.
			hint.Version = asked
		}
		if status(err) == http.StatusNotFound {
			sleep(ctx, retryDelay)
		} else if err != nil {
			sleep(ctx, delayAfter(err))
		}
	}
}

func (w *worker) deregister() (err error) {
	s := w.session.Load()
	for deadline := time.Now().Add(requestTimeout); s != nil && time.Now().Before(deadline); time.Sleep(retryDelay) {
		err = w.do(context.Background(), requestTimeout/2, s.request(http.MethodDelete, "", nil), nil)
		if err == nil || status(err) == http.StatusNotFound {
			return nil
		}
	}
	return err
}
