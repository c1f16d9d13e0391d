package main

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"veena/member"
)

func listenAsPeer(t *testing.T) net.Listener {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	check(t, listener.SetDeadline(time.Now().Add(time.Minute)))
	return listener
}

func TestSilentPeerIsUnreachable(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	start := time.Now()
	_, err := new(caller).call(ctx, listenAsPeer(t).Addr().String(), request{Op: "fetch"})
	if waited := time.Since(start); !errors.Is(err, member.ErrUnreachable) || waited < requestTimeout || ctx.Err() != nil {
		t.Fatalf("got %v after %v", err, waited)
	}
}

// The test starts itself again as the caller, and stops that process while it waits for the response.
func TestRequestSurvivesAPauseOfTheCaller(t *testing.T) {
	if addr := os.Getenv("TEST_PEER"); addr != "" {
		if resp, err := new(caller).call(context.Background(), addr, request{Op: "fetch"}); err != nil || resp.End != 7 {
			t.Fatalf("got %+v and %v", resp, err)
		}
		return
	}
	t.Parallel()
	listener := listenAsPeer(t)
	var output strings.Builder
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env, child.Stdout = append(os.Environ(), "TEST_PEER="+listener.Addr().String()), &output
	check(t, child.Start())
	defer func() { _ = child.Process.Kill() }() // It has normally ended by then.
	conn, err := listener.Accept()
	check(t, err)
	defer conn.Close()
	check(t, newConnection(conn, "").receive(new(request)))

	check(t, child.Process.Signal(syscall.SIGSTOP))
	time.Sleep(requestTimeout + time.Second)
	check(t, child.Process.Signal(syscall.SIGCONT))
	time.Sleep(100 * time.Millisecond) // Overdue timers fire first, as they do when the response is large.
	check(t, json.NewEncoder(conn).Encode(response{End: 7}))
	if err := child.Wait(); err != nil {
		t.Fatalf("the caller failed: %v\n%s", err, &output)
	}
}
