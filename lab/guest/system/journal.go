package system

import (
	"bufio"
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/lab/guest/tree"
)

// entry is one line of the guest's journal.
type entry struct {
	Time  time.Time `json:"t"`
	Boot  string    `json:"b"`
	Unit  string    `json:"u,omitempty"`
	Ident string    `json:"i"`
	PID   int       `json:"p"`
	Text  string    `json:"m"`
}

const (
	journalFile = "/var/log/journal/journal.jsonl"
	// journalLimit is where the file is cut to its newer half.
	journalLimit = 4 << 20
)

// journal is what journald keeps. It is in the tree, so it survives a reboot.
type journal struct {
	mu   sync.Mutex
	v    *tree.View
	boot string
	f    *os.File
	size int64
	// followers get what is added; one that does not read misses entries.
	followers map[chan entry]func(entry) bool
}

func openJournal(v *tree.View, boot string) (*journal, error) {
	if err := v.MkdirAll("/var/log/journal", 0o755); err != nil {
		return nil, err
	}
	j := &journal{v: v, boot: boot}
	return j, j.open()
}

func (j *journal) open() error {
	f, err := j.v.OpenFile(journalFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	fi, err := f.Stat()
	if err != nil {
		f.Close()
		return err
	}
	j.f = f
	j.size = fi.Size()
	return nil
}

func (j *journal) add(unit, ident string, pid int, text string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.f == nil {
		return
	}

	e := entry{Time: time.Now().UTC(), Boot: j.boot, Unit: unit, Ident: ident, PID: pid, Text: text}
	b, err := json.Marshal(e)
	if err != nil {
		return
	}

	for to, keep := range j.followers {
		if keep(e) {
			select {
			case to <- e:
			default:
			}
		}
	}

	n, err := j.f.Write(append(b, '\n'))
	j.size += int64(n)
	if err == nil && j.size > journalLimit {
		j.dropOlderHalf()
	}
}

// dropOlderHalf drops the older half. A journal that cannot be cut goes on growing.
func (j *journal) dropOlderHalf() {
	b, err := j.v.ReadFile(journalFile)
	if err != nil {
		return
	}
	half := b[len(b)/2:]
	if i := bytes.IndexByte(half, '\n'); i >= 0 {
		half = half[i+1:]
	}
	if j.v.WriteFile(journalFile, half, 0o640) == nil {
		j.size = int64(len(half))
	}
}

func (j *journal) close() {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.f != nil {
		j.f.Close()
		j.f = nil
	}
}

func (j *journal) read(keep func(entry) bool) ([]entry, error) {
	b, err := j.v.ReadFile(journalFile)
	if err != nil {
		return nil, err
	}

	var out []entry
	sc := bufio.NewScanner(bytes.NewReader(b))
	sc.Buffer(nil, 1<<20)
	for sc.Scan() {
		var e entry
		// The last line of a guest that lost its power may be half a line.
		if json.Unmarshal(sc.Bytes(), &e) != nil {
			continue
		}
		if keep(e) {
			out = append(out, e)
		}
	}
	return out, sc.Err()
}

// follow returns the existing entries, and a channel that receives new entries until end is called.
func (j *journal) follow(keep func(entry) bool) (es []entry, added <-chan entry, end func(), err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	to := make(chan entry, 1000)
	if es, err = j.read(keep); err != nil {
		return nil, nil, nil, err
	}

	if j.followers == nil {
		j.followers = map[chan entry]func(entry) bool{}
	}
	j.followers[to] = keep
	return es, to, func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		delete(j.followers, to)
	}, nil
}

// lineWriter turns what a service prints into journal entries.
type lineWriter struct {
	mu   sync.Mutex
	rest []byte
	line func(string)
}

// Write implements io.Writer.
func (w *lineWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rest = append(w.rest, b...)
	for {
		i := bytes.IndexByte(w.rest, '\n')
		if i < 0 {
			return len(b), nil
		}
		w.line(strings.TrimRight(string(w.rest[:i]), "\r"))
		w.rest = w.rest[i+1:]
	}
}

// flush emits a last line that has no newline.
func (w *lineWriter) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.rest) > 0 {
		w.line(string(w.rest))
		w.rest = nil
	}
}
