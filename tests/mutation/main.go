// Mutation measures `veena conformance`: it breaks the Go library and the example broker in one place at a time, and
// counts the mutants that a scenario catches. A mutant runs the scenario that caught.txt names for it, and then the
// others in which it changes a value.
//
// A mutant that panics shows nothing about the tester, and is left out of the score, as are those in harmless.txt.
// Those in survivors.txt are run and counted like any other.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"sync"
	"syscall"
)

const (
	goal = 0.95

	caught, survived, panicked, harmless = "caught", "survived", "panicked", "harmless"
)

var (
	veena = flag.String("veena", "build/veena", "the `program` with the tester")
	state = flag.String("state", "build/mutants", "keep results in this `directory`, and reuse those that it has")
	only  = flag.String("only", "", "run only the mutants whose names match this `pattern`, and print no score")
	jobs  = flag.Int("jobs", 8, "run this many clusters at once")
	limit = flag.Int("limit", 1000, "run at most this many scenarios for each mutant")
)

// readNotes returns a file's notes by mutant. In the file, an indented note follows one or more names.
func readNotes(file string, names []string) (map[string]string, error) {
	text, err := os.ReadFile("tests/mutation/" + file)
	exists, notes := setOf(names), map[string]string{}
	var group []string
	for line := range strings.SplitSeq(string(text), "\n") {
		if trimmed := strings.TrimSpace(line); strings.HasPrefix(line, "\t") {
			for _, name := range group {
				notes[name] = trimmed
			}
			group = nil
		} else if exists[trimmed] {
			group = append(group, trimmed)
		} else if trimmed != "" && trimmed[0] != '#' {
			return nil, fmt.Errorf("%s names an unknown mutant: %s", file, trimmed)
		}
	}
	return notes, err
}

// plan returns the scenarios to run, by mutant.
func (t *tester) plan() (map[string][]string, error) {
	first, err := readNotes("caught.txt", t.names)
	if err != nil {
		return nil, err
	}
	scenarios, err := listScenarios()
	if err != nil {
		return nil, err
	}
	reached, plans := make([]map[string]bool, len(scenarios)), map[string][]string{}
	err = t.inParallel(len(scenarios), func(i int) (err error) {
		reached[i], err = t.trace(scenarios[i])
		return err
	})
	for _, name := range t.names {
		for i, scenario := range scenarios {
			if scenario == first[name] {
				plans[name] = append([]string{scenario}, plans[name]...)
			} else if reached[i][name] {
				plans[name] = append(plans[name], scenario)
			}
		}
	}
	return plans, err
}

func (t *tester) verdict(index int, scenarios []string) (verdict, detail string, err error) {
	tried := 0
	for ; tried < len(scenarios) && tried < *limit; tried++ {
		if failure, err := t.try(scenarios[tried], index); err != nil {
			return "", "", err
		} else if failure == panicked {
			return panicked, scenarios[tried], nil
		} else if failure != "" {
			return caught, scenarios[tried] + ": " + failure, nil
		}
	}
	return survived, fmt.Sprintf("it passed %d of the %d scenarios that reach it", tried, len(scenarios)), nil
}

// count prints the verdict of each selected mutant, and returns how often each verdict occurred.
func (t *tester) count(pattern *regexp.Regexp) (map[string]int, error) {
	reasons, err := readNotes("harmless.txt", t.names)
	if err != nil {
		return nil, err
	}
	plans, err := t.plan()
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	counts := map[string]int{}
	return counts, t.inParallel(len(t.names), func(i int) (err error) {
		name := t.names[i]
		verdict, detail := harmless, reasons[name]
		if !pattern.MatchString(name) {
			return nil
		} else if detail == "" {
			verdict, detail, err = t.verdict(i, plans[name])
		}
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			counts[verdict]++
			fmt.Printf("%-8s %s\n\t%.160s\n", verdict, name, detail)
		}
		return err
	})
}

func measure(ctx context.Context) error {
	pattern, err := regexp.Compile(*only)
	if err != nil {
		return err
	}
	t := &tester{ctx: ctx}
	if t.dir, err = os.MkdirTemp("", "veena-mutation-"); err != nil {
		return err
	}
	defer os.RemoveAll(t.dir)
	if err := t.build(); err != nil {
		return err
	}
	counts, err := t.count(pattern)
	fmt.Printf("%d caught, %d survived, %d panicked, %d harmless\n", counts[caught], counts[survived], counts[panicked],
		counts[harmless])
	if err != nil || *only != "" {
		return err
	}
	score := float64(counts[caught]) / float64(counts[caught]+counts[survived])
	if fmt.Printf("score: %.1f%%\n", 100*score); score < goal {
		return fmt.Errorf("the score is below %.0f%%", 100*goal)
	}
	return nil
}

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := measure(ctx)
	if stop(); err != nil {
		log.Fatal(err)
	}
}
