// Example-worker serves the shards of a stateless topic, in the way that `veena conformance --worker` expects.
//
//	VEENA_URL=http://127.0.0.1:7942 WORKER_TOPIC=jobs WORKER_NAME=w1 WORKER_LOG=/dev/stdout example-worker
//
// With WORKER_WARM_S, each shard first warms up for that many seconds.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"veena/client"
	"veena/worker"
)

const step = 100 * time.Millisecond

// work stands for real work: each step takes some time, and ends with a write that carries the token.
func work(ctx context.Context, out io.Writer, name string, shard worker.Shard) error {
	for ctx.Err() == nil {
		worker.Alive(ctx)
		for isBlocked() { // This stands for a long job that ignores its context.
			time.Sleep(step)
			fmt.Fprintln(out, name, shard.Topic, shard.Number, shard.Token, "blocked")
		}
		time.Sleep(step)
		if _, err := fmt.Fprintln(out, name, shard.Topic, shard.Number, shard.Token); err != nil {
			return err
		}
	}
	return nil
}

func isBlocked() bool {
	_, err := os.Stat(os.Getenv("WORKER_BLOCK"))
	return err == nil
}

// runWarm stands for a worker whose shards need that long to load their state.
func runWarm(ctx context.Context, config worker.Config, seconds string, serve worker.Func) error {
	duration, err := time.ParseDuration(seconds + "s")
	if err != nil {
		return fmt.Errorf("WORKER_WARM_S: %w", err)
	}
	config.HandoverWait = time.Minute + 10*duration
	warmer := worker.Warmer[time.Time]{Warm: func(ctx context.Context, _ worker.Shard) (time.Time, error) {
		select {
		case loadedAt := <-time.After(duration):
			return loadedAt, nil
		case <-ctx.Done():
			return time.Time{}, ctx.Err()
		}
	}}
	return worker.RunWarm(ctx, config, warmer, func(ctx context.Context, shard worker.Shard, loadedAt time.Time) error {
		log.Printf("%s/%d catches up with the last %v", shard.Topic, shard.Number, time.Since(loadedAt))
		return serve(ctx, shard)
	})
}

func main() {
	out, err := os.OpenFile(os.Getenv("WORKER_LOG"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		log.Fatal("WORKER_LOG: ", err)
	}
	veena, err := client.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	config := worker.Config{
		Veena:          veena,
		Topics:         []string{os.Getenv("WORKER_TOPIC")},
		Name:           os.Getenv("WORKER_NAME"),
		ReportsRunning: true,
		Watchdog:       30 * time.Second,
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	serve := func(ctx context.Context, shard worker.Shard) error {
		log.Printf("%s/%d starts with the labels %v", shard.Topic, shard.Number, shard.Labels.Map())
		worker.Running(ctx) // A real worker would first connect to its database.
		return work(ctx, out, config.Name, shard)
	}
	if seconds := os.Getenv("WORKER_WARM_S"); seconds != "" {
		err = runWarm(ctx, config, seconds, serve)
	} else {
		err = worker.Run(ctx, config, serve)
	}
	if err != nil {
		log.Fatal(err)
	}
}
