package main

import (
	"encoding/binary"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// A process is a server or a broker. Two files control its disk and its resolver; see tests/cluster/native/faults.c and
// resolver.c for a server, and hooks.go.in for a broker.
type process struct {
	id, dir  string
	isServer bool
	host     string // to which it resolves every name
	port     int
	argv     []string
	preload  string

	mu  sync.Mutex
	cmd *exec.Cmd
}

func (p *process) start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd != nil {
		return nil
	}
	log, err := os.OpenFile(p.dir+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o666)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(p.argv[0], p.argv[1:]...)
	cmd.Env = []string{"TEST_FAULTS=" + p.dir + ".faults", "TEST_RESOLVER=" + p.dir + ".dns", "LD_PRELOAD=" + p.preload}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err = cmd.Start(); err == nil {
		p.cmd = cmd
	}
	return err
}

func (p *process) signal(s syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		return
	}
	_ = p.cmd.Process.Signal(s) // It may have ended, which the producers will notice.
	if s == syscall.SIGKILL {
		_ = p.cmd.Wait()
		p.cmd = nil
	}
}

// overwrite changes a file in place, since the process may have mapped it.
func overwrite(path string, data []byte) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o666)
	if err == nil {
		defer file.Close()
		_, err = file.Write(data)
	}
	if err != nil {
		panic(err)
	}
}

func (p *process) setDisk(i impairment) {
	page := make([]byte, 192)
	if i.holds || i.resets {
		page[0] = 'h'
	} else if i.delay > 0 {
		page[0] = 's'
		binary.LittleEndian.PutUint32(page[56:], uint32(i.delay/time.Millisecond))
	}
	overwrite(p.dir+".faults", page)
}

func (p *process) setResolver(i impairment) {
	mode := "up  "
	if i.resets {
		mode = "fail"
	} else if i.holds {
		mode = "hang"
	}
	overwrite(p.dir+".dns", []byte(mode+" "+p.host+"\n"))
}
