package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

type conflictTransport struct{}

func (conflictTransport) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusConflict, Header: http.Header{"X-Veena-Node": {"n1"}},
		Body: io.NopCloser(strings.NewReader(`{"code": "topic_exists", "error": "it exists"}`))}, nil
}

func TestOwnHTTPClientAndErrorCodes(t *testing.T) {
	config := Config{URLs: []string{"http://127.0.0.1:1"}, HTTPClient: &http.Client{Transport: conflictTransport{}}}
	c, err := New(config)
	if err != nil {
		t.Fatal(err)
	}
	err = c.Do(context.Background(), Request{Path: "/v1/topics"}, nil)
	if !errors.Is(err, &Error{Code: "topic_exists"}) || errors.Is(err, &Error{Code: "topic_not_found"}) {
		t.Fatal(err)
	}
	config.CAFile = "ca.pem"
	if _, err := New(config); err == nil || !strings.Contains(err.Error(), "not both") {
		t.Fatal(err)
	}
}

// wrapped hides a transport, as tracing libraries do.
type wrapped struct{ http.RoundTripper }

func TestOwnClientLeavesADeadConnection(t *testing.T) {
	for _, kind := range []string{"h2", "h2 by default", "wrapped"} {
		var first atomic.Value // The first connection responds only once.
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !first.CompareAndSwap(nil, r.RemoteAddr) && first.Load() == r.RemoteAddr {
				<-r.Context().Done()
			}
			respond(200, "{}")(w, r)
		}))
		server.EnableHTTP2, server.TLS = true, &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
		server.StartTLS()
		t.Cleanup(server.Close)
		own := server.Client().Transport
		if kind == "wrapped" {
			own = wrapped{own}
		} else if kind == "h2 by default" {
			plain := &http.Transport{}
			plain.CloseIdleConnections() // This sets up HTTP/2, as a first request would.
			plain.TLSClientConfig.RootCAs = own.(*http.Transport).TLSClientConfig.RootCAs
			own = plain
		}
		c, ctx := cluster(t, Config{URLs: []string{server.URL}, HTTPClient: &http.Client{Transport: own}})
		if err := c.Do(ctx, Request{Path: "/"}, nil); err != nil {
			t.Fatal(kind, err)
		}
		for failures := 0; ; failures++ {
			short, cancel := context.WithTimeout(ctx, time.Second)
			err := c.Do(short, Request{Path: "/"}, nil)
			if cancel(); err == nil {
				break
			} else if failures == 5 {
				t.Fatal(kind, err)
			}
		}
	}
}

func TestSilentServerIsATimeout(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	builtIn, ctx := cluster(t, Config{URLs: []string{"http://" + listener.Addr().String()}})
	own, _ := cluster(t, Config{URLs: []string{"https://" + listener.Addr().String()},
		HTTPClient: &http.Client{Transport: wrapped{&http.Transport{}}}})
	results := make(chan error, 2)
	go func() { results <- builtIn.Watch(ctx, Request{Path: "/"}, func(Event) error { return nil }) }()
	go func() { results <- own.Do(ctx, Request{Path: "/"}, nil) }()
	for _, err := range []error{<-results, <-results} {
		if !errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
	}
}

func TestOwnClientFailsOverFromASilentServer(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { silent.Close() })
	for name, own := range map[string]*http.Client{
		"default": {}, "plain": {Transport: &http.Transport{}}, "wrapped": {Transport: wrapped{&http.Transport{}}},
	} {
		config := Config{URLs: []string{"https://" + silent.Addr().String()}, HTTPClient: own}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, ctx := cluster(t, config, respond(201, `{"name":"t","id":"0a"}`))
			if topic, err := c.CreateTopic(ctx, Topic{Name: "t"}); err != nil || topic.ID != "0a" {
				t.Fatal(topic, err)
			}
		})
	}
}

func TestOwnDialerGetsKnownAddresses(t *testing.T) {
	c := &Client{}
	mockDNS(&c.dialer).Store(resolvesTo("127.0.0.1"))
	reached := errors.New("the address was dialled")
	dial := c.withKnownAddresses(func(_ context.Context, _, address string) (net.Conn, error) {
		if address == "127.0.0.1:1" {
			return nil, reached
		}
		return nil, &net.DNSError{}
	})
	if _, err := dial(context.Background(), "tcp", "n1.test:1"); err != reached {
		t.Fatal(err)
	}
}
