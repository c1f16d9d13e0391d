package member

import (
	"os"
	"path/filepath"
	"testing"
)

// Whichever step of a save a crash has interrupted, the next save must not write into the current file.
func TestSaveAfterACrashLeavesTheCurrentFileWhole(t *testing.T) {
	for name, crash := range map[string]func(path string) error{
		"torn spare":       func(path string) error { return os.WriteFile(path+".new", make([]byte, 999), 0o666) },
		"after the link":   func(path string) error { return os.Link(path, path+".old") },
		"after the rename": func(path string) error { return os.Rename(path+".new", path+".old") },
		"no spare":         func(path string) error { return os.Remove(path + ".new") },
	} {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(name, err)
			}
		}
		dir, err := lockDir(t.TempDir())
		must(err)
		defer dir.Close()
		disk, err := loadIdentity(dir, "b1")
		must(err)
		path := filepath.Join(dir.Name(), identityFile)
		before, err := os.ReadFile(path)
		must(err)
		must(crash(path))
		disk.SeenIndex = 7
		must(saveIdentity(dir, disk))
		if spare, _ := os.ReadFile(path + ".new"); string(spare) != string(before) {
			t.Errorf("%s: the previous file has %q, want %q", name, spare, before)
		}
		if loaded, err := loadIdentity(dir, "b1"); err != nil || loaded.SeenIndex != 7 {
			t.Error(name, loaded, err)
		}
	}
}
