// Idle-workers runs many workers without work in one process, for tests/bench/idle_workers.lua. It prints a line when
// a shard starts or stops.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"veena/client"
	"veena/worker"
)

func work(ctx context.Context, _ worker.Shard) error {
	fmt.Println("start")
	<-ctx.Done()
	fmt.Println("stop")
	return nil
}

func main() {
	urls, token := strings.Split(os.Args[1], ","), os.Args[2]
	count, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	for i := 0; i < count; i++ {
		first := i % len(urls)
		rotated := append(append([]string{}, urls[first:]...), urls[:first]...)
		config := worker.Config{Veena: client.Config{URLs: rotated, Token: token}, Topics: []string{"jobs"},
			Name: fmt.Sprint("w", i)}
		go func() { log.Fatal(worker.Run(context.Background(), config, work)) }()
		time.Sleep(9 * time.Second / time.Duration(count))
	}
	select {}
}
