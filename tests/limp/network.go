package main

import (
	"bytes"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// An impairment is the state of one direction of a connection.
type impairment struct {
	delay          time.Duration
	bytesPerSecond int
	holds          bool // Nothing passes until it ends.
	resets         bool
}

// A linkFault affects one kind of connection, in one direction, of one process. With a peer, it affects only the bytes
// that go to that process.
type linkFault struct {
	process  *process
	kind     string
	outbound bool
	peer     *process
}

// A network has a proxy for each pair of processes. Every process resolves all names to a loopback address of its own,
// so the address on which a connection arrives tells its origin.
type network struct {
	mu        sync.Mutex
	faults    map[linkFault]impairment
	listeners []net.Listener
	closed    atomic.Bool
}

func (n *network) set(f linkFault, i impairment) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults[f] = i
}

func (n *network) between(from, to *process, kind string) impairment {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := n.faults[linkFault{from, kind, true, to}]; i != (impairment{}) {
		return i
	}
	out, in := n.faults[linkFault{from, kind, true, nil}], n.faults[linkFault{to, kind, false, nil}]
	for _, i := range []impairment{out, in, n.faults[linkFault{from, "api", true, nil}], n.faults[linkFault{to, "api", false, nil}]} {
		if i != (impairment{}) && (i == out || i == in || kind != "raft") {
			return i
		}
	}
	return impairment{resets: n.closed.Load()}
}

// kindOf classifies a request to veena. Other bytes keep the connection's kind.
func kindOf(request []byte, kind string) string {
	line, _, _ := bytes.Cut(request, []byte("\r\n"))
	switch {
	case !bytes.HasSuffix(line, []byte(" HTTP/1.1")):
		return kind
	case bytes.Contains(line, []byte("/heartbeat")):
		return "heartbeats"
	case bytes.Contains(line, []byte("/watch")):
		return "watch"
	}
	return "reports"
}

func (n *network) connect(client, server *process, kind, listen, target string) error {
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	n.listeners = append(n.listeners, listener)
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", target)
			if err != nil {
				in.Close()
				continue
			}
			var current atomic.Value
			current.Store(kind)
			go n.relay(client, server, in, out, &current)
			go n.relay(server, client, out, in, &current)
		}
	}()
	return nil
}

type chunk struct {
	data []byte
	kind string
	sent time.Time
}

func (n *network) relay(from, to *process, source, sink net.Conn, kind *atomic.Value) {
	chunks := make(chan chunk, 4096)
	go func() {
		defer close(chunks)
		for buffer := make([]byte, 16<<10); ; {
			size, err := source.Read(buffer)
			if err != nil {
				chunks <- chunk{nil, kind.Load().(string), time.Now()} // The end of the stream is delayed too.
				return
			}
			if !from.isServer && to.isServer {
				kind.Store(kindOf(buffer[:size], kind.Load().(string)))
			}
			chunks <- chunk{slices.Clone(buffer[:size]), kind.Load().(string), time.Now()}
		}
	}()
	for c := range chunks {
		i := n.between(from, to, c.kind)
		for ; i.holds || time.Since(c.sent) < i.delay; i = n.between(from, to, c.kind) {
			time.Sleep(10 * time.Millisecond)
		}
		if i.bytesPerSecond > 0 {
			time.Sleep(time.Duration(len(c.data)) * time.Second / time.Duration(i.bytesPerSecond))
		}
		if i.resets || c.data == nil {
			break
		} else if _, err := sink.Write(c.data); err != nil {
			break
		}
	}
	source.Close()
	sink.Close()
	for range chunks {
	}
}

func (n *network) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed.Store(true)
	n.faults = map[linkFault]impairment{}
	for _, listener := range n.listeners {
		listener.Close()
	}
}
