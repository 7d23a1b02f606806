//go:build bench

package controller

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan/plantest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// TestBenchGrowth measures a controller with more and more hosts, each with ten guests.
func TestBenchGrowth(t *testing.T) {
	costs := map[int]fleetCost{}
	for _, hosts := range []int{5, 50, 500} {
		c := measureGrowth(t, hosts)
		costs[hosts] = c
		plantest.Report("%d hosts: first apply %.1f s, second apply %.2f s (CPU %.2f s), status %.2f s (CPU %.2f s, %.0f KiB), memory %.0f MiB",
			hosts, c.first.Seconds(), c.second.Seconds(), c.secondCPU.Seconds(), c.status.Seconds(), c.statusCPU.Seconds(), c.answer/1024, c.memory/(1<<20))
	}

	growth := costs[500].secondCPU.Seconds() / costs[50].secondCPU.Seconds()
	plantest.Figure(t, growth <= 20, "second apply, from 50 to 500 hosts: %.1f times the CPU time (bound 20)", growth)
	mib := costs[500].memory / (1 << 20)
	plantest.Figure(t, mib < 200, "the controller's memory for 5,000 guests: %.0f MiB (bound 200)", mib)
}

// fleetCost is what a fleet of one size costs.
type fleetCost struct {
	first, second, secondCPU, status, statusCPU time.Duration
	answer, memory                              float64 // bytes
}

func measureGrowth(t *testing.T, hosts int) (got fleetCost) {
	var names []string
	for i := 1; i <= hosts; i++ {
		names = append(names, fmt.Sprintf("pve%d", i))
	}
	f := newFleet(t, names...)
	f.standaloneHosts = true

	c := f.startController()
	text := largeSpec(hosts, 10)
	apply := func() (wall, cpu time.Duration) {
		t.Helper()
		start := time.Now()
		used := plantest.ProcessorTime(t)
		o := c.apply(t.Context(), text, "", true)
		if o.err != nil {
			t.Fatalf("apply on %d hosts: %v", hosts, o.err)
		}
		if o.summary.GetFailed()+o.summary.GetSkipped()+o.summary.GetRefused() > 0 {
			t.Fatalf("summary for %d hosts = %v, want all steps done", hosts, o.summary)
		}
		return time.Since(start), plantest.ProcessorTime(t) - used
	}

	got.first, _ = apply()
	var walls, cpus []time.Duration
	for range 7 { // a single apply may or may not include a garbage collection
		wall, cpu := apply()
		walls = append(walls, wall)
		cpus = append(cpus, cpu)
	}
	got.second = plantest.Median(walls)
	got.secondCPU = plantest.Median(cpus)

	start := time.Now()
	used := plantest.ProcessorTime(t)
	status, err := c.client.Status(t.Context(), &controllerv1.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	got.status = time.Since(start)
	got.statusCPU = plantest.ProcessorTime(t) - used
	got.answer = float64(proto.Size(status))

	var heaps []float64
	for range 5 { // an observation or a backup that is in progress raises a single reading
		heaps = append(heaps, heap())
		time.Sleep(got.second / 2)
	}
	with := plantest.Median(heaps)

	c.kill()
	c.Controller = nil
	got.memory = max(with-heap(), 0)
	for _, name := range names {
		f.stopAgent(name)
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

// largeSpec returns a Spec with the given number of hosts, and of guests on each host. Three guests are servers, and the
// others are not k3s nodes.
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
