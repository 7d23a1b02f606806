package wait_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/internal/sys/wait"
)

func TestUntilEndsWithConditionTimeoutOrContext(t *testing.T) {
	for name, tc := range map[string]struct {
		holdsAfter, limit, cancelAfter, took time.Duration
		want                                 bool
	}{
		"at once":      {0, 0, time.Hour, 0, true},
		"later":        {15 * time.Second, wait.Forever, time.Hour, 20 * time.Second, true},
		"at the limit": {25 * time.Second, 25 * time.Second, time.Hour, 25 * time.Second, true},
		"never":        {time.Hour, 25 * time.Second, time.Hour, 25 * time.Second, false},
		"cancelled":    {time.Hour, time.Minute, time.Second, time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), tc.cancelAfter)
			defer cancel()

			began := time.Now()
			got := wait.Until(ctx, 10*time.Second, tc.limit, func() bool { return time.Since(began) >= tc.holdsAfter })
			if took := time.Since(began); got != tc.want || took != tc.took {
				t.Errorf("%s: got %t after %v, want %t after %v", name, got, took, tc.want, tc.took)
			}
		})
	}
}
