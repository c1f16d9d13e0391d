package member

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"veena/client"
)

const registerTimeout = 10 * time.Second

var errStorePending = errors.New("waiting until the cluster admits this empty disk")

type registration struct {
	ID             string            `json:"id"`
	Addr           string            `json:"addr"`
	Tags           map[string]string `json:"tags,omitempty"`
	StoreID        string            `json:"store_id"`
	Previous       string            `json:"previous_session,omitempty"`
	Features       []string          `json:"features"`
	Beside         bool              `json:"beside,omitempty"`
	AcceptDataLoss bool              `json:"accept_data_loss,omitempty"`
	Fresh          bool              `json:"fresh,omitempty"`
	Session        string            `json:"session,omitempty"`
	Replaces       uint64            `json:"replaces,omitempty"`
	LostLogs       []Partition       `json:"lost_logs,omitempty"`
	Empty          bool              `json:"empty,omitempty"`
}

func (m *Member) newRegistration(a sendRegister) registration {
	// The library replicates synchronously, and a follower never fetches in an old epoch. A deposed leader therefore
	// cannot acknowledge once its successor does, which is the promise of early_handover.
	features := []string{"protocol_3", "lease", "min_in_sync", "fencing", "log_ends", "early_handover", "protocol_4",
		"protocol_6"}
	if m.config.ByteOffsets {
		features = append(features, "byte_offsets")
	}
	if m.config.ReportsProgress {
		features = append(features, "progress")
	}
	if m.config.PacesCopies {
		features = append(features, "copy_rate")
	}
	if _, ok := m.broker.(LoadReporter); ok {
		features = append(features, "load")
	}
	r := registration{m.config.ID, m.config.Addr, m.config.Tags, a.disk.StoreID, a.disk.CleanStop, features,
		m.config.Beside, m.config.AcceptDataLoss, m.config.Fresh && a.disk.Cluster == "", a.session,
		a.disk.Registration, m.lostLogs, a.isEmpty}
	if r.Previous == "" || len(r.LostLogs) > maxItems {
		r.Previous, r.LostLogs = "", nil
	}
	return r
}

func (m *Member) register(ctx context.Context, a sendRegister) {
	e, body := responded{}, m.newRegistration(a)
	// A frozen server would hold a registration for its whole timeout, so look for one that responds first.
	if e.err = call(ctx, m.api, requestTimeout, client.Request{Path: "/healthz", KeepsLease: true}, nil); e.err == nil {
		r := client.Request{Method: http.MethodPost, Path: "/v1/cluster/members", Query: a.disk.query(), Body: body,
			KeepsLease: true}
		e.sent = clock()
		e.err = call(ctx, m.api, registerTimeout, r, &e.terms)
	}
	if client.Code(e.err) == "store_changed" && body.Empty {
		e.err = fmt.Errorf("%w: %v", errStorePending, e.err)
	}
	if client.Code(e.err) != "stale_registration" {
		m.note("register", e.err)
	}
	m.post(e)
}
