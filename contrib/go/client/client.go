// Package client calls the HTTP API of a veena cluster. It keeps a topic's routes current, and administers topics with
// retries that cannot apply a change twice.
package client

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	connectTimeout = 2 * time.Second
	streamSilence  = 15 * time.Second // A server sends a progress line every 10 seconds.
	routesSilence  = 5 * time.Second  // On a stream of changed routes, it sends one every 2 to 3 seconds.
	maxBodyBytes   = 16 << 20
)

// Config names a cluster and the credentials for it. [ConfigFromEnv] reads one from the environment.
type Config struct {
	// URLs are the servers, such as "https://n1:7942". List them all: the client moves on when one fails.
	// An address without a scheme means HTTPS if CAFile or HTTPClient names a CA, and otherwise HTTP.
	URLs []string
	// TokenFile holds a bearer token. It is read for every request, so the token can be rotated.
	TokenFile string
	// Token is a bearer token, which is used when there is no TokenFile.
	Token string
	// User and Password are used when there is no token.
	User, Password string
	// CAFile holds the PEM certificates to trust in place of the system's. It is read for every request, so the CA
	// can be rotated.
	CAFile string
	// HTTPClient, if set, supplies the transport, as for client certificates or tracing. It excludes CAFile, and
	// chooses the proxy. Without it, the client obeys the same proxy variables as the veena command.
	// Its Timeout and CheckRedirect are not used. An [http.Transport] is cloned, so that each Client has its own
	// connections, with the built-in timeouts and HTTP/1.1. Any other transport must pass the request's context on. It
	// gets 4 seconds to connect, its connection is closed after a timeout, and it resolves names and chooses proxies by
	// itself.
	HTTPClient *http.Client
	// DisableLearning keeps a broker or worker to URLs. By default, it also uses the servers that veena lists.
	DisableLearning bool
}

// defaultScheme is for an address without one. Credentials must not travel in clear to a server that has a certificate.
func (config Config) defaultScheme() string {
	hasCA := config.CAFile != ""
	if config.HTTPClient != nil {
		transport, isStandard := config.HTTPClient.Transport.(*http.Transport)
		hasCA = isStandard && transport.TLSClientConfig != nil && transport.TLSClientConfig.RootCAs != nil
	}
	if hasCA {
		return "https://"
	}
	return "http://"
}

// A Client is safe for concurrent use.
type Client struct {
	config Config
	hosts  []string
	dialer Dialer
	token  atomic.Pointer[string] // the last one that was read

	wasWatchLate atomic.Bool // The last stream did not start in time.

	mu         sync.Mutex // guards the fields below
	trust      *tls.Config
	trusted    []byte // the contents of CAFile from which trust was made
	links      links
	at         int    // the configured URL in use,
	learnedURL string // unless this is set
	servers    servers
	searching  chan struct{} // closed when the search ends, and nil afterwards
	pauseUntil time.Time     // A search that found nothing is not repeated at once.
}

// New validates the configuration, and starts to resolve the servers' names. It does not connect.
func New(config Config) (*Client, error) {
	if len(config.URLs) == 0 {
		return nil, errors.New("veena: no server URL is configured")
	} else if config.HTTPClient != nil && config.CAFile != "" {
		return nil, errors.New("veena: set CAFile or HTTPClient, not both")
	}
	config.URLs = slices.Clone(config.URLs)
	var hosts []string
	for i, text := range config.URLs {
		config.URLs[i] = strings.TrimRight(strings.TrimSpace(text), "/")
		if !strings.Contains(text, "://") {
			config.URLs[i] = config.defaultScheme() + config.URLs[i]
		}
		u, err := url.Parse(config.URLs[i])
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return nil, fmt.Errorf("veena: %q is not a server URL such as https://n1:7942", text)
		}
		hosts = append(hosts, u.Hostname())
	}
	c := &Client{config: config, hosts: hosts, links: links{dropped: make(chan struct{})}}
	if err := c.loadTrust(); err != nil {
		return nil, err
	}
	c.renewLinks()
	if err := c.authorize(&http.Request{Header: http.Header{}}); err != nil {
		return nil, err
	}
	c.dialer.Prefetch(c.hosts...)
	return c, nil
}

// Close closes the idle connections.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.links.closeIdle()
}

// Error is a server's rejection of a request. With the code "bad_response", the request has succeeded, but its response
// does not fit the caller's type.
type Error struct {
	Status  int    `json:"-"`
	Code    string `json:"code"` // stable; see docs/reference/errors.md
	Message string `json:"error"`
	// Registration is the member's current one, with the code stale_registration.
	Registration uint64 `json:"registration"`
	// RetryAfter is how long the server asked the client to wait.
	RetryAfter time.Duration `json:"-"`
}

