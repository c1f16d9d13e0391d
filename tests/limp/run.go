package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"veena/client"
)

type health struct {
	Status, Leader string
	Members        struct{ Alive int }
	Reasons        []struct{ Code, Severity, Message, Server string }
}

// A sample is what an operator would have seen at one moment.
type sample struct {
	at          time.Time
	health      *health // nil: the server did not respond
	assignments []assignment
	members     []struct {
		ID, Fault string
		Avoided   bool
		Withheld  struct {
			InSync bool `json:"in_sync"`
		}
	}
}

func (s sample) isSetAside(id string) bool {
	for _, m := range s.members {
		if m.ID == id {
			return m.Withheld.InSync
		}
	}
	return false
}

func (s sample) isOutOfSync(partition assignment, id string) bool {
	for _, a := range s.assignments {
		for _, replica := range a.Replicas {
			if a.Topic == partition.Topic && a.Partition == partition.Partition && replica.ID == id {
				return !replica.InSync
			}
		}
	}
	return false
}

// A run is one cell, and what was observed.
type run struct {
	cell       cell
	fleet      *fleet
	parts      map[string][]*process
	faulty     map[string]bool
	before     []assignment
	producers  []*producer
	samples    []sample
	start, end time.Time // of the fault
	lost       int
	workers    workerGroup
	stopped    int32         // shards, by the end of the fault
	overslept  time.Duration // the most that this program ran late
}

func (r *run) hasMove() bool { return r.cell[0].isOfMove() }

var ownerParts = map[string]string{"t": "leader", "u": "move-source", "m": "mirrored-leader"}

func (r *run) chooseParts() (err error) {
	f := r.fleet
	var h health
	if r.before, err = assignments(f.admin); err != nil {
		return err
	} else if err = f.call("GET", "/v1/health", nil, &h); err != nil {
		return err
	}
	leads := map[string]bool{}
	r.parts = map[string][]*process{"all-servers": f.servers, "dns": f.processes()}
	for _, p := range f.servers {
		r.parts[map[bool]string{true: "leading-server", false: "following-server"}[p.id == h.Leader]] = []*process{p}
	}
	for _, a := range r.before {
		leads[a.Owner] = leads[a.Owner] || a.Topic == "t"
		r.parts[ownerParts[a.Topic]] = []*process{f.find(a.Owner)}
	}
	for _, a := range r.before {
		for _, replica := range a.Replicas {
			if !leads[replica.ID] && a.Topic == "t" {
				r.parts["follower"] = []*process{f.find(replica.ID)}
			} else if replica.ID != a.Owner && a.Topic == "m" {
				r.parts["sole-follower"] = []*process{f.find(replica.ID)}
			}
		}
	}
	for _, a := range r.before {
		if a.Topic == "l" {
			r.parts["link"] = append(r.parts["link"], f.find(a.Owner))
		}
	}
	for _, p := range f.brokers {
		if r.hasMove() && p != r.parts["move-source"][0] {
			r.parts["move-target"] = []*process{p}
		}
	}
	for _, fault := range r.cell {
		if r.parts[fault.part] == nil {
			return errors.New("the fleet has no " + fault.part)
		}
		for _, p := range r.parts[fault.part] {
			r.faulty[p.id] = r.faulty[p.id] || fault.part != "dns"
		}
	}
	return nil
}

func (r *run) setUp(ctx context.Context) error {
	f := r.fleet
	err := f.start()
	var topic object
	if r.hasMove() {
		topic = object{"name": "u", "partitions": 1, "replicas": 1}
	} else if r.cell[0].isOfMirror() {
		topic = object{"name": "m", "partitions": 1, "replicas": 2, "min_in_sync": 1}
	} else if r.cell[0].part == "link" { // The two leaders follow each other.
		topic = object{"name": "l", "partitions": 2, "replicas": len(f.brokers), "min_in_sync": 2}
	} else if len(r.cell) == 1 && r.cell[0].isOfServer() {
		topic = object{"name": "w", "partitions": 1, "replicas": 3, "min_in_sync": 2, "write_without_lease": true}
	}
	if err == nil && topic != nil {
		if err = f.call("POST", "/v1/topics", topic, nil); err == nil {
			err = f.waitServing(3 + topic["partitions"].(int))
		}
	}
	if err == nil {
		err = r.chooseParts()
	}
	if err == nil {
		err = r.workers.start(f, *workers)
	}
	for i := 0; err == nil && i < len(r.before); i++ {
		p := &producer{fleet: f, partition: r.before[i]}
		r.producers = append(r.producers, p)
		err = retry(setUpLimit, func() error {
			// The producers start on different servers.
			c, err := f.client(append(f.servers[i%3:3:3], f.servers[:i%3]...)...)
			if err == nil {
				p.routes, err = c.WatchRoutes(ctx, p.partition.Topic)
			}
			return err
		})
	}
	return err
}

