// Package member makes a broker a member of a veena cluster. It implements the whole member protocol of
// docs/reference/protocol.md: the session and lease, the watch, the in-sync set, moves, fault reports, confirmed
// deletion, recovery and controlled shutdown. The broker implements [Broker], which touches the data, and passes every
// write through [Leader.Write], every client's read through [Leader.Read] and every follower's position through
// [Leader.Fetched]. None of them calls veena or takes a lock that another partition shares.
//
// Every decision is made by pure state machines: one for the broker (core.go), one for each partition that it leads
// (replicas.go), and one for the pace of its copies (budget.go). The other files carry out their decisions.
// cmd/example-broker is a complete broker.
package member

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"strconv"
	"strings"
	"time"

	"veena/client"
)

// Broker is the storage and the data path of a broker. For one partition, no two calls of Lead, Fetch, Copy, Delete or
// a write's function overlap, and a new role starts only after the last call of the old one has returned. A failed call
// is reported to veena, which moves leaderships away, and is repeated. Calls must return soon after ctx ends.
type Broker interface {
	// Lead prepares the partition for writes, creating it if needed, and returns its log end.
	Lead(ctx context.Context, p Partition) (end int64, err error)
	// Fetch makes one request to the leader: it truncates what the leader lacks, or appends the records that it gets.
	// It is called in a loop, so the leader should hold an empty response for up to half a second.
	Fetch(ctx context.Context, from Source) error
	// Copy copies an unreplicated partition until it has about caught up, and returns the bytes that it now has. With
	// final, it first has the source call [Leader.Freeze], then copies everything and flushes it.
	Copy(ctx context.Context, from Source, final bool) (bytes int64, err error)
	// List returns every stored partition, including empty ones and unfinished copies.
	List() ([]Partition, error)
	// Position describes a partition's log, or an empty one if there is none. It may run beside the other calls. It is
	// also called for every log before Flush and at the next start, to find those that have lost records meanwhile.
	Position(p Partition) (Position, error)
	// Delete removes a partition, if it exists. veena has confirmed that this is safe.
	Delete(p Partition) error
	// Flush makes every log durable, before a controlled shutdown. If Position reads the disk, Flush must fail when a
	// log is shorter than this process left it. Otherwise that log counts as complete, and the others truncate to it.
	Flush() error
}

// A Broker that is also a LoadReporter is balanced by bytes.
type LoadReporter interface {
	// Load returns figures for the broker, such as "bytes" and "capacity", and for its partitions, such as "bytes".
	Load() (broker map[string]float64, partitions map[Partition]map[string]float64, err error)
}

// Errors for a [Broker] to wrap.
var (
	// ErrUnreachable from Fetch means that the leader cannot be reached. The library accuses the leader.
	ErrUnreachable = errors.New("the leader is unreachable")
	// ErrDamaged means that the broker cannot read a part of a log, and has kept the log. Any call may wrap it, and so
	// may the function of a read or write. The replica then counts as failed until a [Repairer] has replaced it. A leader
	// hands over to a complete replica, and keeps serving if there is none. If Lead returns it together with a positive
	// log end, an unreplicated partition serves reads up to that offset, and takes no writes.
	ErrDamaged = errors.New("damaged log")
	// ErrDataLost means that the broker has discarded a damaged log, so the replica must give up its status. For an
	// unreplicated partition, veena records the loss and Lead is called again.
	ErrDataLost = errors.New("the log was damaged")
	// ErrDeclined from a write's function means that it has changed nothing, as when a compare-and-set does not match.
	ErrDeclined = errors.New("the write was declined")
)

// Errors of [Member.Leader] and [Leader]. If a context has ended, [errors.Is] also finds its error.
var (
	// ErrNotLeader means that the client should refresh its routes. Fetch and Copy wrap it when the other broker
	// returns it; they are then repeated without a report.
	ErrNotLeader = errors.New("this broker does not lead the partition")
	// ErrUnavailable means that the leader may not serve clients at the moment.
	ErrUnavailable = errors.New("the partition takes no writes")
	// ErrOutcomeUnknown means that a write is in the leader's log but not acknowledged. It may survive or not.
	ErrOutcomeUnknown = errors.New("the write was not acknowledged")
)

