package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The protocol code, under contrib/go.
var sources = []string{"member/accuse.go", "member/clean_stop.go", "member/core.go", "member/damage.go",
	"member/disk.go", "member/jobs.go",
	"member/leader.go", "member/member.go", "member/read.go", "member/register.go", "member/replicas.go",
	"member/requests.go", "member/watch.go", "member/wire.go", "member/broker.go",
	"cmd/example-broker/broker.go", "cmd/example-broker/server.go"}

// One program holds all mutants, and the variable MUTANT selects one by its number. Without it, the program lists in
// MUTANT_TRACE those that would have changed a value. A mutant that spins is slowed down, since it would otherwise
// starve the other clusters or fill the memory.
const runtimeSource = `
import ("fmt"; "os"; "strconv"; "sync"; "sync/atomic"; "time")

var mutantNumber, _ = strconv.Atoi(os.Getenv("MUTANT"))
var mutantTrace, _ = os.OpenFile(os.Getenv("MUTANT_TRACE"), os.O_WRONLY|os.O_APPEND, 0)
var mutantsSeen sync.Map
var mutantHits, mutantStart = new(atomic.Int64), time.Now()

func mutantOn(n int) bool {
	if mutantTrace != nil {
		if _, seen := mutantsSeen.LoadOrStore(n, true); !seen { fmt.Fprintln(mutantTrace, n) }
	}
	if n == mutantNumber {
		time.Sleep(time.Duration(mutantHits.Add(1)-3000)*2*time.Millisecond - time.Since(mutantStart))
	}
	return n == mutantNumber
}
func mutantSet(n int, to, value bool) bool { return value != (value != to && mutantOn(n)) }
func mutantFlip(n int, value bool) bool { return value != mutantOn(n) }
func mutantSkip(n int, wait func() error) error { if mutantOn(n) { return nil }; return wait() }
`

// An insertion never replaces text, so mutations can nest. Of those at one offset, the lower order comes first.
type insertion struct {
	offset, order int
	text          string
}

type instrumenter struct {
	names      []string // of the mutants; a mutant's number is its index plus 1
	counts     map[string]int
	files      *token.FileSet
	source     []byte
	scope      string
	insertions []insertion
}

// wrap adds a mutant. Its name has no line number, so that it survives edits elsewhere in the file.
func (in *instrumenter) wrap(node ast.Node, verb, before, after string) {
	from, to := in.files.Position(node.Pos()).Offset, in.files.Position(node.End()).Offset
	code := strings.Join(strings.Fields(string(in.source[from:to])), " ")
	name := fmt.Sprintf("%s: %s %.80s", in.scope, verb, code)
	if in.counts[name]++; in.counts[name] > 1 {
		name += fmt.Sprintf(" #%d", in.counts[name])
	}
	in.names = append(in.names, strings.TrimSpace(name))
	n := len(in.names) // Outer nodes are visited first, so they open first and close last.
	in.insertions = append(in.insertions, insertion{from, n, fmt.Sprintf(before, n)}, insertion{to, -n, after})
}

func isLogical(e ast.Expr) bool {
	if parens, ok := e.(*ast.ParenExpr); ok {
		return isLogical(parens.X)
	}
	binary, ok := e.(*ast.BinaryExpr)
	return ok && (binary.Op == token.LAND || binary.Op == token.LOR)
}

// drop replaces a single condition with a constant.
func (in *instrumenter) drop(condition ast.Expr, value bool) {
	if !isLogical(condition) {
		in.wrap(condition, fmt.Sprintf("make %v:", value), fmt.Sprintf("mutantSet(%%d, %v, ", value), ")")
	}
}

func calls(e ast.Expr, method string) bool {
	if call, ok := e.(*ast.CallExpr); ok {
		selector, ok := call.Fun.(*ast.SelectorExpr)
		return ok && selector.Sel.Name == method
	}
	return false
}

func (in *instrumenter) skipWaits(block *ast.BlockStmt) {
	for _, statement := range block.List {
		_, isWait := statement.(*ast.SendStmt)
		if expression, ok := statement.(*ast.ExprStmt); ok {
			unary, ok := expression.X.(*ast.UnaryExpr)
			isWait = ok && unary.Op == token.ARROW || calls(expression.X, "Wait")
		}
		if isWait {
			in.wrap(statement, "skip:", "if !mutantOn(%d) { ", " }")
		}
	}
}

func (in *instrumenter) visit(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.BlockStmt:
		in.skipWaits(n)
	case *ast.IfStmt:
		in.drop(n.Cond, false)
	case *ast.SwitchStmt:
		for _, clause := range n.Body.List {
			if conditions := clause.(*ast.CaseClause).List; n.Tag == nil && len(conditions) == 1 {
				in.drop(conditions[0], false)
			}
		}
	case *ast.CallExpr:
		if calls(n, "await") {
			in.wrap(n, "skip:", "mutantSkip(%d, func() error { return ", " })")
		}
	case *ast.BinaryExpr:
		switch n.Op {
		case token.LAND, token.LOR:
			in.drop(n.X, n.Op == token.LAND)
			in.drop(n.Y, n.Op == token.LAND)
		case token.LSS, token.LEQ, token.GTR, token.GEQ:
			in.wrap(n, "flip:", "mutantFlip(%d, ", ")")
		}
	}
	return true
}

// rewrite returns the file with its mutants, and the name of its package.
func (in *instrumenter) rewrite(module, path string) (text, pkg string, err error) {
	if in.source, err = os.ReadFile(filepath.Join(module, path)); err != nil {
		return "", "", err
	}
	file, err := parser.ParseFile(in.files, path, in.source, 0)
	if err != nil {
		return "", "", err
	}
	in.insertions = nil
	for _, declaration := range file.Decls {
		if function, ok := declaration.(*ast.FuncDecl); ok {
			in.scope = path + " " + function.Name.Name
			ast.Inspect(function, in.visit)
		}
	}
	slices.SortFunc(in.insertions, func(a, b insertion) int {
		return cmp.Or(cmp.Compare(a.offset, b.offset), cmp.Compare(a.order, b.order))
	})
	var out strings.Builder
	done := 0
	for _, one := range in.insertions {
		out.Write(in.source[done:one.offset])
		out.WriteString(one.text)
		done = one.offset
	}
	return out.String() + string(in.source[done:]), file.Name.Name, nil
}

// instrument writes dir/overlay.json for `go build`, and returns the names of the mutants.
func instrument(module, dir string) ([]string, error) {
	in := &instrumenter{counts: map[string]int{}, files: token.NewFileSet()}
	texts, overlay := map[string]string{}, map[string]string{}
	for _, path := range sources {
		text, pkg, err := in.rewrite(module, path)
		if err != nil {
			return nil, err
		}
		texts[path], texts[filepath.Dir(path)+"/mutants.go"] = text, "package "+pkg+runtimeSource
	}
	for path, text := range texts {
		copyPath := filepath.Join(dir, strings.ReplaceAll(path, "/", "_"))
		if err := os.WriteFile(copyPath, []byte(text), 0o666); err != nil {
			return nil, err
		}
		overlay[filepath.Join(module, path)] = copyPath
	}
	text, err := json.Marshal(map[string]any{"Replace": overlay})
	if err != nil {
		return nil, err
	}
	return in.names, os.WriteFile(filepath.Join(dir, "overlay.json"), text, 0o666)
}