func (r *run) observe(ctx context.Context, c *client.Client) {
	for ctx.Err() == nil {
		s, wake := sample{health: &health{}}, time.Now().Add(hundredths(2))
		if time.Sleep(time.Until(wake)); time.Since(wake) > r.overslept {
			r.overslept = time.Since(wake)
		}
		if request(c, "GET", "/v1/health", nil, s.health) != nil {
			s.health = nil
		}
		s.at = time.Now()
		if s.assignments, _ = assignments(c); s.assignments != nil { // Without them, this sample blames no broker.
			_ = request(c, "GET", "/v1/cluster/members", nil, &struct{ Members any }{&s.members})
		}
		r.samples = append(r.samples, s)
	}
}

// execute runs the fault, heals it, and reads the partitions back.
func (r *run) execute() error {
	f := r.fleet
	defer f.stop()
	defer r.workers.stop()
	watching, cancel := context.WithCancel(context.Background())
	defer cancel()
	if err := r.setUp(watching); err != nil {
		return fmt.Errorf("set-up: %w", err)
	}
	witness := f.servers[0]
	for _, p := range f.servers {
		if !r.faulty[p.id] {
			witness = p
		}
	}
	c, err := f.client(witness)
	if err != nil {
		return err
	}
	defer c.Close()

	var tasks sync.WaitGroup
	spawn := func(task func()) {
		tasks.Go(task)
	}
	r.start = time.Now().Add(hundredths(55)) // A new controller gives the brokers time to find it before it blames one.
	if r.end = r.start.Add(hundredths(350)); r.hasMove() {
		r.end = r.start.Add(hundredths(800))
	} else if r.cell.matches(slowBroker) {
		r.end = r.start.Add(hundredths(450))
	}
	ctx, stop := context.WithDeadline(watching, r.end)
	defer stop()
	for _, p := range r.producers {
		spawn(func() { p.run(ctx) })
	}
	time.Sleep(time.Until(r.start))
	spawn(func() { r.observe(ctx, c) })
	for _, fault := range r.cell {
		spawn(func() { fault.inject(ctx, f, r.parts[fault.part]) })
	}
	if r.hasMove() {
		time.Sleep(hundredths(1))
		err = f.call("POST", "/v1/topics/u/partitions/0/move", object{"target": r.parts["move-target"][0].id}, nil)
	}
	tasks.Wait()
	r.stopped = r.workers.stopped.Load()
	for i := 0; err == nil && i < len(r.producers); i++ {
		var lost int
		lost, err = r.producers[i].countLost()
		if r.lost += lost; err == nil {
			err = r.producers[i].writeAgain()
		}
	}
	return err
}

func runCell(c cell) (v verdict) {
	dir, err := os.MkdirTemp(*parentDir, "veena-limp-")
	if err != nil {
		return verdict{failures: []string{err.Error()}}
	}
	r := &run{cell: c, fleet: newFleet(dir), faulty: map[string]bool{}}
	if err := r.execute(); err != nil {
		v.failures = []string{err.Error()}
	} else {
		v = r.evaluate()
	}
	if len(v.failures) > 0 && r.overslept > lateAfter()/10 {
		v.failures = append(v.failures, fmt.Sprint("the machine is busy: a timer was late by ", r.overslept.Round(time.Millisecond)))
	}
	if len(v.failures) > 0 {
		v.failures = append(v.failures, r.keepLogs())
	}
	if err := os.RemoveAll(dir); err != nil {
		v.failures = append(v.failures, err.Error())
	}
	return v
}
