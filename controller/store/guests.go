package store

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/controller/plan/records"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Guests are all remembered guests by name.
func (s *Store) Guests(ctx context.Context) (map[string]records.Guest, error) {
	return mapJSON[records.Guest](ctx, s, "guests/")
}

// ChangeGuest lets change work on what is remembered of a guest, and writes it
// when nobody else did meanwhile; else change is called again with the newer
// record. A new record comes with Name set and Generation one above the highest
// the guest ever had. A generation that goes back is ErrRefused: two VMs could
// then bear the same mark. Only 0, of a VM that was adopted, may come at any time,
// and is counted on from: that VM has a uuid of its own. With a lock the write
// fails (ErrBusy) once it is lost.
func (s *Store) ChangeGuest(ctx context.Context, lock *Lock, name string, change func(g *records.Guest) error) (records.Guest, error) {
	record, counter := "guests/"+name, "generations/"+name
	for range changeAttempts {
		old, err := s.get(ctx, record)
		if err != nil {
			return records.Guest{}, err
		}
		last, err := s.get(ctx, counter)
		if err != nil {
			return records.Guest{}, err
		}
		highest, err := generation(last)
		if err != nil {
			return records.Guest{}, err
		}
		g, least := records.Guest{Name: name, Generation: highest + 1}, max(highest, 1)
		if old.rev != 0 {
			g = records.Guest{}
			if err := json.Unmarshal(old.data, &g); err != nil {
				return records.Guest{}, fmt.Errorf("store: %s: %w", record, err)
			}
			least = g.Generation
		}
		if err := change(&g); err != nil {
			return records.Guest{}, err
		}
		if g.Generation < least && g.Generation != 0 {
			return records.Guest{}, errdefs.Errorf(errdefs.ErrRefused, "store: guest %s had generation %d already, it cannot become %d", name, least, g.Generation)
		}
		data, err := json.Marshal(g)
		if err != nil {
			return records.Guest{}, fmt.Errorf("store: %s: %w", record, err)
		}
		ok, err := s.commit(ctx, "write "+record, lock.guard(s.unchanged(old), s.unchanged(last)),
			s.put(record, data), s.put(counter, []byte(strconv.Itoa(int(max(highest, g.Generation))))))
		if err != nil {
			return records.Guest{}, err
		}
		if ok {
			return g, nil
		}
		if lock.gone() {
			return records.Guest{}, ErrLockLost
		}
	}
	return records.Guest{}, errdefs.Errorf(errdefs.ErrBusy, "store: somebody else keeps changing %s", record)
}

// ForgetGuest drops the record; the generation goes on counting.
func (s *Store) ForgetGuest(ctx context.Context, lock *Lock, name string) error {
	ok, err := s.commit(ctx, "forget guest "+name, lock.guard(), deleteOp(s.key("guests/"+name)))
	if err == nil && !ok {
		err = ErrLockLost
	}
	return err
}

func generation(v value) (int32, error) {
	if v.rev == 0 {
		return 0, nil
	}
	n, err := strconv.ParseInt(string(v.data), 10, 32)
	if err != nil {
		return 0, fmt.Errorf("store: %s: %w", v.key, err)
	}
	return int32(n), nil
}

// guard adds the condition that the lock is held; a nil lock adds none.
func (l *Lock) guard(cmps ...clientv3.Cmp) []clientv3.Cmp {
	if l == nil {
		return cmps
	}
	return append(cmps, l.held())
}

func (l *Lock) gone() bool {
	if l == nil {
		return false
	}
	select {
	case <-l.lost:
		return true
	default:
		return false
	}
}
