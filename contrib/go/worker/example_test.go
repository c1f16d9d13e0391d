package worker_test

import (
	"context"
	"log"
	"os/signal"
	"syscall"

	"veena/client"
	"veena/worker"
)

func ExampleRun() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	config := worker.Config{Veena: client.Config{URLs: []string{"https://n1:7942"}, TokenFile: "token"},
		Topics: []string{"jobs"}}
	err := worker.Run(ctx, config, func(ctx context.Context, shard worker.Shard) error {
		log.Printf("own %d of %d with token %d", shard.Number, shard.Count, shard.Token)
		<-ctx.Done()
		return nil
	})
	if err != nil {
		log.Print(err)
	}
}
