package member

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	onlyCopiesFile     = "veena.only-copies"
	onlyCopiesInterval = time.Second
)

// onlyCopies lists the unreplicated logs in which this broker has had records. A crash leaves no marker of a clean
// stop, so nothing else distinguishes a log that has vanished from a new one. The list only raises an alarm, so it is
// saved in the background, and a failure to save it stops nothing.
type onlyCopies struct {
	logs    sync.Map // Partition.String() to nil
	isDirty atomic.Bool
}

func (c *onlyCopies) has(p Partition) bool {
	_, ok := c.logs.Load(p.String())
	return ok
}

func (c *onlyCopies) add(p Partition) {
	if _, wasListed := c.logs.LoadOrStore(p.String(), nil); !wasListed {
		c.isDirty.Store(true)
	}
}

func (c *onlyCopies) remove(p Partition) {
	if _, wasListed := c.logs.LoadAndDelete(p.String()); wasListed {
		c.isDirty.Store(true)
	}
}

func (c *onlyCopies) load(dir string) error {
	text, err := os.ReadFile(filepath.Join(dir, onlyCopiesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for name := range strings.FieldsSeq(string(text)) {
		c.logs.Store(name, nil)
	}
	return err
}

func (c *onlyCopies) save(dir *os.File) error {
	if !c.isDirty.Swap(false) {
		return nil
	}
	var text []byte
	c.logs.Range(func(name, _ any) bool {
		text = append(text, name.(string)+"\n"...)
		return true
	})
	err := replaceFile(dir, onlyCopiesFile, text)
	if err != nil {
		c.isDirty.Store(true)
	}
	return err
}

// keepOnlyCopies loads the list and keeps its file current. The returned function saves it for the last time, but does
// not wait for a disk that hangs.
func (m *Member) keepOnlyCopies() (stop func()) {
	m.note("read "+onlyCopiesFile, m.onlyCopies.load(m.config.Dir))
	ctx, cancel := context.WithCancel(context.Background())
	stopped := newSignal()
	go func() {
		defer stopped.notify()
		for isRunning := true; isRunning; {
			isRunning = sleep(ctx, onlyCopiesInterval, nil)
			m.note("save "+onlyCopiesFile, m.onlyCopies.save(m.dir))
		}
	}()
	return func() {
		cancel()
		sleep(context.Background(), requestTimeout, stopped)
	}
}
