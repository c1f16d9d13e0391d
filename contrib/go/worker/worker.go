// Package worker runs one callback for each owned shard of a stateless topic. It implements docs/reference/workers.md.
//
// At most one worker holds a shard under a valid lease. A callback that has not returned shortly before its lease ends,
// ends the process, so run the program under a supervisor. A process that freezes can still act after its lease has
// ended, so pass [Shard.Token] with every write, and let the store reject a token below the highest that it has seen.
package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"regexp"
	"sync"
	"time"

	"veena/client"
)

// Config describes a worker. Only Veena and Topics are required.
type Config struct {
	// Veena needs the credentials of a user with the grant "work" on the topics.
	Veena client.Config
	// Topics are the stateless topics to serve, by name or with a pattern such as "tenant.*". They need not exist yet.
	Topics []string
	// Name is the start of the worker's id, by default the host name. It need not be unique, but should survive a
	// restart, because veena remembers crashes by name.
	Name string
	// Addr is the host:port that routes show for the worker's shards.
	Addr string
	// Tags are for placement policies, such as {"rack": "a"}.
	Tags map[string]string
	// Load, if set, is called every 10 seconds for each running shard. Its numbers, such as {"jobs_per_s": 12}, are
	// reported for the shard, and their sums for the worker. It runs beside the shard's callback.
	Load func(Shard) map[string]float64
	// Log receives failures and registrations. The default is [log.Default].
	Log *log.Logger
	// ReportsRunning promises that the callback calls [Running]. Routes, rollouts and further moves wait for that call.
	// Without it, a shard counts as running as soon as it is assigned.
	ReportsRunning bool
	// Watchdog, if set, is the longest time that a callback may go without calling [Alive]. It counts from the moment
	// that the shard runs. After a miss, the shard is reported as failed and its context ends. It is restarted or
	// released only once the callback has returned. It also covers a restart that takes twice as long as the last
	// start, and a start that is cancelled because the worker leaves.
	Watchdog time.Duration
	// WatchdogGrace is how long a callback has to return after a miss, by default 10 seconds. A goroutine cannot be
	// killed, so the process then exits with status 1.
	WatchdogGrace time.Duration
	// Probe, if set, reports whether this worker is ready.
	Probe *Probe
	// WarmTimeout limits each warm-up of [RunWarm], by default to 10 minutes.
	WarmTimeout time.Duration
	// WarmLimit is how many moves may warm up here at once, from 1 to 1,024. The default is 4.
	WarmLimit int
	// HandoverWait is how long a worker that leaves keeps its shards running while their successors are chosen and warm
	// up. The default is one lease.
	HandoverWait time.Duration
	// OutliveLease keeps the process running although a callback has not returned by the end of its lease. The shard
	// can then run in two processes, so set it only if the store checks the token of every write.
	OutliveLease bool
}

// Shard is one ownership of a partition.
type Shard struct {
	Topic  string `json:"topic"`
	Number int    `json:"partition"`
	// Count is the topic's number of shards, for [client.ShardOf]. When it grows, every callback is started again.
	Count int `json:"count"`
	// Token is the fencing token. Each new owner of the shard has a higher one.
	Token uint64 `json:"token"`
	// Labels are those that the topic had when this call began. A change does not end the call.
	Labels Labels `json:"-"`
}

// Func works on a shard until ctx ends, and returns only when all of that work has stopped. In a planned handover the
// next owner waits for the return. If the lease cannot be renewed, ctx ends when a quarter of it is left, which is
// 2.25 seconds by default. ctx.Err reads the clock, so it is accurate even just after the process was frozen. That
// holds only for ctx itself: ctx.Done and derived contexts can lag behind it for a moment. If the function has not
// returned when a tenth of its lease is left, the process exits with status 1; see [Config.OutliveLease].
//
// A return before ctx has ended is a failure, with or without an error. The function is then called again after a
// delay. After three failures in a row the shard is reported, and offered to another worker. Calls for one shard never
// overlap, but several may have the same token.
//
// A panic in the function is logged, and is such a failure too. Use defer to wait for any goroutines that it starts. A
// panic in one of those still ends the program.
type Func func(ctx context.Context, shard Shard) error

func defaultName() string {
	const maxName = 50
	host, _ := os.Hostname() // Without a name, veena chooses one.
	host = regexp.MustCompile(`[^A-Za-z0-9._-]`).ReplaceAllString(host, "-")
	if len(host) > maxName {
		return host[:maxName]
	}
	return host
}

// Run serves shards until ctx ends. It then hands them over, waits for every callback, and leaves the cluster.
//
// It fails if the configuration is invalid, or if veena refuses the first registration. It retries every later failure.
// After ctx has ended, an error means that veena could not be reached, and moves the shards when their lease runs out.
func Run(ctx context.Context, config Config, work Func) error {
	return run(ctx, config, nil, work)
}

func run(ctx context.Context, config Config, warmer *Warmer[any], work Func) error {
	if len(config.Topics) == 0 || work == nil {
		return errors.New("veena: a worker needs a topic and a function")
	}
	if config.Watchdog < 0 || config.WatchdogGrace < 0 || config.WarmTimeout < 0 || config.HandoverWait < 0 {
		return errors.New("veena: Watchdog, WatchdogGrace, WarmTimeout and HandoverWait must not be negative")
	}
	config.WarmLimit = cmp.Or(config.WarmLimit, defaultWarmLimit)
	if config.WarmLimit < 1 || config.WarmLimit > maxWarmLimit {
		return fmt.Errorf("veena: WarmLimit must be from 1 to %d", maxWarmLimit)
	}
	if config.WatchdogGrace == 0 {
		config.WatchdogGrace = defaultWatchdogGrace
	}
	if config.Log == nil {
		config.Log = log.Default()
	}
	if config.Name == "" {
		config.Name = defaultName()
	}
	api, err := client.New(config.Veena)
	if err != nil {
		return err
	}
	defer api.Close()
	w := &worker{config: config, api: api, wake: make(chan struct{}, 1)}
	w.shards = newShards(work, config.Log, w.notify)
	w.shards.reportsRunning = config.ReportsRunning
	w.shards.watchdog, w.shards.watchdogGrace = config.Watchdog, config.WatchdogGrace
	w.shards.warmer = warmer
	w.shards.warmTimeout = cmp.Or(config.WarmTimeout, defaultWarmTimeout)
	w.shards.outliveLease = config.OutliveLease
	if config.Probe != nil {
		config.Probe.worker.Store(w)
	}
	if err := w.registerFirst(ctx); err != nil || w.session.Load() == nil {
		return err
	}

	// The session outlives ctx, because a handover needs heartbeats.
	background, stop := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	for _, task := range []func(context.Context){w.keepSession, w.pollChanges, w.reportLoad, w.shards.watchLease,
		w.shards.enforceDeadlines} {
		tasks.Go(func() { task(background) })
	}
	<-ctx.Done()
	w.leaving.Store(true)
	w.notify()
	w.shards.leave(config.HandoverWait)
	stop()
	tasks.Wait()
	defer w.shards.awaitWarmups()
	return w.deregister()
}
