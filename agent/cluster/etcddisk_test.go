package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestEtcdMetricsAreReadRarelyAndDelayNoProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks etcdDisks
		// observe probes every 30 s for ten minutes, and counts the connections.
		observe := func(serve func(net.Conn)) (dials int) {
			dial := func(context.Context, string, string) (net.Conn, error) {
				dials++
				if serve == nil {
					return nil, errors.New("connection refused")
				}
				ours, theirs := net.Pipe()
				go serve(theirs)
				return ours, nil
			}

			for range 20 {
				began := time.Now()
				disks.refresh(t.Context(), "uuid", dial, began)
				if time.Since(began) > 0 {
					t.Error("the look has waited")
				}
				time.Sleep(30 * time.Second)
				synctest.Wait()
			}
			return dials
		}

		hangs := func(c net.Conn) { _, _ = http.ReadRequest(bufio.NewReader(c)) }
		n := observe(hangs)
		if n != 20 {
			t.Errorf("an etcd that hangs: connections = %v, want 20", n)
		}
		if got := disks.get("uuid", time.Now()); got != nil {
			t.Errorf("an etcd that hangs: measurement = %v, want none", got)
		}

		answers := func(c net.Conn) {
			defer c.Close()
			hangs(c)
			fmt.Fprintf(c, "HTTP/1.0 200 OK\r\n\r\n%[1]s{le=\"0.1\"} 7\n%[1]s{le=\"+Inf\"} 7\n", "etcd_disk_wal_fsync_duration_seconds_bucket")
		}
		if n := observe(answers); n != 5 {
			t.Errorf("an etcd that answers was asked %d times", n)
		}

		observe(nil)
		if got := disks.get("uuid", time.Now()).GetFsyncP99().AsDuration(); got.Round(time.Millisecond) != 99*time.Millisecond {
			t.Errorf("after etcd has ended, its disk takes %s", got)
		}
	})
}

func TestMovedDiskIsMeasuredAgain(t *testing.T) {
	on := func(system, data string) string {
		return diskKey(&homelabv1.VirtualMachine{Uuid: "uuid", Hardware: &homelabv1.Hardware{
			SystemDisk: &homelabv1.Disk{Storage: system}, DataDisks: []*homelabv1.Disk{{Storage: data}},
		}})
	}
	var disks etcdDisks
	now := time.Now()
	for _, c := range []struct {
		system, data string
		due          bool
	}{{"hdd", "hdd", true}, {"hdd", "hdd", false}, {"ssd", "hdd", true}, {"ssd", "ssd", true}} {
		if got := disks.claimReading(on(c.system, c.data), now); got != c.due {
			t.Errorf("%+v: due = %v, want %v", c, got, c.due)
		}
	}
}
