package main

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"veena/client"
)

const (
	password   = "only this test knows it"
	setUpLimit = time.Minute
	clusterOff = 100 // from a server's HTTP port to its cluster port
)

type object = map[string]any

// A fleet is three servers and five brokers. Its topic "t" has three partitions with three replicas each, so that some
// broker only follows. Some cells add a partition to move, in "u", one with two replicas, in "m", one with
// write_without_lease, in "w", or two that every broker holds, in "l".
type fleet struct {
	dir, host        string
	servers, brokers []*process
	workerHost       *process // It is never started, and stands for the workers in the network.
	network          network
	admin            *client.Client // Like the producers, it bypasses the proxies.
}

type assignment struct {
	Topic     string
	TopicID   string `json:"topic_id"`
	Partition int
	Owner     string `json:"owner_id"`
	Target    string `json:"target_id"`
	Replicas  []struct {
		ID     string
		InSync bool `json:"in_sync"`
	}
}

func (f *fleet) processes() []*process { return append(f.servers[:3:3], f.brokers...) }

func (f *fleet) find(id string) *process {
	for _, p := range f.processes() {
		if p.id == id {
			return p
		}
	}
	return nil
}

func address(host string, port int) string { return fmt.Sprintf("%s:%d", host, port) }

func (f *fleet) client(servers ...*process) (*client.Client, error) {
	config := client.Config{User: "admin", Password: password}
	for _, p := range servers {
		config.URLs = append(config.URLs, "http://"+address(f.host, p.port))
	}
	return client.New(config)
}

func retry(limit time.Duration, attempt func() error) (err error) {
	for deadline := time.Now().Add(limit); ; time.Sleep(100 * time.Millisecond) {
		if err = attempt(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

func request(c *client.Client, method, path string, body, result any) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return c.Do(ctx, client.Request{Method: method, Path: path, Body: body}, result)
}

func (f *fleet) call(method, path string, body, result any) error {
	return retry(setUpLimit, func() error {
		if err := request(f.admin, method, path, body, result); !strings.HasSuffix(client.Code(err), "_exists") {
			return err
		}
		return nil
	})
}

func assignments(c *client.Client) ([]assignment, error) {
	var list struct{ Assignments []assignment }
	err := request(c, "GET", "/v1/assignments", nil, &list)
	return list.Assignments, err
}

func newFleet(dir string) *fleet {
	subnet := fmt.Sprintf("127.%d.%d.", 1+rand.Intn(250), rand.Intn(250))
	f := &fleet{dir: dir, host: subnet + "200", network: network{faults: map[linkFault]impairment{}}}
	f.workerHost = &process{id: "workers", host: subnet + "9"}
	var peers, urls []string
	for i := 1; i <= 8; i++ {
		p := &process{id: fmt.Sprint("n", i), isServer: i <= 3, host: fmt.Sprint(subnet, i), port: 17000 + i}
		if p.isServer {
			f.servers = append(f.servers, p)
			peers = append(peers, p.id+"@"+address(p.id+".test", p.port+clusterOff))
			urls = append(urls, "http://"+address(p.id+".test", p.port))
		} else {
			p.id, f.brokers = fmt.Sprint("b", i-3), append(f.brokers, p)
		}
		p.dir = filepath.Join(dir, p.id)
	}
	for _, p := range f.servers {
		p.preload = *libraries + "/faults.so " + *libraries + "/resolver.so"
		p.argv = []string{*veenad, "--id", p.id, "--data", p.dir, "--peers", strings.Join(peers, ","),
			"--http", address(f.host, p.port), "--cluster", address(f.host, p.port+clusterOff),
			"--advertise-cluster", address(p.id+".test", p.port+clusterOff),
			"--advertise-http", address(p.id+".test", p.port), "--own-partitions", "off",
			"--admin-password-file", dir + "/password", "--cluster-secret-file", dir + "/password", "--log-format", "text",
			"--allow-insecure"} // A server cannot tell that the names resolve to loopback.
	}
	for i, p := range f.brokers {
		// Each broker starts on another server.
		own := append(urls[i%3:3:3], urls[:i%3]...)
		p.argv = []string{*broker, "serve", "--id", p.id, "--dir", p.dir, "--listen", address(f.host, p.port),
			"--addr", address(p.id+".test", p.port), "--url", strings.Join(own, ","), "--token-file", dir + "/token"}
	}
	return f
}

func (f *fleet) connect() error {
	for _, from := range f.processes() {
		from.setDisk(impairment{})
		from.setResolver(impairment{})
		for _, to := range f.processes() {
			kind, port := "replication", to.port
			if from.isServer {
				kind, port = "raft", to.port+clusterOff
			} else if to.isServer {
				kind = "reports"
			}
			if err := f.network.connect(from, to, kind, address(from.host, port), address(f.host, port)); err != nil {
				return err
			}
		}
	}
	return nil
}

func startAll(processes []*process) error {
	for _, p := range processes {
		if err := p.start(); err != nil {
			return err
		}
	}
	return nil
}

// waitServing returns once there are that many partitions, and every replica is in sync.
func (f *fleet) waitServing(partitions int) error {
	return retry(setUpLimit, func() error {
		var h health
		list, err := assignments(f.admin)
		if err == nil {
			err = request(f.admin, "GET", "/v1/health", nil, &h)
		}
		if err == nil && (h.Status != "healthy" || h.Members.Alive < len(f.processes()) || len(list) < partitions) {
			err = fmt.Errorf("the fleet is not healthy: %v", h.Reasons)
		}
		return err
	})
}

func (f *fleet) start() (err error) {
	var login struct{ Token string }
	settings := object{"failover_after_s": *failoverSeconds, "replica_stall_s": 3 * *failoverSeconds / 2,
		"dead_after_s": 3 * *failoverSeconds, "move_stall_s": 6 * *failoverSeconds}
	for _, step := range []func() error{
		func() error { return os.WriteFile(f.dir+"/password", []byte(password), 0o600) },
		f.connect,
		func() error { return startAll(f.servers) },
		func() error { f.admin, err = f.client(f.servers...); return err },
		func() error { return f.call("PATCH", "/v1/settings", settings, nil) },
		func() error { // A balanced leadership would look like a healthy broker that was replaced.
			return f.call("PATCH", "/v1/policies/rebalance", object{"params": object{"leaders": "off"}}, nil)
		},
		func() error {
			return f.call("POST", "/v1/users", object{"username": "broker", "password": password,
				"grants": []object{{"action": "member", "patterns": []string{"b*"}}}}, nil)
		},
		func() error { return f.call("POST", "/v1/tokens", object{"username": "broker"}, &login) },
		func() error { return os.WriteFile(f.dir+"/token", []byte(login.Token), 0o600) },
		func() error { return startAll(f.brokers) },
		func() error { return f.waitServing(0) },
		func() error {
			return f.call("POST", "/v1/topics", object{"name": "t", "partitions": 3, "replicas": 3, "min_in_sync": 2}, nil)
		},
		func() error { return f.waitServing(3) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (f *fleet) stop() {
	for _, p := range f.processes() {
		p.signal(syscall.SIGKILL)
	}
	f.network.close()
	if f.admin != nil {
		f.admin.Close()
	}
}
