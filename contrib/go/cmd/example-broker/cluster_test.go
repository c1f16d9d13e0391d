package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"veena/client"
	"veena/member"
)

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

// startVeena uses a loopback address of its own, on which every port is free.
func startVeena(t *testing.T) client.Config {
	if os.Getenv("VEENAD") == "" {
		t.Skip("VEENAD does not name the server program; `make go-test` sets it")
	}
	dice, dir := rand.New(rand.NewSource(time.Now().UnixNano())), t.TempDir()
	host := fmt.Sprintf("127.%d.%d.%d", 1+dice.Intn(254), dice.Intn(256), 1+dice.Intn(254))
	check(t, os.WriteFile(dir+"/password", []byte("test-password"), 0o600))
	veenad := exec.Command(os.Getenv("VEENAD"), "--id", "n1", "--data", dir+"/n1", "--bootstrap", "--own-partitions", "off",
		"--admin-password-file", dir+"/password", "--http", host+":17942", "--cluster", host+":17943")
	check(t, veenad.Start())
	t.Cleanup(func() {
		check(t, veenad.Process.Kill())
		_ = veenad.Wait() // It was killed.
	})
	return client.Config{URLs: []string{"http://" + host + ":17942"}, User: "admin", Password: "test-password"}
}

// startBroker returns once the broker is ready. The result stops it.
func startBroker(t *testing.T, config member.Config, b member.Broker, files *broker) func() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	config.Addr, config.Log = listener.Addr().String(), log.New(io.Discard, "", 0)
	config.PacesCopies = true
	m, err := member.New(config, b)
	check(t, err)
	go (&server{files, m}).serve(listener)
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() { result <- m.Run(ctx) }()
	stop := func() {
		if ctx.Err() == nil {
			cancel()
			check(t, <-result)
			listener.Close()
		}
	}
	t.Cleanup(stop)
	eventually(t, config.ID+" is ready", func() bool { return m.Ready() == nil && m.MayExpire() })
	return stop
}

// forgetful loses the log of its next fetch when `damaged` is set.
type forgetful struct {
	*broker
	damaged *atomic.Bool
}

func (f forgetful) Fetch(ctx context.Context, from member.Source) error {
	if f.damaged.CompareAndSwap(true, false) {
		r, _ := f.open(from.Partition)
		return fmt.Errorf("%w: %v", member.ErrDataLost, r.log.truncate(0))
	}
	return f.broker.Fetch(ctx, from)
}

