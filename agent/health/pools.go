package health

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/host"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

const (
	poolInterval = 5 * time.Minute
	// faultyPoolInterval is shorter, so that a problem ends soon after its cure.
	faultyPoolInterval = time.Minute

	online, degraded = "ONLINE", "DEGRADED"
)

// pools has the latest readings of the ZFS pools and md arrays.
type pools struct {
	reading sync.Mutex // held while they are read, so that two callers do not both start zpool

	mu     sync.Mutex
	zfs    map[string]poolReading // replaced and never changed
	arrays []*homelabv1.DiskPool
}

type poolReading struct {
	at      time.Time
	state   host.PoolState      // what the kernel said then
	verdict *homelabv1.DiskPool // nil if zpool has never answered
}

func (r poolReading) isOutdated(state host.PoolState, now time.Time) bool {
	interval := poolInterval
	if r.verdict.GetDegraded() || r.verdict.GetRebuilding() || r.verdict.GetSuspended() {
		interval = faultyPoolInterval
	}
	return state != r.state || isDue(r.at, now, interval)
}

func (p *pools) latest() (zfs map[string]poolReading, arrays []*homelabv1.DiskPool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.zfs, p.arrays
}

// readPools reads the arrays, and the pools that are due, or all pools. It returns the first reason why one could not be read.
func (w *Watcher) readPools(ctx context.Context, all bool) (failure error) {
	w.pools.reading.Lock()
	defer w.pools.reading.Unlock()
	earlier, arrays := w.pools.latest()

	if fresh, err := readArrays(w.host.Path("proc")); err == nil || errors.Is(err, fs.ErrNotExist) {
		arrays = fresh
	} else {
		failure = errors.New("/proc/mdstat cannot be read")
	}

	zfs := map[string]poolReading{}
	for name := range w.host.PoolStates() {
		state, isImported := w.host.PoolStates()[name] // the call for another pool may have taken long
		if !isImported {
			continue
		}

		r := earlier[name]
		if all || r.isOutdated(state, w.now()) {
			verdict, err := w.askZpool(ctx, name, state)
			r.at = w.now()
			r.state = state
			if err == nil {
				r.verdict = verdict
			} else if failure == nil {
				failure = err
			}
		}
		zfs[name] = r
	}

	w.pools.mu.Lock()
	defer w.pools.mu.Unlock()
	w.pools.zfs = zfs
	w.pools.arrays = arrays
	return failure
}

// askZpool returns a pool's verdict. That is nil if the pool is suspended, or if the host has no zpool.
func (w *Watcher) askZpool(ctx context.Context, name string, state host.PoolState) (*homelabv1.DiskPool, error) {
	if state.IsSuspended() {
		return nil, nil
	}
	if state == "" {
		return nil, fmt.Errorf("the state of ZFS pool %s cannot be read", name)
	}

	out, err := w.run(ctx, "zpool", "status", "-p", name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if verdict := parseZpoolStatus(string(out)); verdict != nil {
		return verdict, nil
	}
	return nil, fmt.Errorf("zpool status %s gives no answer", name)
}

// listPools joins the latest readings with the states that the kernel has now.
func (w *Watcher) listPools() (all []*homelabv1.DiskPool) {
	readings, arrays := w.pools.latest()
	states := w.host.PoolStates()
	for _, name := range slices.Sorted(maps.Keys(states)) {
		pool := proto.CloneOf(readings[name].verdict)
		if pool == nil {
			pool = &homelabv1.DiskPool{Unchecked: true}
		}

		pool.Name = name
		if state := states[name]; state.IsSuspended() || state == degraded || pool.Unchecked {
			pool.State = string(state)
		}
		pool.Suspended = host.PoolState(pool.State).IsSuspended()
		pool.Degraded = pool.Degraded || pool.State == degraded
		all = append(all, pool)
	}
	return append(all, arrays...)
}

func readArrays(proc string) (all []*homelabv1.DiskPool, _ error) {
	files, err := procfs.NewFS(proc)
	if err != nil {
		return nil, err
	}
	arrays, err := files.MDStat()
	if err != nil {
		return nil, err
	}

	for _, md := range arrays {
		if md.ActivityState == "inactive" { // such as the container of a firmware RAID
			continue
		}
		array := &homelabv1.DiskPool{Name: md.Name, Md: true, State: online, Rebuilding: md.ActivityState == "recovering"}
		if md.DisksDown > 0 || md.ActivityState == "broken" {
			array.State = degraded
			array.Degraded = true
		}
		for _, device := range md.Devices {
			if device.Faulty {
				array.FaultyDevices = append(array.FaultyDevices, device.Name)
			}
		}
		all = append(all, array)
	}
	return all, nil
}

// WhyNoReboot reads the pools and arrays now, and returns why the named host must not reboot, or "". With a suspended pool the
// shutdown can hang, and during a rebuild each disk may have the last copy.
func (w *Watcher) WhyNoReboot(ctx context.Context, hostName string) string {
	if w.host.IsContainer() {
		return ""
	}

	failure := w.readPools(ctx, true)
	all := w.listPools()
	if i := slices.IndexFunc(all, (*homelabv1.DiskPool).GetSuspended); i >= 0 {
		resume, reset := remediation.ForSuspendedPool(hostName, all[i].GetName())
		return fmt.Sprintf("ZFS pool %s is suspended, so the shutdown could hang\n%v\n%v", all[i].GetName(), resume, reset)
	}
	if failure != nil {
		byHand := remediation.Drain.To("to drain the host before you reboot it manually", hostName)
		return fmt.Sprintf("a rebuild may be in progress, because %v; %v", failure, byHand)
	}
	if i := slices.IndexFunc(all, (*homelabv1.DiskPool).GetRebuilding); i >= 0 {
		return "a reboot would interrupt the rebuild of " + all[i].GetName() + "; wait for the rebuild to finish"
	}
	return ""
}
