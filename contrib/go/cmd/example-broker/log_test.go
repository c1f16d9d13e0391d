package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"veena/member"
)

// A file either opens with exactly its complete lines, or counts as damaged and is left as it is.
func FuzzOpenLog(f *testing.F) {
	line := encodeLine(record{member.Stamp{Epoch: 1, Writer: "b1"}, "a\n\"b\""})
	two := bytes.Repeat(line, 2)
	f.Add(two)
	f.Add(two[:len(two)-3])
	f.Add(bytes.Replace(two, []byte("b1"), []byte("b2"), 1))
	f.Add([]byte("\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		path := filepath.Join(t.TempDir(), "log")
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		want := text
		l, err := openLog(path)
		check(t, err)
		defer l.file.Close()
		if err := l.checkIndexed(); err == nil {
			want = text[:bytes.LastIndexByte(text, '\n')+1]
			if _, err := l.read(0, l.end()); err != nil || l.end() != int64(bytes.Count(text, []byte("\n"))) {
				t.Fatal(l.end(), err)
			}
		} else if bytes.HasPrefix(two, text) {
			t.Fatal("a torn tail was refused:", err)
		}
		if got, _ := os.ReadFile(path); !bytes.Equal(got, want) {
			t.Fatalf("the file has %q, want %q", got, want)
		}
	})
}
