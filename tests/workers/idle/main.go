// Idle-workers runs many workers without work in one process, for the benchmarks in tests/bench. It prints a line
// when a shard starts or stops. The workers join one by one, and SIGHUP replaces one after another.
//
// Its arguments are the URLs, a token, the number of workers, their topic, in which # stands for a worker's number,
// and the prefix of their names.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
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

// joinEvery is no divisor of the heartbeat interval, so the workers' heartbeats are spread over it.
const joinEvery = 73 * time.Millisecond

// start runs a worker. The function that it returns stops the worker, and waits until that has left.
func start(urls []string, token string, number int) (stop func()) {
	first := number % len(urls)
	rotated := slices.Concat(urls[first:], urls[:first])
	topic := strings.ReplaceAll(os.Args[4], "#", strconv.Itoa(number))
	config := worker.Config{Veena: client.Config{URLs: rotated, Token: token}, Topics: []string{topic},
		Name: fmt.Sprint(os.Args[5], number)}
	ctx, cancel := context.WithCancel(context.Background())
	hasLeft := make(chan struct{})
	go func() {
		if err := worker.Run(ctx, config, work); err != nil {
			log.Fatal(err)
		}
		close(hasLeft)
	}()
	time.Sleep(joinEvery)
	return func() {
		cancel()
		<-hasLeft
	}
}

func main() {
	urls, token := strings.Split(os.Args[1], ","), os.Args[2]
	count, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	stops := make([]func(), count)
	for i := range stops {
		stops[i] = start(urls, token, i)
	}
	fmt.Println("joined")
	<-hangup
	for i, stop := range stops {
		start(urls, token, count+i)
		stop()
	}
	fmt.Println("been replaced")
	select {}
}
