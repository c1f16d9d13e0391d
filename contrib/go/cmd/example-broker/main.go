// Example-broker is a partitioned, replicated log on top of veena, with a producer and a consumer.
//
//	example-broker serve --id b1 --dir data/b1 --listen 127.0.0.1:9092
//	example-broker produce TOPIC PARTITION <lines
//	example-broker consume TOPIC PARTITION
//
// It is meant to be read and copied. Start with broker.go, the follower's side, and server.go, the leader's.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"veena/client"
	"veena/member"
)

func main() {
	if len(os.Args) < 2 || os.Args[1] != "serve" && os.Args[1] != "produce" && os.Args[1] != "consume" {
		fmt.Fprintln(os.Stderr, "usage: example-broker serve|produce|consume [options]; -h lists the options")
		os.Exit(2)
	}
	command, flags := os.Args[1], flag.NewFlagSet(os.Args[1], flag.ExitOnError)
	veena, err := client.ConfigFromEnv()
	if err != nil {
		exitWith(err)
	}
	flags.Func("url", "veena's servers, as `URL,URL` (default $VEENA_URL, or http://127.0.0.1:7942)", func(text string) error {
		veena.URLs = strings.Split(text, ",")
		return nil
	})
	flags.StringVar(&veena.TokenFile, "token-file", veena.TokenFile, "read a bearer token from this `file`")
	flags.StringVar(&veena.CAFile, "cacert", veena.CAFile, "trust the CA certificates in this `file`")
	run := runClient
	if command == "serve" {
		run = runBroker
	}
	if err := run(flags, &veena); err != nil {
		exitWith(err)
	}
}

func exitWith(err error) {
	fmt.Fprintln(os.Stderr, "example-broker:", err)
	os.Exit(1)
}

func usage(flags *flag.FlagSet, problem string) {
	fmt.Fprintln(os.Stderr, "example-broker:", problem)
	flags.PrintDefaults()
	os.Exit(2)
}

func runBroker(flags *flag.FlagSet, veena *client.Config) error {
	config := member.Config{Tags: map[string]string{}, ReportsProgress: true, PacesCopies: true, Dialer: &dialer}
	flags.StringVar(&config.ID, "id", "", "the broker's stable `name`")
	flags.StringVar(&config.Dir, "dir", "", "the data `directory`")
	flags.StringVar(&config.Addr, "addr", "", "the `host:port` that others connect to (default: that of --listen)")
	flags.DurationVar(&config.Keep, "keep", 10*time.Minute, "how long to keep data that is no longer assigned")
	flags.BoolVar(&config.AcceptDataLoss, "accept-data-loss", false, "register a new disk")
	flags.BoolVar(&config.Fresh, "fresh", false, "reuse the id of a removed member, with an empty disk")
	flags.Func("tag", "a tag for policies, as `key=value`; repeatable", func(text string) error {
		key, value, ok := strings.Cut(text, "=")
		if config.Tags[key] = value; !ok {
			return errors.New("expected key=value")
		}
		return nil
	})
	listen := flags.String("listen", "127.0.0.1:9092", "serve clients and brokers at this `host:port`")
	probes := flags.String("http", "", "serve /healthz and /readyz at this `host:port`")
	if _ = flags.Parse(os.Args[2:]); config.ID == "" || config.Dir == "" || flags.NArg() > 0 {
		usage(flags, "serve needs --id and --dir, and takes no arguments")
	}
	if config.Veena = *veena; config.Addr == "" {
		config.Addr = *listen
	}

	b := &broker{id: config.ID, dir: config.Dir}
	m, err := member.New(config, b)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		return err
	}
	go (&server{b, m}).serve(listener)
	if *probes != "" {
		if err := serveProbes(*probes, m); err != nil {
			return err
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err = m.Run(ctx); client.Code(err) == "store_changed" {
		return fmt.Errorf("%w; --accept-data-loss also overrides this", err)
	}
	return err
}

func serveProbes(addr string, m *member.Member) error {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := m.Ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	go func() { log.Print((&http.Server{Handler: mux, ReadHeaderTimeout: requestTimeout}).Serve(listener)) }()
	return nil
}

func runClient(flags *flag.FlagSet, veena *client.Config) error {
	timeout := flags.Duration("timeout", time.Minute, "give up on a request after this long")
	offset, follow := new(int64), new(bool)
	if flags.Name() == "consume" {
		flags.Int64Var(offset, "from", 0, "start at this `offset`")
		flags.BoolVar(follow, "follow", false, "wait for new records")
	}
	_ = flags.Parse(os.Args[2:]) // It exits on an error.
	topic := flags.Arg(0)
	number, err := strconv.Atoi(flags.Arg(1))
	if err != nil || flags.NArg() != 2 {
		usage(flags, flags.Name()+" needs TOPIC and PARTITION, after the options")
	}
	api, err := client.New(*veena)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	giveUp := time.AfterFunc(*timeout, cancel)
	routes, err := api.WatchRoutes(ctx, topic)
	if giveUp.Stop(); err != nil {
		return err
	}
	table := routes.Table()
	if number < 0 || number >= len(table.Routes) {
		return fmt.Errorf("%s has no partition %d", topic, number)
	}
	c := &partitionClient{routes: routes, timeout: *timeout,
		partition: member.Partition{Topic: topic, TopicID: table.TopicID, Number: number}}
	if flags.Name() == "produce" {
		return c.produce(ctx, os.Stdin, os.Stdout)
	}
	return c.consume(ctx, *offset, *follow, os.Stdout)
}
