package fleet

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/version"
	"github.com/homeiac/homelab/test/expect"
)

// fleetWithNAS has one volume, and two hosts that share a backup storage. The function list answers for both agents.
func fleetWithNAS(t *testing.T, list func() *agentv1.ListArchivesResponse) *Fleet {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	st, err := store.Open(t.Context(), store.Config{Dir: t.TempDir(), Fleet: fleettest.Name, Controller: "controller-1", Log: log, NoSync: true})
	expect.NoError(t, "Open", err)
	t.Cleanup(func() { st.Close() })

	answer := func(_ context.Context, _ string, _, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
		if listing, ok := reply.(*agentv1.ListArchivesResponse); ok {
			proto.Merge(listing, list())
		}
		return nil
	}
	conn, err := grpc.NewClient("passthrough:unused", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(answer))
	expect.NoError(t, "NewClient", err)

	host := HostState{State: homelabv1.HostState_HOST_STATE_ONLINE, Observation: &homelabv1.Observation{
		PveClusterName: "home", Storages: []*homelabv1.Storage{{Name: "nas", Shared: true, Content: []string{"backup"}}},
	}}
	f := &Fleet{
		Log: log, Store: st, backups: backupTracker{writing: make(chan struct{}, 1), counting: make(chan struct{}, 1)},
		Agents: &Agents{
			conns:    map[string]agentConn{"pve1": {conn: conn}, "pve2": {conn: conn}},
			versions: map[string]string{"pve1": version.String(), "pve2": version.String()},
		},
		Observer: &Observer{hosts: map[string]HostState{"pve1": host, "pve2": host}},
	}
	t.Cleanup(f.Agents.Close)

	var volume records.Volume
	volume.Disk.VMID = 202
	f.volumes.Store("home", trackedVolumes{current: records.Volumes{All: []records.Volume{volume}}})
	return f
}

func TestListArchivesLetsAStorageSleep(t *testing.T) {
	for failure, want := range map[string]int{"": 2, "no response": 24} {
		t.Run(failure, func(t *testing.T) {
			listings := 0
			f := fleetWithNAS(t, func() *agentv1.ListArchivesResponse {
				listings++
				return &agentv1.ListArchivesResponse{Failure: failure}
			})

			for hour := range time.Duration(24) {
				f.Now = func() time.Time { return fleettest.Noon.Add(hour * time.Hour) }
				_, err := f.ListArchives(t.Context(), 12*time.Hour)
				expect.NoError(t, "ListArchives", err)
			}

			expect.Equal(t, "listings in a day", listings, want)
		})
	}
}

func TestListArchivesAsksOnceMoreAfterALoss(t *testing.T) {
	listings := 0
	f := fleetWithNAS(t, func() *agentv1.ListArchivesResponse {
		listings++
		return &agentv1.ListArchivesResponse{}
	})
	f.losses.known = map[store.SpecID]map[loss]bool{}

	for minute := range time.Duration(6) {
		f.Now = func() time.Time { return fleettest.Noon.Add(minute * time.Minute) }
		own := &specs.Spec{}
		own.Recovered = minute >= 3
		f.losses.update(Stored{Specs: specs.Scope{Own: own}}, &assess.State{Now: f.Now()})
		_, err := f.ListArchives(t.Context(), 12*time.Hour)
		expect.NoError(t, "ListArchives", err)
	}
	expect.Equal(t, "listings", listings, 2)
}
