// Limp runs servers, example brokers, workers and producers through a matrix of slow, stalling and dead parts.
// See "What the tests check" in docs/contributing/failure-detection.md.
package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"time"
)

var (
	veenad          = flag.String("veenad", "", "the server's `program`")
	broker          = flag.String("broker", "", "the example broker with its test hooks")
	libraries       = flag.String("libraries", "", "the `directory` of faults.so and resolver.so")
	logDir          = flag.String("logs", "", "keep the logs of failed cells in this `directory`")
	parentDir       = flag.String("dir", "", "the `directory` for the data, which should be in memory")
	failoverSeconds = flag.Int("failover-s", 10, "failover_after_s; the other times scale with it")
	slack           = flag.Float64("slack", 1, "multiply the goals by this")
	jobs            = flag.Int("jobs", 4*runtime.NumCPU(), "cells at a time")
	filter          = flag.String("filter", "", "run only the cells that match this `pattern`")
	workers         = flag.Int("workers", 3, "the number of workers in each fleet")
	seed            = flag.Int64("seed", 1, "for the pairs")
	pairs           = flag.Int("pairs", 48, "the number of pairs")
)

// The arguments name cells. Without any, the whole matrix runs.
func selectCells() (cells []cell) {
	for _, name := range flag.Args() {
		cells = append(cells, parseCell(name))
	}
	for _, c := range matrix(*seed, *pairs) {
		if flag.NArg() == 0 && regexp.MustCompile(*filter).MatchString(c.String()) {
			cells = append(cells, c)
		}
	}
	return cells
}

// runCells runs that many cells at a time, and prints their results.
func runCells(cells []cell, atATime int) (failed int) {
	slots := make(chan struct{}, atATime)
	var mu sync.Mutex
	var running sync.WaitGroup
	for _, c := range cells {
		slots <- struct{}{}
		running.Add(1)
		go func(c cell) {
			defer func() { <-slots; running.Done() }()
			v, result := runCell(c), "ok"
			mu.Lock()
			defer mu.Unlock()
			if len(v.failures) > 0 {
				failed, result = failed+1, "FAILED: "+strings.Join(v.failures, "; ")
			} else if len(v.limits) > 0 {
				result = "limit: " + v.limits[0]
			}
			fmt.Printf("%-44s unnoticed %.2f  recovery %.2f  pause %.2f  %s\n", c, v.unnoticed, v.recovery, v.pause, result)
		}(c)
		time.Sleep(500 * time.Millisecond) // Fleets that start together would slow each other down.
	}
	running.Wait()
	return failed
}

func main() {
	flag.Parse()
	cells := selectCells()
	var shared, alone []cell
	for _, c := range cells {
		if c.needsIdleMachine() {
			alone = append(alone, c)
		} else {
			shared = append(shared, c)
		}
	}
	failed := runCells(shared, *jobs) + runCells(alone, 1)
	fmt.Printf("%d passed, %d failed\n", len(cells)-failed, failed)
	if failed > 0 || len(cells) == 0 {
		os.Exit(1)
	}
}
