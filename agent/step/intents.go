package step

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// Intents records the creates and destroys that were started but not seen to finish, in one file
// per VMID. Only an intent proves that a configuration with nothing but a lock is ours, and which
// of the VMID's volumes are not.
type Intents struct {
	dir string

	mu   sync.Mutex
	open map[int32]*homelabv1.Intent
}

// OpenIntents reads the intents in a folder. A damaged intent is an error, so that the proof of
// ownership is not lost unnoticed.
func OpenIntents(dir string) (*Intents, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := durable.RemoveTemp(dir, time.Now()); err != nil {
		return nil, err
	}

	s := &Intents{dir: dir, open: make(map[int32]*homelabv1.Intent)}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".json") {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		i, err := ParseIntent(e.Name(), data)
		if err != nil {
			return nil, fmt.Errorf("intent %s: %w", filepath.Join(dir, e.Name()), err)
		}
		s.open[i.GetIdentity().GetVmid()] = i
	}
	return s, nil
}

// ParseIntent reads the content of an intent's file, which has that name.
func ParseIntent(name string, data []byte) (*homelabv1.Intent, error) {
	i := new(homelabv1.Intent)
	if err := protojson.Unmarshal(data, i); err != nil {
		return nil, err
	}
	if vmid := i.GetIdentity().GetVmid(); name != fmt.Sprintf("%d.json", vmid) {
		return nil, fmt.Errorf("it is about VM %d", vmid)
	}
	return i, nil
}

func (s *Intents) path(vmid int32) string {
	return filepath.Join(s.dir, strconv.Itoa(int(vmid))+".json")
}

// Write records an intent. It is on disk when Write returns.
func (s *Intents) Write(i *homelabv1.Intent) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	data, err := protojson.MarshalOptions{Indent: "  "}.Marshal(i)
	if err != nil {
		return err
	}
	if err := durable.Write(s.path(i.GetIdentity().GetVmid()), data); err != nil {
		return fmt.Errorf("intent: %w", err)
	}
	s.open[i.GetIdentity().GetVmid()] = proto.CloneOf(i)
	return nil
}

// RecordFailure records why the work on a VMID failed.
func (s *Intents) RecordFailure(vmid int32, why error) error {
	i := s.Get(vmid)
	if i == nil {
		return nil
	}
	i.Failure = remediation.TextOf(why).WithoutFixes()
	return s.Write(i)
}

// Close removes the intent of a VMID, if there is one.
func (s *Intents) Close(vmid int32) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[vmid] == nil {
		return nil
	}
	if err := durable.Remove(s.path(vmid)); err != nil {
		return fmt.Errorf("intent: %w", err)
	}
	delete(s.open, vmid)
	return nil
}

// Get returns the open intent of a VMID, or nil.
func (s *Intents) Get(vmid int32) *homelabv1.Intent {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.open[vmid]; i != nil {
		return proto.CloneOf(i)
	}
	return nil
}

// List returns all open intents, sorted by VMID.
func (s *Intents) List() []*homelabv1.Intent {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]*homelabv1.Intent, 0, len(s.open))
	for _, i := range s.open {
		out = append(out, proto.CloneOf(i))
	}
	slices.SortFunc(out, func(a, b *homelabv1.Intent) int {
		return cmp.Compare(a.GetIdentity().GetVmid(), b.GetIdentity().GetVmid())
	})
	return out
}

// SameVM reports whether two identities name the same VM and generation.
func SameVM(a, b *homelabv1.Identity) bool {
	return a.GetVmid() == b.GetVmid() && a.GetUuid() == b.GetUuid() && a.GetMark() == b.GetMark()
}
