package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

// A loaded machine can spoil a run, which must not end the whole measurement.
const attempts = 3

// A tester runs scenarios. It saves each result under the state directory, so that an interrupted run can resume.
type tester struct {
	ctx   context.Context
	dir   string   // temporary
	names []string // of the mutants
}

func (t *tester) build() error {
	module, err := filepath.Abs("contrib/go")
	if err != nil {
		return err
	}
	if t.names, err = instrument(module, t.dir); err != nil {
		return err
	}
	cmd := exec.Command("go", "build", "-overlay", t.dir+"/overlay.json", "-o", t.dir+"/broker", "./cmd/example-broker")
	cmd.Dir, cmd.Stderr = module, os.Stderr
	return cmd.Run()
}

func listScenarios() (names []string, err error) {
	var list struct{ Scenarios []struct{ Name string } }
	text, err := exec.Command(*veena, "conformance", "--list", "--json").Output()
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	for _, scenario := range list.Scenarios {
		names = append(names, scenario.Name)
	}
	return names, err
}

// run returns the scenario's failure, or "". An error means that it could not run.
func (t *tester) run(scenario, env string) (failure string, err error) {
	for range attempts {
		if failure, err = t.runOnce(scenario, env); err == nil {
			break
		}
	}
	return failure, err
}

const omitted = "the broker omits this optional call"

func (t *tester) runOnce(scenario, env string) (failure string, err error) {
	tmp, err := os.MkdirTemp(t.dir, "run")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	cmd := exec.CommandContext(t.ctx, *veena, "conformance", "contrib/go/cmd/example-broker/conformance.lua", "--json",
		"--patience", "15s", "--scenario", scenario)
	cmd.Env = append(os.Environ(), env, "TMPDIR="+tmp, "EXAMPLE_BROKER="+t.dir+"/broker", "GOTRACEBACK=none")
	text, err := cmd.Output()
	var report struct {
		Results []struct{ Status, Message string }
	}
	if strings.Contains(string(text), "exited with status 2:") { // Some scenarios allow an exit, and are skipped.
		return panicked, nil
	} else if strings.Contains(string(text), omitted) { // The correct broker makes every optional call.
		return omitted, nil
	} else if err == nil {
		return "", nil
	} else if json.Unmarshal(text, &report) != nil || len(report.Results) != 1 || report.Results[0].Status != "failed" {
		return "", fmt.Errorf("%s with %s: %w: %v", scenario, env, err, report.Results)
	}
	logs, _ := filepath.Glob(tmp + "/*/b*.log") // The pattern is valid.
	for _, path := range logs {
		if text, _ := os.ReadFile(path); strings.Contains(string(text), "panic: ") {
			return panicked, nil
		}
	}
	return report.Results[0].Message, nil
}

func resultPath(scenario, name string) string {
	return fmt.Sprintf("%s/%s/%.8x", *state, scenario, sha256.Sum256([]byte(name)))
}

// cached returns the text of the file, and computes it first if it is missing.
func cached(path string, compute func() (string, error)) (string, error) {
	if text, err := os.ReadFile(path); err == nil {
		return string(text), nil
	}
	text, err := compute()
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o777)
	}
	if err == nil {
		err = os.WriteFile(path, []byte(text), 0o666)
	}
	return text, err
}

// trace runs a scenario with the correct broker, and returns the mutants that would have changed a value.
func (t *tester) trace(scenario string) (map[string]bool, error) {
	text, err := cached(filepath.Join(*state, scenario, "trace"), func() (names string, err error) {
		path := filepath.Join(t.dir, scenario+".trace")
		if err := os.WriteFile(path, nil, 0o666); err != nil {
			return "", err
		}
		failure, err := t.run(scenario, "MUTANT_TRACE="+path)
		for i := 1; i < attempts && failure != ""; i++ {
			log.Printf("the correct broker failed %s, which is run again: %s", scenario, failure)
			failure, err = t.run(scenario, "MUTANT_TRACE="+path)
		}
		if failure != "" || err != nil {
			return "", fmt.Errorf("the correct broker does not pass %s: %s %v", scenario, failure, err)
		}
		numbers, err := os.ReadFile(path)
		seen := setOf(strings.Fields(string(numbers)))
		for i, name := range t.names {
			if seen[strconv.Itoa(i+1)] {
				names += name + "\n"
			}
		}
		return names, err
	})
	return setOf(strings.Split(text, "\n")), err
}

// try returns how the mutant with this index fails the scenario, or "". A failure counts only if it repeats within two
// more runs, since a loaded machine can cause one too.
func (t *tester) try(scenario string, index int) (string, error) {
	return cached(resultPath(scenario, t.names[index]), func() (string, error) {
		env := "MUTANT=" + strconv.Itoa(index+1)
		if failure, err := t.run(scenario, env); failure == "" || failure == panicked {
			return failure, err
		} else if failure, err = t.run(scenario, env); failure != "" || err != nil {
			return failure, err
		}
		return t.run(scenario, env)
	})
}

// inParallel calls work with each index below count, and returns one of the errors.
func (t *tester) inParallel(count int, work func(i int) error) error {
	var running sync.WaitGroup
	slots, errs := make(chan struct{}, *jobs), make(chan error, count+1)
	for i := 0; i < count && t.ctx.Err() == nil; i++ {
		slots <- struct{}{}
		running.Add(1)
		go func(i int) {
			defer running.Done()
			if err := work(i); err != nil {
				errs <- err
			}
			<-slots
		}(i)
	}
	running.Wait()
	errs <- t.ctx.Err()
	return <-errs
}

func setOf(list []string) map[string]bool {
	set := map[string]bool{}
	for _, item := range list {
		set[item] = true
	}
	return set
}
