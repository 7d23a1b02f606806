//go:build bench

package controller

import (
	"bytes"
	"fmt"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan/plantest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// TestBenchGrowth prints how a controller fares with more and more hosts, each with ten guests. Time and memory may
// grow no faster than the hosts, with some room for noise. The memory for the largest fleet is also compared with the baseline's.
func TestBenchGrowth(t *testing.T) {
	fmt.Println("hosts guests   first apply   second apply (CPU)   status (CPU)   answer   controller's memory")
	var before fare
	for _, hosts := range []int{5, 50, 500} {
		f := measureGrowth(t, hosts)
		fmt.Printf("%5d %6d   %9.1f s   %6.2f s (%5.2f s)   %4.2f s (%4.2f s)   %3.0f KiB   %3.0f MiB\n", hosts, 10*hosts, f.first.Seconds(),
			f.second.Seconds(), f.secondCPU.Seconds(), f.status.Seconds(), f.statusCPU.Seconds(), f.answer/1024, f.memory/(1<<20))
		const most = 15 // ten times the hosts, and noise
		if before.second > 0 && (f.secondCPU.Seconds() > most*max(before.secondCPU.Seconds(), 0.1) || f.memory > most*before.memory) {
			t.Errorf("with %d hosts it grows faster than they do", hosts)
		}
		before = f
	}
	now := before.memory / (1 << 20)
	const documented = 177 // MiB; a single reading of the baseline can be three times that, which would let anything pass
	then := min(baselineMiB(t), documented)
	t.Logf("memory for 5,000 guests: %.0f MiB, %.2f times the %.0f MiB of %s (bound %.1f)", now, now/then, then, plantest.Baseline, plantest.MaxRatio)
	if now/then > plantest.MaxRatio {
		t.Error("more memory than the bound")
	}
}

// baselineMiB runs the baseline's version of TestBenchGrowth, and returns its memory for 5,000 guests.
func baselineMiB(t *testing.T) float64 {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), plantest.BuildBaseline(t, "controller"), "-test.run", "^TestGrowth$")
	cmd.Env = append(cmd.Environ(), "BENCH=1")
	out, err := cmd.CombinedOutput() // on a busy machine it may miss its own bound of time, but still prints the row
	row := regexp.MustCompile(`(?m)^ +500 +5000 .* (\d+) MiB$`).FindSubmatch(out)
	if row == nil {
		t.Fatalf("the baseline prints no memory: %v\n%s", err, out)
	}
	mib, err := strconv.ParseFloat(string(row[1]), 64)
	if err != nil {
		t.Fatal(err)
	}
	return mib
}

// fare is what a fleet of one size costs.
type fare struct {
	first, second, secondCPU, status, statusCPU time.Duration
	answer, memory                              float64 // bytes
}

func measureGrowth(t *testing.T, hosts int) (got fare) {
	var names []string
	for i := 1; i <= hosts; i++ {
		names = append(names, fmt.Sprintf("pve%d", i))
	}
	f := newFleet(t, names...)
	f.apart = true
	f.takesBackups = true
	for _, name := range names {
		f.stop(name)
		f.start(name)
	}
	c := f.up()
	text := largeSpec(hosts, 10)
	apply := func() (wall, cpu time.Duration) {
		t.Helper()
		start := time.Now()
		used := plantest.ProcessorTime(t)
		o := c.apply(t.Context(), text, "", true)
		if o.err != nil || o.summary.GetFailed()+o.summary.GetSkipped()+o.summary.GetRefused() > 0 {
			t.Fatalf("%d hosts: %v %v", hosts, o.err, o.summary)
		}
		return time.Since(start), plantest.ProcessorTime(t) - used
	}
	got.first, _ = apply()
	got.second, got.secondCPU = apply()
	for range 3 { // the garbage collector's turn comes at any time
		wall, cpu := apply()
		got.second = min(got.second, wall)
		got.secondCPU = min(got.secondCPU, cpu)
	}
	start := time.Now()
	used := plantest.ProcessorTime(t)
	status, err := c.client.Status(t.Context(), &controllerv1.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	got.status, got.statusCPU, got.answer = time.Since(start), plantest.ProcessorTime(t)-used, float64(proto.Size(status))
	with := heap()
	c.kill()
	c.Controller = nil
	got.memory = max(with-heap(), 0)
	for _, name := range names {
		f.stop(name)
	}
	return got
}

func heap() float64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// largeSpec is a Spec of many hosts, each with as many guests. Three are servers, and the others no members.
func largeSpec(hosts, each int) []byte {
	var more, guests bytes.Buffer
	for h := 1; h <= hosts; h++ {
		if h > 3 {
			fmt.Fprintf(&more, "  pve%d:\n    bridges: {lan: vmbr0}\n    storage: {disks: local, images: local, snippets: local}\n", h)
		}
		for g := range each {
			if h > 3 || g > 0 {
				n := h*each + g
				fmt.Fprintf(&guests, "  vm-%d:\n    host: pve%d\n    vmid: %d\n    networks: [{network: lan, ip: 10.0.%d.%d/16}]\n", n, h, 1000+n, 1+n/200, 1+n%200)
			}
		}
	}
	return []byte(strings.NewReplacer(
		"vmids: 200-299", "vmids: 200-99999", fleettest.Subnet, "10.0.0.0/16", "/24}]", "/16}]",
		"\nguests:\n", "\n"+more.String()+"guests:\n"+guests.String(),
	).Replace(string(fleettest.Spec(3))))
}