// The conformance tester checks the protocol. This runs the same code in one process, under the race detector.
func TestClusterUnderLoad(t *testing.T) {
	veena, damaged := startVeena(t), new(atomic.Bool)
	api, err := client.New(veena)
	check(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	var starts []func()
	stops := make([]func(), 3)
	for i := range stops {
		i, config := i, member.Config{Veena: veena, ID: fmt.Sprint("b", i), Dir: t.TempDir(), Keep: 50 * time.Millisecond}
		starts = append(starts, func() {
			files := &broker{id: config.ID, dir: config.Dir}
			stops[i] = startBroker(t, config, forgetful{files, damaged}, files)
		})
		starts[i]()
	}

	var clients []*partitionClient
	for _, topic := range []client.Topic{{Name: "triple", Replicas: 3, MinInSync: 2}, {Name: "single", Replicas: 1}} {
		topic.Partitions = 1
		topic, err = api.CreateTopic(ctx, topic)
		check(t, err)
		routes, err := api.WatchRoutes(ctx, topic.Name)
		check(t, err)
		clients = append(clients, &partitionClient{routes: routes, timeout: time.Minute,
			partition: member.Partition{Topic: topic.Name, TopicID: topic.ID}})
	}
	var isStopping atomic.Bool
	counts := []chan int{make(chan int, 1), make(chan int, 1)}
	for i, c := range clients {
		go func(c *partitionClient, count chan int) {
			n := 0
			for ; !isStopping.Load(); n++ {
				if err := c.produce(ctx, strings.NewReader(fmt.Sprintf("\uFEFFv%d\r\n", n)), io.Discard); err != nil {
					t.Error(err)
				}
				time.Sleep(5 * time.Millisecond)
			}
			count <- n
		}(c, counts[i])
	}

	for i := range stops {
		stops[i]()
		starts[i]()
	}
	damaged.Store(true)
	eventually(t, "a follower loses its log", func() bool { return !damaged.Load() })
	owner := func() string { return clients[1].routes.Table().Routes[0].Leader }
	target := map[string]string{"b0": "b1", "b1": "b2", "b2": "b0"}[owner()]
	check(t, api.Retry(ctx, client.Request{Method: http.MethodPost, Path: "/v1/topics/single/partitions/0/move",
		Body: map[string]any{"target": target, "pin": true}}, nil))
	eventually(t, "the move completes", func() bool { return owner() == target })
	isStopping.Store(true)

	for i, c := range clients {
		var out strings.Builder
		count, next := <-counts[i], 0
		check(t, c.consume(ctx, 0, false, &out))
		for value := range strings.SplitSeq(strings.TrimSuffix(out.String(), "\n"), "\n") {
			if value == fmt.Sprint("v", next) {
				next++
			} else if value != fmt.Sprint("v", next-1) { // A retry may repeat a value.
				t.Fatalf("%s has %q in place of v%d", c.partition, value, next)
			}
		}
		if next != count || count == 0 {
			t.Fatalf("%s has %d of %d values", c.partition, next, count)
		}
	}

	single := client.Topic{Name: "single", ID: clients[1].partition.TopicID}
	if topic, err := api.AlterTopic(ctx, single, map[string]any{"partitions": 4}); err != nil || topic.Partitions != 4 {
		t.Fatal(topic, err)
	}
	if err := api.DeleteTopic(ctx, client.Topic{Name: "single", ID: "0123456789abcdef"}); client.Code(err) != "topic_changed" {
		t.Fatal(err)
	}
	check(t, api.DeleteTopic(ctx, single))
	eventually(t, "the routes show the deletion", func() bool { return clients[1].routes.Table().TopicID == "" })
	if topics, err := api.Topics(ctx, ""); err != nil || len(topics) != 1 || topics[0].MinInSync != 2 {
		t.Fatal(topics, err)
	}
}

// closing cannot be used after Flush.
type closing struct {
	*broker
	isClosed atomic.Bool
}

func (c *closing) Flush() error {
	c.isClosed.Store(true)
	return nil
}

func (c *closing) Position(p member.Partition) (member.Position, error) {
	if c.isClosed.Load() {
		return member.Position{}, os.ErrClosed
	}
	return c.broker.Position(p)
}

func TestCleanStopOfABrokerThatClosesInFlush(t *testing.T) {
	config, ctx := member.Config{Veena: startVeena(t), ID: "b1", Dir: t.TempDir()}, context.Background()
	api, err := client.New(config.Veena)
	check(t, err)
	files := &broker{id: config.ID, dir: config.Dir}
	stop := startBroker(t, config, &closing{broker: files}, files)
	topic, err := api.CreateTopic(ctx, client.Topic{Name: "t", Partitions: 1, Replicas: 1})
	check(t, err)
	routes, err := api.WatchRoutes(ctx, topic.Name)
	check(t, err)
	c := &partitionClient{routes: routes, timeout: time.Minute, partition: member.Partition{Topic: "t", TopicID: topic.ID}}
	check(t, c.produce(ctx, strings.NewReader("before\n"), io.Discard))
	stop()
	startBroker(t, config, files, files)
	check(t, c.produce(ctx, strings.NewReader("after\n"), io.Discard))
	if position, err := files.Position(c.partition); err != nil || len(position.Runs) != 1 {
		t.Fatal("the restart began a new epoch, as after a crash:", position, err)
	}
}
