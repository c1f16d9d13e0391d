package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"sync"
	"sync/atomic"

	"veena/client"
	"veena/worker"
)

// A workerGroup runs inside this program, but reaches the servers through the proxies. Each worker has a topic of its
// own with one shard, so that no rebalance has a reason to stop one.
type workerGroup struct {
	started atomic.Int32
	stopped atomic.Int32
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (g *workerGroup) work(ctx context.Context, _ worker.Shard) error {
	g.started.Add(1)
	<-ctx.Done()
	g.stopped.Add(1)
	return nil
}

// start returns once every shard runs.
func (g *workerGroup) start(f *fleet, count int) error {
	var urls []string
	for _, p := range f.servers {
		listen := address(f.workerHost.host, p.port)
		if err := f.network.connect(f.workerHost, p, "reports", listen, address(f.host, p.port)); err != nil {
			return err
		}
		urls = append(urls, "http://"+listen)
	}
	var ctx context.Context
	ctx, g.cancel = context.WithCancel(context.Background())
	failures := make(chan error, count)
	for i := range count {
		topic := fmt.Sprint("jobs", i)
		if err := f.call("POST", "/v1/topics", object{"name": topic, "partitions": 1, "stateless": true}, nil); err != nil {
			return err
		}
		// Each worker starts on another server. It must not learn their names, which only the fleet's resolver knows.
		config := worker.Config{Topics: []string{topic}, Name: fmt.Sprint("w", i), Log: log.New(io.Discard, "", 0),
			Veena: client.Config{URLs: append(urls[i%3:3:3], urls[:i%3]...), User: "admin", Password: password,
				DisableLearning: true}}
		g.running.Go(func() {
			failures <- worker.Run(ctx, config, g.work)
		})
	}
	err := retry(setUpLimit, func() error {
		if int(g.started.Load()) < count {
			return errors.New("the shards did not start")
		}
		return nil
	})
	if err != nil && len(failures) > 0 {
		return <-failures
	}
	return err
}

func (g *workerGroup) stop() {
	if g.cancel != nil {
		g.cancel()
	}
	g.running.Wait()
}
