package ratelog

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeatedEventIsLoggedOnceAMinuteWithCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		var mu sync.Mutex
		var reported []int
		happen := func() {
			l.Report("10.0.0.9 expired", func(n int) {
				mu.Lock()
				defer mu.Unlock()
				reported = append(reported, n)
			}, nil)
		}

		for range 100 {
			happen()
		}
		mu.Lock()
		if !slices.Equal(reported, []int{1}) {
			t.Errorf("at once: %v", reported)
		}
		mu.Unlock()

		time.Sleep(interval + time.Second)
		synctest.Wait()
		happen()
		time.Sleep(interval)
		synctest.Wait()
		if !slices.Equal(reported, []int{1, 99, 1}) {
			t.Errorf("counts = %v, want [1 99 1]", reported)
		}

		time.Sleep(2 * interval)
		synctest.Wait()
		if countRemembered(&l) != 0 {
			t.Errorf("%d are still remembered", countRemembered(&l))
		}
	})
}

func countRemembered(l *Limiter) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.seen)
}

func TestManyDifferentEventsDoNotFillTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		var mu sync.Mutex
		rest := 0
		for i := range 10 * maxKeys {
			l.Report(fmt.Sprint(i), func(int) {}, func(n int) {
				mu.Lock()
				defer mu.Unlock()
				rest += n
			})
		}

		mu.Lock()
		if n := countRemembered(&l); n > maxKeys+1 {
			t.Errorf("%d keys are remembered, want at most %d", n, maxKeys+1)
		}
		if rest != 1 {
			t.Errorf("events reported as the rest at once = %v, want 1", rest)
		}
		mu.Unlock()

		time.Sleep(3 * interval)
		synctest.Wait()
		if got := countRemembered(&l); got != 0 {
			t.Errorf("keys remembered later = %v, want 0", got)
		}
		if want := 10*maxKeys - maxKeys; rest != want {
			t.Errorf("events reported as the rest = %v, want %v", rest, want)
		}
	})
}
