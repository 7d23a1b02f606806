package stall

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
)

func TestHungFolderCostsOneWaitAndOneThread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := make(chan struct{})
		began := time.Now()
		var started atomic.Int32
		access := func() error { started.Add(1); <-back; return nil }

		for range 100 {
			if err := Do("/mnt/nas", ShortTimeout, access); !errors.Is(err, ErrHangs) || !errors.Is(err, errdefs.ErrUnavailable) {
				t.Fatalf("Do = %v, want ErrHangs of the kind ErrUnavailable", err)
			}
		}
		if got := started.Load(); got != 1 {
			t.Errorf("accesses = %v, want 1", got)
		}
		if got := time.Since(began); got != ShortTimeout {
			t.Errorf("total wait = %v, want %v", got, ShortTimeout)
		}

		if err := Do("/mnt/other", ShortTimeout, func() error { return nil }); err != nil {
			t.Errorf("another folder: %v", err)
		}

		time.AfterFunc(10*time.Second, func() { close(back) })
		if err := Do("/mnt/nas", LongTimeout, access); err != nil {
			t.Errorf("a patient call does not wait for a disk that wakes: %v", err)
		}
	})
}
