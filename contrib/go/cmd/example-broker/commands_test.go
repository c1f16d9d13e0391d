package main

import (
	"context"
	"io"
	"strings"
	"testing"
)

func TestProduceNamesTheLimitOfALine(t *testing.T) {
	err := new(partitionClient).produce(context.Background(), strings.NewReader(strings.Repeat("x", 2<<20)), io.Discard)
	if err == nil || err.Error() != "line 1 must be shorter than 1048576 bytes" {
		t.Fatalf("got %v", err)
	}
}
