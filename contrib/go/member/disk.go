package member

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

const identityFile = "veena.json"

// File systems refuse writes a little before their last block is used.
const fullBelowBytes = 1 << 20

// identity is what the disk says about itself. It must share the fate of the data, also in a snapshot.
type identity struct {
	Member  string `json:"member"`
	StoreID string `json:"store_id"`
	// Cluster is the one that the data belongs to, and SeenIndex at least the highest index that the broker acted on.
	Cluster   string `json:"cluster,omitempty"`
	SeenIndex uint64 `json:"seen_index,omitempty"`
	// ReportedTo is the restored cluster that has accepted the inventory.
	ReportedTo string `json:"reported_to,omitempty"`
	// Registration is the newest that is known of this member, which the next one replaces.
	Registration uint64 `json:"registration,omitempty"`
	// CleanStop is the session that ended with every log flushed, and Logs are where they ended. This marker must be
	// gone for good before the next write.
	CleanStop string    `json:"clean_stop,omitempty"`
	Logs      []logMark `json:"logs,omitempty"`
}

// lockDir creates the directory, and locks it until the file is closed.
func lockDir(path string) (*os.File, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		dir.Close()
		return nil, fmt.Errorf("lock %s, which another broker may be using: %w", path, err)
	}
	return dir, nil
}

// loadIdentity gives an empty directory a new identity.
func loadIdentity(dir *os.File, member string) (identity, error) {
	path, disk := filepath.Join(dir.Name(), identityFile), identity{}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		var id [8]byte
		_, err = rand.Read(id[:])
		disk = identity{Member: member, StoreID: hex.EncodeToString(id[:])}
	} else if err == nil && (json.Unmarshal(text, &disk) != nil || disk.StoreID == "") {
		err = fmt.Errorf("%s is damaged; restore it, or start with an empty directory", path)
	} else if err == nil && disk.Member != member {
		err = fmt.Errorf("%s belongs to the member %s, not to %s", dir.Name(), disk.Member, member)
	}
	if err == nil {
		err = dir.Sync() // A killed process may not have flushed its last rename, and the spare is about to be overwritten.
	}
	if err != nil {
		return identity{}, err
	}
	return disk, saveIdentity(dir, disk)
}

func saveIdentity(dir *os.File, disk identity) error {
	text, _ := json.Marshal(disk) // Strings and integers cannot fail.
	return replaceFile(dir, identityFile, append(text, '\n'))
}

// replaceFile is atomic and durable, and needs no free space while the text fits in one block. It overwrites a spare
// file and renames that into place. A second link keeps the previous file alive, as the next spare.
func replaceFile(dir *os.File, name string, text []byte) error {
	path := filepath.Join(dir.Name(), name)
	spare, previous := path+".new", path+".old"
	recycle(path, previous, spare) // A crash may have interrupted the last save.
	file, err := os.OpenFile(spare, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.Write(text); err != nil {
		return err
	}
	if err := file.Truncate(int64(len(text))); err != nil {
		return err
	}
	if err := file.Sync(); err != nil {
		return err
	}
	_ = os.Link(path, previous) // This fails at the first start, and on a file system without hard links.
	if err := os.Rename(file.Name(), path); err != nil {
		return err
	}
	if !recycle(path, previous, spare) {
		_ = os.WriteFile(spare, text, 0o600) // Without a spare, the next save merely needs free space.
	}
	return dir.Sync()
}

// recycle makes the previous file the spare, unless it is still a link to the current one.
func recycle(current, previous, spare string) bool {
	old, err := os.Stat(previous)
	if err != nil {
		return false
	}
	if info, err := os.Stat(current); err != nil || os.SameFile(old, info) {
		_ = os.Remove(previous) // If it stays, the next save tries again.
		return false
	}
	return os.Rename(previous, spare) == nil
}

func isOutOfSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

func isFull(dir string) bool {
	var volume syscall.Statfs_t
	if err := syscall.Statfs(dir, &volume); err != nil || volume.Blocks == 0 {
		return false
	}
	return uint64(volume.Bavail)*uint64(volume.Bsize) < fullBelowBytes
}
