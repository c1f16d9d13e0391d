package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxItems     = 1000 // in one request
	loadInterval = 10 * time.Second
)

// A broker's id is "b" and four digits, and its rack is its number modulo 3.
type broker struct {
	number       int
	id           string
	isUp         atomic.Bool
	registration atomic.Int64
	leaderships  atomic.Int64
	awaited      atomic.Int64 // the partitions of other brokers in which it is in sync
	process      *process     // the latest
}

// A process is a broker from its registration to its stop.
type process struct {
	*broker
	path, session string
	ctx           context.Context
	cancel        context.CancelFunc
	wake          chan struct{} // A report is due.

	mu        sync.Mutex
	led       map[string]*partition
	due       map[*partition]bool
	joinsSeen int64
	hadDue    bool // since the last findDue
}

func brokerOf(id []byte) *broker { return &fleet.brokers[number(id[1:])] }

func (b *broker) register() (terms []byte) {
	features := `"protocol_3","protocol_4","lease","min_in_sync","fencing","log_ends"`
	if *reportsLoad {
		features += `,"load"`
	}
	body := fmt.Sprintf(`{"id":"%s","addr":"127.0.0.1:%d","store_id":"%[1]s","tags":{"rack":"r%[3]d"},"features":[%s]`,
		b.id, b.number, b.number%3, features)
	if b.process != nil {
		body += fmt.Sprintf(`,"previous_session":"%s"`, strings.TrimPrefix(b.process.session, b.id+":"))
	}
	var session [8]byte
	_, _ = rand.Read(session[:])
	return call("/v1/cluster/members", "", fmt.Sprintf(`%s,"session":"%x","replaces":%d}`, body, session,
		b.registration.Load()), "")
}

func (b *broker) join() {
	terms := b.register()
	p := &process{broker: b, path: "/v1/cluster/members/" + b.id,
		session: b.id + ":" + string(field(terms, `"session":"`)), wake: make(chan struct{}, 1),
		led: map[string]*partition{}, due: map[*partition]bool{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	b.process = p
	b.registration.Store(number(field(terms, `"registration":`)))
	b.isUp.Store(true)
	fleet.joins.Add(1)

	isSynced := make(chan struct{})
	var once sync.Once
	heartbeatInterval := time.Duration(number(field(terms, `"heartbeat_ms":`))) * time.Millisecond
	go p.watch(func() { once.Do(func() { close(isSynced) }) })
	go p.sendReports()
	go p.every(heartbeatInterval, p.heartbeat)
	go p.every(heartbeatInterval, p.findDue)
	if *reportsLoad {
		p.sendLoad() // Placement avoids a broker that has not reported yet.
		go p.every(loadInterval, func() { p.sleep(p.sendLoad()) })
	}
	<-isSynced
}

func (b *broker) stop() *process {
	p := b.process
	p.mu.Lock()
	defer p.mu.Unlock()
	b.isUp.Store(false)
	p.cancel()
	for key := range p.led {
		p.drop(key)
	}
	return p
}

func (b *broker) leave() {
	p := b.stop()
	call(p.path+"/leave", p.session, `{"mode":"restart"}`, "")
}

// silence sends a last heartbeat, so that the brokers of a rack time out together.
func (b *broker) silence() {
	if b.isUp.Load() {
		p := b.stop()
		call(p.path+"/heartbeat", p.session, "{}", "")
	}
}

func (p *process) sleep(d time.Duration) (isRunning bool) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-p.ctx.Done():
	}
	return p.ctx.Err() == nil
}

// every spreads the brokers over the interval.
func (p *process) every(interval time.Duration, work func()) {
	for wait := time.Duration(p.number) * 397 * time.Millisecond % interval; p.sleep(wait); {
		began := time.Now()
		work()
		wait = interval - time.Since(began)
	}
}

func (p *process) heartbeat() {
	for status := 0; status == 0 && p.ctx.Err() == nil; {
		status, _ = post(p.path+"/heartbeat", p.session, []byte("{}"))
	}
}

func (p *process) sendLoad() (minInterval time.Duration) {
	var items []string
	size := 1e9 + time.Now().Unix()%1e6
	p.mu.Lock()
	for _, part := range p.led {
		items = append(items, fmt.Sprintf(`{%s,"stats":{"bytes":%d}}`, part.name, size))
	}
	p.mu.Unlock()
	own := fmt.Sprintf(`,"stats":{"bytes":%d,"capacity":1e15}`, 3*size*int64(len(items)))
	for ; len(items) > maxItems; items = items[maxItems:] {
		post(p.path+"/stats", p.session, []byte(`{"partitions":[`+strings.Join(items[:maxItems], ",")+"]}"))
	}
	_, response := post(p.path+"/stats", p.session, []byte(`{"partitions":[`+strings.Join(items, ",")+"]"+own+"}"))
	return time.Duration(number(field(response, `"min_interval_s":`))) * time.Second
}

// watch keeps a stream open. The brokers' streams are spread over the servers.
func (p *process) watch(synced func()) {
	since := []byte(nil)
	for turn := p.number; p.ctx.Err() == nil; turn++ {
		path := fmt.Sprintf("/v1/watch?domains=assignments,members,topics,schemas&member=%s&topics_of=%[1]s&", p.id)
		if since == nil {
			path += "initial=true"
		} else {
			path += "since=" + string(since)
		}
		if response := servers[turn%len(servers)].open("GET", path, "", nil); response != nil {
			since = p.read(response, since, synced)
		}
		p.sleep(retryDelay)
	}
}

// read returns the index at which to resume, or nil to start over.
func (p *process) read(response *http.Response, since []byte, synced func()) []byte {
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		select {
		case <-ended:
		case <-p.ctx.Done():
		}
		response.Body.Close()
	}()
	var listed map[string]bool
	if since == nil {
		listed = map[string]bool{}
	}
	for lines := bufio.NewReaderSize(response.Body, 1<<16); ; {
		line, err := lines.ReadSlice('\n')
		op := string(field(line, `{"op":"`))
		if (op == "" || op == "error") && string(field(line, `"code":"`)) == "compacted" {
			return nil
		} else if err != nil || op == "" || op == "error" {
			return since
		}
		if string(field(line, `"domain":"`)) == "assignments" {
			key := field(line, `"key":"`)
			p.takeAssignment(key, op == "put", line)
			if listed != nil {
				listed[string(key)] = true
			}
		}
		if op == "synced" && listed != nil {
			p.keepOnly(listed)
			listed = nil
			synced()
		}
		if listed == nil && !bytes.HasSuffix(line, []byte("\"more\":true}\n")) {
			since = append(since[:0], field(line, `"index":`)...)
			p.wakeReporter()
		}
	}
}
