package cluster

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

const (
	// metricsInterval is the time between two readings of etcd's metrics, which can have megabytes.
	metricsInterval = 2 * time.Minute
	// metricsRetryInterval is the time after a failed attempt. A k3s that keeps dying answers only now and then.
	metricsRetryInterval = 20 * time.Second
	// maxMetricsBytes limits the bytes of one reading.
	maxMetricsBytes = 32 << 20
)

// dialer opens a connection from inside a guest.
type dialer func(ctx context.Context, network, address string) (net.Conn, error)

// etcdDisks holds what is known about the disks of etcd members. The zero value is ready to use.
type etcdDisks struct {
	mu    sync.Mutex
	byKey map[string]etcdDisk // by diskKey
}

type etcdDisk struct {
	k3s.EtcdDisk
	tried time.Time
	pause time.Duration // after tried
}

// diskKey names a VM together with its storages. A measurement is kept after a recreation, but not after the move of a disk.
func diskKey(vm *homelabv1.VirtualMachine) string {
	key := vm.GetUuid() + " " + vm.GetHardware().GetSystemDisk().GetStorage()
	for _, d := range vm.GetHardware().GetDataDisks() {
		key += " " + d.GetStorage()
	}
	return key
}

// refresh reads a server's metrics if that is due. It reads in the background, so that a slow server delays no observation.
func (e *etcdDisks) refresh(ctx context.Context, key string, dial dialer, now time.Time) {
	if !e.claimReading(key, now) {
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), metricsRetryInterval)
		defer cancel()
		if reading, err := readFsyncs(ctx, dial); err == nil { // otherwise the disk becomes unknown in time
			e.record(key, reading, now)
		}
	}()
}

// claimReading reports whether a reading is due, and then notes the attempt.
func (e *etcdDisks) claimReading(key string, now time.Time) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	d := e.byKey[key]
	if now.Sub(d.tried).Abs() < d.pause {
		return false
	}
	if e.byKey == nil {
		e.byKey = map[string]etcdDisk{}
	}
	e.byKey[key] = etcdDisk{d.EtcdDisk, now, metricsRetryInterval}
	return true
}

func (e *etcdDisks) record(key string, reading k3s.Fsyncs, at time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.byKey[key] = etcdDisk{e.byKey[key].WithReading(reading, at), at, metricsInterval}
}

// get returns nil if nothing recent is known.
func (e *etcdDisks) get(key string, now time.Time) *homelabv1.EtcdDisk {
	e.mu.Lock()
	defer e.mu.Unlock()
	if d := e.byKey[key]; d.Known(now) {
		return &homelabv1.EtcdDisk{FsyncP99: durationpb.New(d.P99), Slow: d.Slow}
	}
	return nil
}

// readFsyncs asks the port on which k3s's etcd serves its metrics without a login. It follows no redirect.
func readFsyncs(ctx context.Context, dial dialer) (k3s.Fsyncs, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d/metrics", k3s.EtcdMetricsPort), nil)
	if err != nil {
		return nil, err
	}
	// The transport keeps dialling after the request has ended, unless the dial has the request's context.
	dialInTime := func(_ context.Context, network, address string) (net.Conn, error) { return dial(ctx, network, address) }
	resp, err := (&http.Transport{DialContext: dialInTime, DisableKeepAlives: true, DisableCompression: true}).RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return k3s.ParseFsyncs(io.LimitReader(resp.Body, maxMetricsBytes))
}
