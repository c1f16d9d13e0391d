package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"veena/client"
	"veena/member"
)

// smallDisk reports a fixed capacity, or with `isMute` nothing.
type smallDisk struct {
	*broker
	capacity float64
	isMute   bool
}

func (d smallDisk) Load() (map[string]float64, map[member.Partition]map[string]float64, error) {
	if d.isMute {
		return nil, nil, errors.New("the disk cannot be measured")
	}
	own, partitions, err := d.broker.Load()
	own["capacity"] = d.capacity
	return own, partitions, err
}

// A full broker keeps departed data for 10 minutes, so its reports stay at 90% throughout this test.
func TestBalancingWithRealReports(t *testing.T) {
	const partitions, size = 12, 75_000
	veena := startVeena(t)
	api, err := client.New(veena)
	check(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	defer cancel()
	start := func(id string, capacity float64, isMute bool) {
		config := member.Config{Veena: veena, ID: id, Dir: t.TempDir()}
		disk := smallDisk{&broker{id: id, dir: config.Dir}, capacity, isMute}
		startBroker(t, config, disk, disk.broker)
	}
	shows := func(r client.Request, text string) func() bool {
		return func() bool {
			var body json.RawMessage
			time.Sleep(100 * time.Millisecond)
			return api.Do(ctx, r, &body) == nil && strings.Contains(string(body), text)
		}
	}

	start("full", 1e6, false)
	topic, err := api.CreateTopic(ctx, client.Topic{Name: "t", Partitions: partitions, Replicas: 1})
	check(t, err)
	routes, err := api.WatchRoutes(ctx, topic.Name)
	check(t, err)
	value := strings.Repeat("x", size/5) + "\n"
	var clients []*partitionClient
	for p := range partitions {
		clients = append(clients, &partitionClient{routes: routes, timeout: time.Minute,
			partition: member.Partition{Topic: topic.Name, TopicID: topic.ID, Number: p}})
		check(t, clients[p].produce(ctx, strings.NewReader(strings.Repeat(value, 5)), io.Discard))
	}
	eventually(t, "health names the full disk", shows(client.Request{Path: "/v1/health"}, "full (90%)"))

	start("mute", 1e5, true)
	start("large", 2e6, false)
	plan := client.Request{Method: "POST", Path: "/v1/policies/rebalance/try", Body: struct{}{}}
	owned := func(id string) (count int) {
		for _, route := range routes.Table().Routes {
			if route.Leader == id {
				count++
			}
		}
		return count
	}
	eventually(t, "the large disk has its share", func() bool { return owned("large") >= 8 })
	eventually(t, "the balancer waits for the deletion", shows(plan, "waiting: full has yet to free"))
	if owned("full") != 4 || owned("mute") != 0 {
		t.Fatal("partitions moved beyond the even share, or to the broker without a report:", routes.Table().Routes)
	}
	for _, c := range clients {
		var out strings.Builder
		check(t, c.consume(ctx, 0, false, &out))
		if out.Len() < size {
			t.Fatalf("%s has %d of %d bytes", c.partition, out.Len(), size)
		}
	}
}
