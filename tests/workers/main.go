// Timed-worker does no work. It logs when each callback starts and returns, for bench.lua.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"veena/client"
	"veena/worker"
)

func main() {
	name, urls, tokenFile, path := os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		log.Fatal(err)
	}
	note := func(event string, shard worker.Shard) {
		if _, err := fmt.Fprintln(out, event, name, shard.Number, shard.Token, time.Now().UnixMicro()); err != nil {
			log.Fatal(err)
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	config := worker.Config{Veena: client.Config{URLs: strings.Split(urls, ","), TokenFile: tokenFile},
		Topics: []string{"jobs"}, Name: name}
	err = worker.Run(ctx, config, func(ctx context.Context, shard worker.Shard) error {
		note("start", shard)
		<-ctx.Done()
		note("stop", shard)
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}
