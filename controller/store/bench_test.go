//go:build bench

package store_test

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/plantest"
)

func TestBenchStoreOpensAgain(t *testing.T) {
	const bound = 3 * time.Second
	dir := t.TempDir()
	openStore(t, dir).Close()

	began := time.Now()
	openStore(t, dir).Close()
	took := time.Since(began)
	plantest.Figure(t, took <= bound, "the embedded store opens and closes in %.2f s (bound %v)", took.Seconds(), bound)
}
