package client

import (
	"fmt"
	"net/http"
	"testing"
)

const (
	firstTable = `{"op":"put","index":5,"record":{"topic_id":"0a","routes":[{"leader":"a"},{"partition":1,"leader":"a"}]}}`
	lastTable  = `{"op":"put","index":7,"record":{"topic_id":"0a","routes":[{"leader":"a"},{"partition":1,"leader":"b"}]}}`
	patchLine  = `{"op":"patch","index":6,"record":{"topic_id":"0a","routes":[{"partition":%d,"leader":"b"}]}}`
)

// routesServer accepts only this query. It sends the lines, and then stays silent.
func routesServer(query string, lines ...string) http.HandlerFunc {
	return asVeena(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/v1/topics/t":
			fmt.Fprint(w, `{"name":"t"}`)
		case r.URL.RawQuery != query:
			respond(http.StatusBadRequest, `{"code":"bad_parameter"}`)(w, r)
		default:
			for _, line := range lines {
				fmt.Fprintln(w, line)
			}
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	})
}

func TestRoutesReachTheLastTable(t *testing.T) {
	const changes = "changes=true"
	for name, servers := range map[string][]http.HandlerFunc{
		"patch":         {routesServer(changes, firstTable, fmt.Sprintf(patchLine, 1))},
		"bad patch":     {routesServer(changes, firstTable, fmt.Sprintf(patchLine, 2)), routesServer(changes, lastTable)},
		"silent server": {routesServer(changes, firstTable), routesServer(changes, lastTable)},
	} {
		t.Run(name, func(t *testing.T) {
			c, ctx := cluster(t, Config{}, servers...)
			routes, err := c.WatchRoutes(ctx, "t")
			if err != nil {
				t.Fatal(err)
			}
			for table := routes.Table(); table.Routes[0].Leader+table.Routes[1].Leader != "ab"; table = routes.Table() {
				select {
				case <-table.Outdated():
				case <-ctx.Done():
					t.Fatal(table.Routes)
				}
			}
		})
	}
}

func TestPatchLeavesTheOldTableAlone(t *testing.T) {
	old, patch := &Table{Routes: []Route{{Leader: "a"}}}, &Table{Routes: []Route{{Leader: "b"}}}
	if err := patch.addUnchanged(old); err != nil || old.Routes[0].Leader != "a" {
		t.Fatal(old.Routes, err)
	}
}
