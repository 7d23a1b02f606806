//go:build bench

package test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// An update of six guests against one command for each. Their download is made as long as an installation with its reboot.
func TestBenchUpdate(t *testing.T) {
	t.Parallel() // it mostly waits
	const guests, bound = 6, 0.7
	b := newBench(t, "--hosts", fmt.Sprint(guests))
	b.apply()

	update := func(names ...string) time.Duration {
		took, _ := b.run(0, "hlctl", append([]string{"--config", filepath.Join(b.dir, "hlctl.yaml"), "update", "--yes", "-o", "json"}, names...)...)
		return took
	}
	inTurn := func(do func(guest string) time.Duration) (sum time.Duration) {
		for i := range guests {
			sum += do(fmt.Sprint("k3s-", i+1))
		}
		return sum
	}
	publish := func(download time.Duration) {
		inTurn(func(guest string) time.Duration {
			took, _ := b.run(0, "hl-lab", "fault", "--dir", b.dir, "updates", guest, fmt.Sprintf("plain,kernel,install=1s,download=%s", download))
			return took
		})
	}
	each := func(guest string) time.Duration { return update(guest) }

	publish(0)
	serverAndAgent := update("k3s-1") + update("k3s-6")
	download := (serverAndAgent / 2).Round(100 * time.Millisecond)
	publish(download)
	apart := inTurn(each)

	publish(download)
	log := filepath.Join(b.dir, "boots.log")
	if err := os.Truncate(log, 0); err != nil {
		t.Fatal(err)
	}
	together := update()

	times := together.Seconds() / apart.Seconds()
	boots := len(strings.Fields(readFile(t, log)))
	b.figure(times <= bound && boots == guests, "update of %d guests that download for %s: %.0f s, %.2f times the %.0f s of one after the other (bound %.1f), with %d boots",
		guests, download, together.Seconds(), times, apart.Seconds(), bound, boots)
}
