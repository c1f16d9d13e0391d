package main

import (
	"bytes"
	"context"
	"io"
	"log"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const retryDelay = 20 * time.Millisecond // as in Quorum.java

type server struct {
	url    string
	mu     sync.Mutex
	ctx    context.Context // ends while the server is avoided
	cancel context.CancelFunc
}

var (
	servers   []*server
	active    atomic.Int32 // an index into servers: the Raft leader, as far as is known
	searching sync.Mutex
	transport = &http.Transport{MaxIdleConnsPerHost: 2 * maxBrokers, DisableCompression: true}
)

func setServers(ports []string) {
	for _, port := range ports {
		servers = append(servers, &server{url: "http://127.0.0.1:" + port})
	}
	avoid(nil)
}

// avoid drops the requests to these servers, counted from 1, and uses all others again. So no client's timeout is part
// of a controller's failover.
func avoid(numbers []int) {
	for _, s := range servers {
		s.mu.Lock()
		if s.ctx == nil || s.ctx.Err() != nil {
			s.ctx, s.cancel = context.WithCancel(context.Background())
		}
		s.mu.Unlock()
	}
	for _, n := range numbers {
		servers[n-1].cancel()
	}
}

// open returns nil if the server does not respond.
func (s *server) open(method, path, session string, body []byte) *http.Response {
	s.mu.Lock()
	ctx := s.ctx
	s.mu.Unlock()
	r, err := http.NewRequestWithContext(ctx, method, s.url+path, bytes.NewReader(body))
	if err != nil {
		log.Fatal(err)
	}
	r.Header = http.Header{"Authorization": {*authorization}, "X-Veena-Client": {"bench"}}
	if session != "" {
		r.Header["X-Veena-Session"] = []string{session}
	}
	response, err := transport.RoundTrip(r)
	if err != nil {
		return nil
	}
	return response
}

// ask returns the status, or 0 without a response, and the body.
func (s *server) ask(method, path, session string, body []byte) (int, []byte) {
	response := s.open(method, path, session, body)
	if response == nil {
		return 0, nil
	}
	defer response.Body.Close()
	var text bytes.Buffer
	text.Grow(int(response.ContentLength) + bytes.MinRead)
	if _, err := io.Copy(&text, response.Body); err != nil {
		return 0, nil
	}
	return response.StatusCode, text.Bytes()
}

func findLeader() {
	if !searching.TryLock() {
		return
	}
	defer searching.Unlock()
	for i, s := range servers {
		if _, status := s.ask("GET", "/v1/status", "", nil); bytes.Contains(status, []byte(`"role":"leader"`)) {
			active.Store(int32(i))
			return
		}
	}
}

// post sends a request to the Raft leader, as Kafka's brokers do. It returns 0, after a pause, if a repeat may succeed.
func post(path, session string, body []byte) (int, []byte) {
	status, text := servers[active.Load()].ask("POST", path, session, body)
	if status != 0 && status != http.StatusRequestTimeout && status != http.StatusTooManyRequests && status < 500 {
		return status, text
	}
	time.Sleep(retryDelay)
	if string(field(text, `"code":"`)) != "overloaded" {
		findLeader()
	}
	return 0, nil
}

// call repeats a request until it succeeds, or fails with the expected code. Any other refusal ends the program, so
// that it cannot pass for a slow server.
func call(path, session, body, expectedCode string) []byte {
	for {
		status, text := post(path, session, []byte(body))
		if status/100 == 2 || expectedCode != "" && string(field(text, `"code":"`)) == expectedCode {
			return text
		} else if status != 0 {
			log.Fatalf("%s: %d %s", path, status, strings.TrimSpace(string(text)))
		}
	}
}

// field returns the string or number after the first occurrence of prefix. A JSON decoder would take more CPU than the
// servers, with which this program shares the machine.
func field(text []byte, prefix string) []byte {
	_, rest, _ := bytes.Cut(text, []byte(prefix))
	if end := bytes.IndexAny(rest, `",}`); end >= 0 {
		return rest[:end]
	}
	return nil
}

// list returns the inside of the flat array after the first occurrence of prefix.
func list(text []byte, prefix string) []byte {
	_, rest, _ := bytes.Cut(text, []byte(prefix))
	inside, _, _ := bytes.Cut(rest, []byte("]"))
	return inside
}

func number(digits []byte) (n int64) {
	for _, digit := range digits {
		n = 10*n + int64(digit-'0')
	}
	return n
}
