// Command fleet simulates the brokers of `make bench-fleet` and `make bench-controllers`. They follow
// docs/reference/protocol.md, store nothing, copy instantly by default and get no writes.
//
// It serves commands on loopback, as Commands.java does: GET /NAME/1/2 responds when the command has finished.
package main

import (
	"flag"
	"fmt"
	"log"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxBrokers = 10000
	creators   = 64
	patience   = 10 * time.Minute
)

var (
	commandPort   = flag.Int("port", 0, "serve commands on this `port`")
	authorization = flag.String("authorization", "", "the `value` of the Authorization header")
	reportsLoad   = flag.Bool("load", false, "send load reports")
	copyTime      = flag.Duration("copy-time", 0, "how long a new replica takes to catch up")
	minInSync     = flag.Int("min-in-sync", 2, "of the new topics")
)

// fleet has what the brokers know together. Real brokers learn of each other from their fetches.
var fleet struct {
	brokers [maxBrokers]broker
	joins   atomic.Int64
	topics  atomic.Int64
	created atomic.Int64 // partitions
	led     tally        // partitions whose leader is up
	ready   tally        // of those, the ones that only an absent follower could hold up
	reports atomic.Int64
	copies  atomic.Int64 // new replicas that were reported as caught up
	changed atomic.Int64 // when an assignment last arrived, in Unix milliseconds
}

// Two brokers can claim a partition at the same time, since their watches are not in step.
type claims struct{ led, ready atomic.Int32 }

var (
	claimsByKey = map[string]*claims{}
	claimsLock  sync.Mutex
)

func claimsOf(key string) *claims {
	claimsLock.Lock()
	defer claimsLock.Unlock()
	if claimsByKey[key] == nil {
		claimsByKey[key] = &claims{}
	}
	return claimsByKey[key]
}

// A tally counts the partitions that have a claim.
type tally struct{ count atomic.Int64 }

func (t *tally) add(claims *atomic.Int32, delta int32) {
	if now := claims.Add(delta); now == 0 || now == 1 && delta > 0 {
		t.count.Add(int64(delta))
	}
}

func isWritable() bool {
	for i := range fleet.brokers {
		if b := &fleet.brokers[i]; b.awaited.Load() > 0 && !b.isUp.Load() {
			return false
		}
	}
	return fleet.ready.count.Load() == fleet.created.Load()
}

func await(what string, isDone func() bool) {
	for deadline := time.Now().Add(patience); !isDone(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			log.Fatalf("timed out waiting for %s: of %d partitions, %d are led and %d ready", what,
				fleet.created.Load(), fleet.led.count.Load(), fleet.ready.count.Load())
		}
	}
}

// each calls work(0) to work(count-1), `width` at a time.
func each(count, width int, work func(int)) {
	var next atomic.Int64
	var group sync.WaitGroup
	for range width {
		group.Go(func() {
			for n := int(next.Add(1)) - 1; n < count; n = int(next.Add(1)) - 1 {
				work(n)
			}
		})
	}
	group.Wait()
}

func create(count, partitions, replicas int) {
	fleet.created.Add(int64(count * partitions))
	each(count, creators, func(int) {
		body := fmt.Sprintf(`{"name":"topic-%06d","partitions":%d,"replicas":%d,"min_in_sync":%d}`,
			fleet.topics.Add(1), partitions, replicas, *minInSync)
		call("/v1/topics", "", body, "topic_exists") // A repeated request finds the topic.
	})
	await("the new partitions", isWritable)
}

func run(name string, args []int) (result any, isKnown bool) {
	forBrokers := func(work func(*broker)) { each(len(args), 64, func(i int) { work(&fleet.brokers[args[i]]) }) }
	switch name {
	case "join":
		forBrokers((*broker).join)
	case "leave":
		forBrokers((*broker).leave)
	case "silence":
		forBrokers((*broker).silence)
	case "create":
		create(args[0], args[1], args[2])
	case "await-leaders":
		await("new leaders", func() bool { return fleet.led.count.Load() == fleet.created.Load() })
	case "await-writable":
		await("writable partitions", isWritable)
	case "avoid":
		avoid(args)
	case "leaderships":
		var count atomic.Int64
		forBrokers(func(b *broker) { count.Add(b.leaderships.Load()) })
		return count.Load(), true
	case "active":
		return active.Load() + 1, true
	case "reports":
		return fleet.reports.Load(), true
	case "copies":
		return fleet.copies.Load(), true
	case "quiet-ms":
		return time.Now().UnixMilli() - fleet.changed.Load(), true
	default:
		return nil, false
	}
	return "done", true
}

func serve(w http.ResponseWriter, r *http.Request) {
	words := strings.Split(r.URL.Path, "/")[1:]
	var args []int
	for _, word := range words[1:] {
		n, err := strconv.Atoi(word)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		args = append(args, n)
	}
	if result, isKnown := run(words[0], args); isKnown {
		fmt.Fprintln(w, result)
	} else {
		http.NotFound(w, r)
	}
}

// The arguments are the servers' ports.
func main() {
	flag.Parse()
	debug.SetGCPercent(400) // The generator shares the cores with the servers.
	for i := range fleet.brokers {
		fleet.brokers[i].number, fleet.brokers[i].id = i, fmt.Sprintf("b%04d", i)
	}
	setServers(flag.Args())
	log.Fatal(http.ListenAndServe(fmt.Sprint("127.0.0.1:", *commandPort), http.HandlerFunc(serve)))
}