func (e *Error) Error() string { return fmt.Sprintf("%s (%s)", e.Message, e.Code) }

// Is reports whether target is an [Error] with the same code, as in errors.Is(err, &Error{Code: "topic_exists"}).
func (e *Error) Is(target error) bool {
	other, ok := target.(*Error)
	return ok && other != nil && other.Code == e.Code
}

// Code returns the code of the [Error] that err wraps, or "".
func Code(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// Request is a call of any route.
type Request struct {
	Method string // GET by default
	Path   string // such as "/v1/topics"
	Query  url.Values
	Header http.Header
	Body   any // encoded as JSON
	// KeepsLease marks a member's registration or heartbeat, or its probe before one. These have their own
	// connections, and the client learns the servers from the response to a POST. Behind a load balancer, one
	// with the header X-Veena-Session and a deadline is repeated while it waits.
	KeepsLease bool
}

// authorize keeps the last token while the file is missing or empty, as it may be during a replacement.
func (c *Client) authorize(r *http.Request) error {
	if c.config.TokenFile == "" {
		if c.config.Token != "" {
			r.Header.Set("Authorization", "Bearer "+c.config.Token)
		} else if c.config.User != "" {
			r.SetBasicAuth(c.config.User, c.config.Password)
		}
		return nil
	}
	text, err := os.ReadFile(c.config.TokenFile)
	if words := strings.Fields(strings.TrimPrefix(string(text), "\uFEFF")); len(words) > 0 {
		c.token.Store(&words[0])
	}
	token := c.token.Load()
	if token == nil && err != nil {
		return fmt.Errorf("veena: read the token: %w", err)
	} else if token == nil {
		return fmt.Errorf("veena: %s has no token; create one with `veena tokens create`", c.config.TokenFile)
	}
	r.Header.Set("Authorization", "Bearer "+*token)
	return nil
}

func (c *Client) send(ctx context.Context, t target, r Request) (*http.Response, error) {
	var body io.Reader
	if r.Body != nil {
		text, err := json.Marshal(r.Body)
		if err != nil {
			return nil, &Error{Status: http.StatusBadRequest, Code: "bad_json", Message: err.Error()}
		}
		body = bytes.NewReader(text)
	}
	address := t.url + r.Path
	if len(r.Query) > 0 {
		address += "?" + r.Query.Encode()
	}
	request, err := http.NewRequestWithContext(ctx, r.Method, address, body)
	if err != nil {
		return nil, err
	}
	maps.Copy(request.Header, r.Header)
	request.Header.Set("Content-Type", "application/json")
	if err := c.authorize(request); err != nil {
		return nil, err
	}
	c.dialer.Prefetch(c.hosts...)
	sender := t.links.requests
	if r.KeepsLease {
		sender = t.links.heartbeats
	}
	if r.KeepsLease && c.learns() {
		request.Header.Set("X-Veena-Learns", "true")
	}
	response, err := sender.Do(request)
	if err != nil {
		return nil, noteProxy(err, sender, request)
	}
	isVeena := response.Header.Get("X-Veena-Node") != ""
	if isVeena && response.StatusCode < 300 {
		return response, nil
	}
	defer response.Body.Close()
	e := &Error{Status: response.StatusCode}
	if !isVeena || json.NewDecoder(io.LimitReader(response.Body, maxBodyBytes)).Decode(e) != nil {
		err := fmt.Errorf("%s: HTTP status %d is not a response of veena", request.URL.Host, e.Status)
		return nil, noteProxy(err, sender, request)
	}
	seconds, _ := strconv.Atoi(response.Header.Get("Retry-After"))
	e.RetryAfter = time.Duration(seconds) * time.Second
	return nil, e
}

// finish wraps an error, and moves on to the next server if another one might do better.
func (c *Client) finish(t target, a *attempt, r Request, err error) error {
	if err = a.end(err); err == nil {
		return nil
	}
	c.moveOn(t, a, err)
	return wrap(r, err)
}

func wrap(r Request, err error) error { return fmt.Errorf("veena: %s: %w", r.Path, err) }

// isCutOff reports whether a proxy has passed on only the start of a JSON body, as if that were all.
func isCutOff(response *http.Response, body []byte) bool {
	if len(body) == 0 {
		return response.StatusCode == http.StatusOK && response.ContentLength < 0
	}
	return (body[0] == '{' || body[0] == '[') && !json.Valid(body)
}

func misfit(status int, problem error) error {
	return &Error{Status: status, Code: "bad_response", Message: "cannot decode the response: " + problem.Error()}
}

// decode reads a successful response. No other server would send one that fits better, so a misfit is an [Error].
func (c *Client) decode(r Request, response *http.Response, result any) error {
	body, err := io.ReadAll(io.LimitReader(response.Body, maxBodyBytes+1))
	if err != nil {
		return err
	}
	if len(body) > maxBodyBytes && result != nil {
		return misfit(response.StatusCode, errors.New("it is larger than 16 MiB"))
	}
	if result == nil {
		return nil
	}
	if err := json.Unmarshal(body, result); err != nil && isCutOff(response, body) {
		return fmt.Errorf("the response was cut off: %w", err)
	} else if err != nil {
		return misfit(response.StatusCode, err)
	}
	if r.KeepsLease && r.Method == http.MethodPost {
		c.learn(response.Header, body)
	}
	return nil
}

// Do sends a request once, and decodes the response into result unless that is nil. After a server has failed, the next
// request goes to another. If the error is not an [Error] with a status from 400 to 499, a write may have been applied.
func (c *Client) Do(ctx context.Context, r Request, result any) error {
	if deadline, ok := ctx.Deadline(); ok && r.KeepsLease && r.Header.Get("X-Veena-Session") != "" && c.mayBeBalanced() {
		return c.doHedged(ctx, time.Until(deadline), r, result)
	}
	return c.doOnce(ctx, r, result)
}

func (c *Client) doOnce(ctx context.Context, r Request, result any) error {
	t, err := c.pick(ctx)
	if err != nil {
		return wrap(r, err)
	}
	a := startAttempt(ctx)
	response, err := c.send(a.ctx, t, r)
	if err != nil {
		return c.finish(t, a, r, err)
	}
	defer response.Body.Close()
	return c.finish(t, a, r, c.decode(r, response, result))
}

// Event is a line of a watch.
type Event struct {
	Op     string          `json:"op"` // put, patch, delete, synced or progress
	Index  uint64          `json:"index"`
	Domain string          `json:"domain"`
	Key    string          `json:"key"`
	Record json.RawMessage `json:"record"`
	More   bool            `json:"more"` // the next event belongs to the same atomic change
	// Cluster is the id of the cluster that sent it.
	Cluster string `json:"-"`
}

// Watch opens a stream once, and calls handle for each event. It returns when the stream ends or goes silent, or when
// handle returns an error, so its result is never nil. The next request then goes to another server. After silence,
// the error wraps [os.ErrDeadlineExceeded]. It also returns when another request of this client has found a failure.
func (c *Client) Watch(ctx context.Context, r Request, handle func(Event) error) error {
	return c.watch(ctx, r, streamSilence, handle)
}

// timedReader runs a timer while it waits for bytes, so neither a long line nor a slow handler counts as silence.
type timedReader struct {
	reader io.Reader
	timer  *time.Timer
	limit  time.Duration
}

func (r timedReader) Read(p []byte) (int, error) {
	r.timer.Reset(r.limit)
	defer r.timer.Stop()
	return r.reader.Read(p)
}

func (c *Client) watch(ctx context.Context, r Request, maxSilence time.Duration, handle func(Event) error) error {
	t, err := c.pick(ctx)
	if err != nil {
		return wrap(r, err)
	}
	a := startAttempt(ctx)
	go a.abortAfter(t.links.dropped)
	wait := 2 * connectTimeout
	if c.wasWatchLate.Load() {
		wait *= 2 // The link may be slow, and no server would then ever be in time.
	}
	silence := time.AfterFunc(wait, a.expire)
	defer silence.Stop()
	response, err := c.send(a.ctx, t, r)
	if c.wasWatchLate.Store(!silence.Stop()); err != nil {
		return c.finish(t, a, r, err)
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(timedReader{response.Body, silence, maxSilence})
	lines.Buffer(nil, maxBodyBytes)
	for err == nil && lines.Scan() {
		event := Event{Cluster: response.Header.Get("X-Veena-Cluster")}
		if err = json.Unmarshal(lines.Bytes(), &event); err == nil && event.Op == "error" {
			e := &Error{Status: http.StatusServiceUnavailable}
			if err = json.Unmarshal(lines.Bytes(), e); err == nil {
				err = e
			}
		} else if err == nil {
			if err = handle(event); err != nil {
				err = rejectedEvent{err}
			}
		}
	}
	if err == nil {
		err = lines.Err()
	}
	if err == nil {
		err = io.ErrUnexpectedEOF
	}
	return c.finish(t, a, r, err)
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
