package store

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

func TestDamagedStoreIsReported(t *testing.T) {
	open := func(dir string) (*Store, error) {
		return Open(t.Context(), Config{Dir: dir, Fleet: "home", Controller: "c1"})
	}

	whole := t.TempDir()
	st, err := open(whole)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 200 {
		if err := st.Hosts.Put(t.Context(), fmt.Sprint("pve", i), Host{Reason: "some words that fill the pages"}); err != nil {
			t.Fatal(err)
		}
	}
	st.Close()

	const database, log = "etcd/member/snap/db", "etcd/member/wal/0000000000000000-0000000000000000.wal"
	cut := func(size int) func([]byte) []byte { return func(data []byte) []byte { return data[:size] } }
	noiseFrom := func(at int) func([]byte) []byte {
		return func(data []byte) []byte {
			_, _ = rand.NewChaCha8([32]byte{}).Read(data[at:])
			return data
		}
	}

	for _, c := range []struct {
		name, file string
		change     func([]byte) []byte
		damaged    bool
	}{
		{name: "database cut short", file: database, change: cut(20000), damaged: true},
		{name: "database cut in its first page", file: database, change: cut(100), damaged: true},
		{name: "database with wrong pages", file: database, change: noiseFrom(8192), damaged: true},
		{name: "empty database, which the log fills again", file: database, change: cut(0), damaged: false},
		{name: "log cut short", file: log, change: cut(3000), damaged: true},
		{name: "empty log", file: log, change: cut(0), damaged: true},
		{name: "log with wrong bytes", file: log, change: noiseFrom(3000), damaged: true},
		{name: "nothing", file: log, change: func(data []byte) []byte { return data }, damaged: false},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			for _, file := range []string{database, log} {
				data := readStart(t, filepath.Join(whole, file))
				if file == c.file {
					data = c.change(data)
				}
				if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o700), os.WriteFile(filepath.Join(dir, file), data, 0o600)); err != nil {
					t.Fatal(err)
				}
			}

			st, err := open(dir)
			if c.damaged {
				if _, ok := errors.AsType[*DamagedError](err); !ok {
					t.Fatalf("Open = %v, want a DamagedError", err)
				}
				return
			}
			if err != nil {
				t.Fatalf("Open: %v", err)
			}
			defer st.Close()
			if hosts, err := st.Hosts.All(t.Context()); len(hosts) != 200 {
				t.Errorf("%d hosts are left: %v", len(hosts), err)
			}
		})
	}
}

// readStart returns the first MiB of a file. The rest of etcd's log is empty.
func readStart(t *testing.T, file string) []byte {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, 1<<20))
	if err != nil {
		t.Fatal(err)
	}
	return data
}
