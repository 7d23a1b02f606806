package store_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/controller/store"
)

func TestImportReplacesTheRecordsAndCanBeRepeated(t *testing.T) {
	ctx := t.Context()
	from := openStore(t, t.TempDir())
	to := openStore(t, t.TempDir())
	defer from.Close()
	defer to.Close()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	// The longest Spec that is stored in one key.
	text := bytes.Repeat([]byte("#"), 1<<20)
	must(from.Specs.Put(ctx, acquireRunLock(t, from), store.Spec{File: "homelab.yaml", Text: text}))
	_, err := from.Epoch.Raise(ctx, 3)
	must(err)
	records, err := from.Export(ctx)
	must(err)
	if len(records) != 3 {
		t.Fatalf("%d records, want the format, the Spec and the epoch, and not the lock", len(records))
	}

	for i := range 300 { // more operations and more bytes than one request takes
		records[fmt.Sprint("why/", i)] = bytes.Repeat([]byte("x"), 20<<10)
	}
	must(to.Hosts.Put(ctx, "stale", store.Host{}))
	_, err = to.Epoch.Raise(ctx, 7)
	must(err)

	records["tokens/used"] = []byte("{}")
	records["sessions/revoked"] = []byte("{}")
	must(to.Import(ctx, records))
	must(to.Import(ctx, records))

	delete(records, "tokens/used")
	delete(records, "sessions/revoked")
	records["epoch"] = []byte("7")
	got, err := to.Export(ctx)
	must(err)
	if !cmp.Equal(records, got, cmp.Comparer(bytes.Equal)) {
		t.Errorf("%d records with epoch %s, want %d with epoch 7", len(got), got["epoch"], len(records))
	}
	all, err := to.Specs.All(ctx)
	must(err)
	if got := all.Applied[0].Text; !bytes.Equal(got, text) {
		t.Errorf("the Spec has %d bytes, want the %d that were exported", len(got), len(text))
	}
}
