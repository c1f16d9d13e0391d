package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"veena/client"
	"veena/worker"
)

var (
	warmups   atomic.Int64
	errNested = fmt.Errorf("%s: %w", strings.Repeat("outer ", 50), errors.New("the database is down"))
)

func isOpen() bool {
	_, err := os.Stat(os.Getenv("GATE"))
	return err == nil
}

func warmAsScripted(ctx context.Context, shard worker.Shard) (int64, error) {
	number := warmups.Add(1)
	fmt.Println("warm", number)
	if shard.Labels.Get("warm") == "fail" {
		return 0, errNested
	}
	for ; !isOpen(); time.Sleep(10 * time.Millisecond) {
		if ctx.Err() != nil && shard.Labels.Get("warm") != "stubborn" {
			fmt.Println("cancel", number)
			return 0, ctx.Err()
		}
	}
	return number, nil
}

func workAsScripted(ctx context.Context, shard worker.Shard, warmed int64) error {
	fmt.Println("start", shard.Token, warmed)
	switch shard.Labels.Get("work") {
	case "fail":
		return errNested
	case "block":
		time.Sleep(100 * time.Second)
	}
	<-ctx.Done()
	fmt.Println("stop", shard.Token)
	for shard.Labels.Get("work") == "stubborn" && !isOpen() {
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}

// runScripted is the Go worker under shards.py, which describes its behaviour.
func runScripted(veena client.Config) error {
	options := strings.Fields(os.Getenv("OPTIONS"))
	config := worker.Config{Veena: veena, Topics: []string{"jobs"}, OutliveLease: slices.Contains(options, "outlive"),
		Load: func(worker.Shard) map[string]float64 { return map[string]float64{"jobs_per_s": 1.5} }}
	if slices.Contains(options, "timeout") {
		config.WarmTimeout = 500 * time.Millisecond
	}
	if slices.Contains(options, "hurry") {
		config.HandoverWait = 100 * time.Millisecond
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if !slices.Contains(options, "warm") {
		return worker.Run(ctx, config, func(ctx context.Context, shard worker.Shard) error {
			return workAsScripted(ctx, shard, 0)
		})
	}
	discard := func(_ worker.Shard, number int64) { fmt.Println("discard", number) }
	return worker.RunWarm(ctx, config, worker.Warmer[int64]{Warm: warmAsScripted, Discard: discard}, workAsScripted)
}
