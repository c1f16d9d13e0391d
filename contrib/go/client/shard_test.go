package client

import "testing"

// These vectors must never change. docs/http-api.md shows some of them.
func TestShardOf(t *testing.T) {
	for key, want := range map[string][3]int{
		"":          {0, 0, 0},
		"a":         {3, 3, 3651},
		"123456789": {2, 38, 2342},
		"größe":     {5, 9, 2441},
	} {
		for i, count := range []int{12, 64, 4096} {
			if got := ShardOf([]byte(key), count); got != want[i] {
				t.Errorf("%q of %d: got %d, want %d", key, count, got, want[i])
			}
		}
	}
}

func TestRouteOf(t *testing.T) {
	table := &Table{}
	if _, ok := table.RouteOf([]byte("a")); ok {
		t.Error("a deleted topic has a route")
	}
	for i := range 12 {
		table.Routes = append(table.Routes, Route{Partition: i})
	}
	if route, ok := table.RouteOf([]byte("a")); !ok || route.Partition != 3 {
		t.Error("got", route, ok)
	}
}
