package worker

import (
	"context"
	"net/http"
	"time"
)

const reportPage = 1000 // shards per request

var reportInterval = 10 * time.Second

type shardStats struct {
	Topic   string             `json:"topic"`
	TopicID string             `json:"topic_id"`
	Number  int                `json:"partition"`
	Stats   map[string]float64 `json:"stats"`
}

func (w *worker) reportLoad(ctx context.Context) {
	for interval := reportInterval; w.config.Load != nil && sleep(ctx, interval); {
		s := w.session.Load()
		if s == nil {
			continue
		}
		var response loadResponse
		if err := w.sendLoad(ctx, s, &response); err == nil {
			interval = response.interval()
		} else if ctx.Err() == nil {
			w.config.Log.Print(err)
		}
	}
}

type loadResponse struct {
	MinIntervalS float64 `json:"min_interval_s"`
}

// interval returns the time until the next report. The server asks for a longer one in a large fleet.
func (r loadResponse) interval() time.Duration {
	if asked := time.Duration(r.MinIntervalS * float64(time.Second)); asked > reportInterval {
		return asked
	}
	return reportInterval
}

// loadOf returns no numbers if the program's function panics. The shard's work is unaffected, so it continues.
func (w *worker) loadOf(shard Shard) map[string]float64 {
	defer w.shards.recoverPanic(shard, new(error))
	return w.config.Load(shard)
}

func (w *worker) sendLoad(ctx context.Context, s *session, response *loadResponse) error {
	sums, rows := map[string]float64{}, []shardStats{}
	for _, g := range w.shards.running() {
		stats := map[string]float64{}
		for name, value := range w.loadOf(g.Shard) {
			stats[name] = value
			sums[name] += value
		}
		rows = append(rows, shardStats{g.Topic, g.TopicID, g.Number, stats})
	}
	// The balancer waits for the worker's own numbers, so they go with the last page.
	for ; len(rows) > reportPage; rows = rows[reportPage:] {
		body := map[string]any{"partitions": rows[:reportPage]}
		if err := w.do(ctx, requestTimeout, s.request(http.MethodPost, "/stats", body), nil); err != nil {
			return err
		}
	}
	body := map[string]any{"partitions": rows, "stats": sums}
	return w.do(ctx, requestTimeout, s.request(http.MethodPost, "/stats", body), response)
}
