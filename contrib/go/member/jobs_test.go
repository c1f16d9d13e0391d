package member

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"veena/client"
)

type emptyBroker struct{ Broker }

func (emptyBroker) Lead(context.Context, Partition) (int64, error) { return 0, nil }
func (emptyBroker) Position(Partition) (Position, error)           { return Position{}, nil }

type eventLog chan string

func (l eventLog) Info(message string, args ...any) { l <- fmt.Sprint(message, args) }
func (l eventLog) Warn(message string, args ...any) { l <- fmt.Sprint(message, args) }

func TestUnreplicatedLeaderSurvivesDeclinedWritesAndLostData(t *testing.T) {
	m, leaders, logged, running := NewFake("b1").Member, make(chan *Leader), make(eventLog, 64), new(atomic.Int32)
	m.broker, m.events, m.config.Logger = emptyBroker{}, make(chan any, 64), logged
	resigned := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		resigned <- r.URL.Path
		w.Header().Set("X-Veena-Node", "n1")
		http.Error(w, `{"code":"not_replicated","error":"the partition is not replicated"}`, http.StatusConflict)
	}))
	defer server.Close()
	var err error
	if m.api, err = client.New(client.Config{URLs: []string{server.URL}}); err != nil {
		t.Fatal(err)
	}
	m.config.WhileLeading = func(ctx context.Context, l *Leader) {
		if running.Add(1) != 1 {
			t.Error("two leaderships overlap")
		}
		leaders <- l
		<-ctx.Done()
		running.Add(-1)
	}
	p, ctx := Partition{"t", "1f", 0}, context.Background()
	job := m.startJob(ctx, startJob{partition: p, term: term{role: roleLead, logEpoch: 3},
		config: leaderConfig{assignment: assignment{Partition: p, Owner: "b1", Version: 1, LogEpoch: 3}}})

	first := <-leaders
	if line := <-logged; line != "leading[partition t-1f-0 epoch 3]" {
		t.Fatal(line)
	}
	for _, result := range []error{ErrDeclined, ErrDataLost} {
		_, err := first.Write(ctx, func() (int64, error) { return 0, result })
		first.mu.Lock()
		hasFailed := first.failure != nil
		if first.mu.Unlock(); !errors.Is(err, result) || hasFailed != (result == ErrDataLost) {
			t.Fatal(err, hasFailed)
		}
	}
	second := <-leaders
	if len(resigned) != 1 || <-resigned != p.path("/resign") {
		t.Fatal("the loss was not reported")
	}
	if current, _ := m.Leader("t", 0); first.Ended() == nil || current != second {
		t.Fatal("the first leadership goes on")
	}
	if _, err := second.Write(ctx, func() (int64, error) { return 1, nil }); err != nil {
		t.Fatal(err)
	}
	job.cancel()
	for event := range m.events {
		if _, ok := event.(jobEnded); ok {
			break
		}
	}
	if running.Load() != 0 {
		t.Fatal("the job ended before WhileLeading had returned")
	}
}
