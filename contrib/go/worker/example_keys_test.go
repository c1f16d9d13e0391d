package worker_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"

	"veena/client"
	"veena/worker"
)

// ownKeysOnly refuses the keys of other shards, which a client with outdated routes can still send.
func ownKeysOnly(shard worker.Shard, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if client.ShardOf([]byte(r.URL.Query().Get("key")), shard.Count) != shard.Number {
			http.Error(w, "the key belongs to another shard", http.StatusMisdirectedRequest)
			return
		}
		next(w, r)
	}
}

// A shard that serves requests must check each key against its own count. Here the topic grows from 8 to 12 shards,
// and a client still sends both keys to shard 3.
func ExampleShard() {
	for _, count := range []int{8, 12} {
		serve := ownKeysOnly(worker.Shard{Number: 3, Count: count}, func(http.ResponseWriter, *http.Request) {})
		for _, key := range []string{"a", "carol"} {
			response := httptest.NewRecorder()
			serve(response, httptest.NewRequest("GET", "/?key="+key, nil))
			fmt.Println(count, key, response.Code)
		}
	}
	// Output:
	// 8 a 200
	// 8 carol 200
	// 12 a 200
	// 12 carol 421
}
