package member

import (
	"fmt"
	"time"
)

// maxItems is the limit of reports, inventory items, faults or load figures in one request.
const maxItems = 1000

type assignment struct {
	Partition
	Owner       string    `json:"owner_id"`
	Target      string    `json:"target_id"`
	MoveID      uint64    `json:"move_id"`
	Version     uint64    `json:"version"`
	LeaderEpoch uint64    `json:"leader_epoch"`
	LogEpoch    uint64    `json:"log_epoch"`
	Replicas    []replica `json:"replicas"`
}

type replica struct {
	ID       string `json:"id"`
	InSync   bool   `json:"in_sync"`
	Eligible bool   `json:"eligible"`
	Coming   bool   `json:"coming"`
}

func (a assignment) replica(id string) (replica, bool) {
	for _, r := range a.Replicas {
		if r.ID == id {
			return r, true
		}
	}
	return replica{}, false
}

func (a assignment) names(id string) bool {
	_, ok := a.replica(id)
	return ok || a.Owner == id || a.Target == id
}

func (p Partition) path(suffix string) string {
	return fmt.Sprintf("/v1/topics/%s/partitions/%d%s", p.Topic, p.Number, suffix)
}

// terms is the response to a registration or a heartbeat.
type terms struct {
	Session      string `json:"session"`
	Cluster      string `json:"cluster_id"`
	Registration uint64 `json:"registration"`
	Index        uint64 `json:"index"`
	RevokedIndex uint64 `json:"revoked_index"`
	HeartbeatMs  int64  `json:"heartbeat_ms"`
	LeaseMs      int64  `json:"lease_ms"`
	DeadAfterMs  int64  `json:"dead_after_ms"`
	RolledBack   bool   `json:"rolled_back"`
	Recovery     *hold  `json:"recovery"`
	MaxCopyRate  uint64 `json:"max_copy_rate"`
}

// withheld is what the liveness policy withholds from a member.
type withheld struct {
	InSync   bool `json:"in_sync"`
	Measures []struct {
		Floor int32 `json:"floor"`
	} `json:"measures"`
}

// floor returns how many replicas must be in sync for the member to stay out, or 0 if it is not set aside.
func (w withheld) floor() int32 {
	if !w.InSync {
		return 0
	}
	for _, measure := range w.Measures {
		if measure.Floor > 0 {
			return measure.Floor
		}
	}
	return usualFloor
}

type hold struct {
	Index           uint64 `json:"index"`
	InventoryWanted bool   `json:"inventory_wanted"`
}

func milliseconds(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

type report struct {
	Partition
	LeaderEpoch   uint64 `json:"leader_epoch"`
	Version       uint64 `json:"version"`
	Replica       string `json:"replica"`
	Registration  uint64 `json:"replica_registration,omitempty"`
	End           int64  `json:"leo"`
	LeaderEnd     int64  `json:"leader_leo"`
	HighWatermark int64  `json:"high_watermark"`
	InSync        *bool  `json:"in_sync,omitempty"`
	LagMs         *int64 `json:"lag_ms,omitempty"`
}

type reportResult struct {
	Code        string   `json:"code"`
	LeaderEpoch uint64   `json:"leader_epoch"`
	Version     uint64   `json:"version"`
	InSync      []string `json:"in_sync"`
	Eligible    []string `json:"eligible"`
	MinInSync   int      `json:"min_in_sync"`
}

// The states of a fault.
const (
	stateFailed      = "failed"
	stateStarting    = "starting"
	stateUnreachable = "leader_unreachable"
)

type fault struct {
	Partition
	LeaderEpoch uint64 `json:"leader_epoch"`
	State       string `json:"state"`
	Reason      string `json:"reason"`
}

type confirmation struct {
	Confirmed  bool       `json:"confirmed"`
	Exists     *bool      `json:"exists"`
	Holds      *bool      `json:"holds"`
	As         string     `json:"as"`
	Assignment assignment `json:"assignment"`
}

type inventoryItem struct {
	Partition
	LeaderEpoch  uint64       `json:"leader_epoch,omitempty"`
	Epoch        uint64       `json:"epoch"`
	End          int64        `json:"leo"`
	Epochs       []epochStart `json:"epochs,omitempty"`
	Unreplicated bool         `json:"unreplicated,omitempty"`
}

type epochStart struct {
	Epoch  uint64 `json:"epoch"`
	Start  int64  `json:"start"`
	Writer string `json:"writer,omitempty"`
}

func newInventoryItem(p Partition, position Position) inventoryItem {
	const maxEpochs = 64
	item := inventoryItem{Partition: p, Epoch: position.LastEpoch(), End: position.End}
	for _, run := range position.Runs {
		// A partition that gains replicas keeps its epoch, so two runs can share one.
		if n := len(item.Epochs); n == 0 || item.Epochs[n-1].Epoch != run.Epoch {
			item.Epochs = append(item.Epochs, epochStart{run.Epoch, run.Start, run.Writer})
		}
		item.Unreplicated = run.Unreplicated
	}
	if n := len(item.Epochs); n > maxEpochs {
		item.Epochs = item.Epochs[n-maxEpochs:]
	}
	return item
}
