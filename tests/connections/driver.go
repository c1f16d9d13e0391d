// The Go client under situations.py, which describes the commands. With a topic as its argument, it is a worker for
// leases_spec.lua instead.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"veena/client"
	"veena/worker"
)

func send(c *client.Client, command string) string {
	var result struct{ Node string }
	r, do, timeout := client.Request{Path: "/v1/read"}, c.Do, 2*time.Second
	switch command {
	case "write":
		r = client.Request{Method: http.MethodPost, Path: "/v1/write", Body: struct{}{}}
	case "beat":
		r = client.Request{Method: http.MethodPost, Path: "/v1/beat", Body: struct{}{}, KeepsLease: true,
			Header: http.Header{"X-Veena-Session": {"m:1"}}}
	case "register":
		r = client.Request{Method: http.MethodPost, Path: "/v1/register", Body: struct{}{}, KeepsLease: true}
	case "retry":
		do = c.Retry
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := do(ctx, r, &result); err != nil {
		return fmt.Sprint("error ", err)
	}
	return result.Node
}

func work(ctx context.Context, _ worker.Shard) error {
	fmt.Println("has a lease")
	<-ctx.Done()
	fmt.Println("lost its lease")
	return nil
}

func main() {
	config, err := client.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	if len(os.Args) > 1 && os.Args[1] == "--scripted" {
		if err := runScripted(config); err != nil {
			log.Fatal(err)
		}
		return
	}
	if len(os.Args) > 1 {
		options := worker.Config{Veena: config, Topics: os.Args[1:2], Name: os.Args[1]}
		log.Fatal(worker.Run(context.Background(), options, work))
	}
	c, err := client.New(config)
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() != "watch" {
			fmt.Println(send(c, lines.Text()))
			continue
		}
		go func() {
			for ; ; time.Sleep(100 * time.Millisecond) {
				log.Print(c.Watch(context.Background(), client.Request{Path: "/v1/watch"}, func(client.Event) error { return nil }))
			}
		}()
		fmt.Println("started")
	}
}