// Config describes a broker.
type Config struct {
	Veena client.Config
	// ID is a stable name of letters, digits, '.', '_' and '-'.
	ID string
	// Addr is the host and port at which clients and other brokers reach this one.
	Addr string
	// Dir is locked, and holds the files veena.*. It must be on the same volume as the data.
	Dir  string
	Tags map[string]string
	// Keep is how long data that is no longer assigned stays on the disk. The default is 10 minutes. While the disk
	// is full, a deleted topic's data goes as soon as veena confirms the deletion.
	Keep time.Duration
	// StartTimeout is how long [Broker.Lead] may take before the replica counts as failed. The default is 1 minute.
	StartTimeout time.Duration
	// ReportsProgress promises that Fetch returns, and Copy calls [Progress], every few seconds. veena then aborts a
	// move to this broker after move_stall_s without progress. Otherwise it waits ten times as long.
	ReportsProgress bool
	// PacesCopies promises that Fetch and Copy call [Pace] before each request, and [Received] after it. The broker then
	// obeys the cluster's max_copy_rate.
	PacesCopies bool
	// AcceptDataLoss registers a new disk, Fresh reuses the id of a removed member, and Beside registers under the id
	// of the server on the same machine.
	AcceptDataLoss, Fresh, Beside bool
	// ByteOffsets declares that offsets count bytes.
	ByteOffsets bool
	// Near has no effect: a follower's lag is measured in time.
	Near int64
	// Dialer, if set, is the one with which the broker reaches its peers. The library lets it resolve every broker,
	// so that a new leader or the source of a move can be reached during a DNS outage.
	Dialer *client.Dialer
	// Log receives the library's messages. The default is the standard logger.
	Log *log.Logger
	// Logger, if set, receives them as structured events instead.
	Logger Logger
	// WhileLeading, if set, is called in a goroutine of its own when a leadership starts. Its context ends with the
	// leadership, and the partition's next role starts only after it has returned. A leadership outlasts a lapse of the
	// lease and can overlap with its successor's, so act on the partition through [Leader.Write] and [Leader.Read].
	WhileLeading func(ctx context.Context, l *Leader)
}

// Partition names a partition. A topic that is created again has a new TopicID, and is a different topic.
type Partition struct {
	Topic   string `json:"topic"`
	TopicID string `json:"topic_id"`
	Number  int    `json:"partition"`
}

// String returns TOPIC-ID-NUMBER, which is safe as a file name.
func (p Partition) String() string { return fmt.Sprintf("%s-%s-%d", p.Topic, p.TopicID, p.Number) }

// ParsePartition reverses [Partition.String].
func ParsePartition(name string) (Partition, error) {
	if words := strings.Split(name, "-"); len(words) >= 3 {
		last := len(words) - 1
		number, _ := strconv.Atoi(words[last])
		p := Partition{strings.Join(words[:last-1], "-"), words[last-1], number}
		if p.String() == name && p.Topic != "" && strings.Trim(p.TopicID, "0123456789abcdef") == "" {
			return p, nil
		}
	}
	return Partition{}, fmt.Errorf("%q is not a partition name of the form TOPIC-ID-NUMBER", name)
}

// Stamp is stored with every record, and copied with it. Each epoch has one writer.
type Stamp struct {
	Epoch        uint64 `json:"epoch"`
	Writer       string `json:"writer"`
	Unreplicated bool   `json:"unreplicated,omitempty"`
}

// Run is a sequence of records with the same stamp.
type Run struct {
	Stamp
	Start int64 // the offset of its first record
}

// Position describes a log, so that veena can compare it with others.
type Position struct {
	End  int64 // the offset of the next record
	Runs []Run // oldest first
}

// EndOf returns the newest epoch in the log that is not newer than the given one, and the offset at which it ends.
//
// It finds where two logs diverge. A follower's log is a prefix of the leader's if the leader's EndOf the follower's
// last epoch is that epoch, at or past the follower's end. Otherwise the follower truncates to the lower of that offset
// and its own EndOf the returned epoch, and asks again.
func (p Position) EndOf(epoch uint64) (uint64, int64) {
	end := p.End
	for _, run := range slices.Backward(p.Runs) {
		if run.Epoch <= epoch {
			return run.Epoch, end
		}
		end = run.Start
	}
	return 0, end
}

// LastEpoch returns the epoch of the last record, or 0.
func (p Position) LastEpoch() uint64 {
	if len(p.Runs) == 0 {
		return 0
	}
	return p.Runs[len(p.Runs)-1].Epoch
}

// Source is the broker to fetch or copy from, and what the request must tell it.
type Source struct {
	Partition Partition
	ID, Addr  string
	// Epoch must equal that of the source's [Leader.Stamp].
	Epoch uint64
	// Registration is this broker's, for [Leader.Fetched].
	Registration uint64
	// MoveID is for [Leader.Freeze].
	MoveID uint64
}
