package controller

import (
	"flag"
	"os"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
)

func TestMain(m *testing.M) {
	// Each controller allocates two files of this size, which is 64 MB by default.
	wal.SegmentSizeBytes = 1 << 20
	// These tests wait more than they compute. -parallel overrides this.
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}
