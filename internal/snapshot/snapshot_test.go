package snapshot

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

func TestSnapshotBelongsToClusterOnlyWithProof(t *testing.T) {
	noon := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	before := timestamppb.New(noon.Add(-time.Hour))
	after := timestamppb.New(noon.Add(time.Hour))
	sp := &spec.Spec{Name: "home", Guests: map[string]*spec.Guest{"server-1": {}}}
	record := &homelabv1.ClusterRecord{Id: "id", CaHash: "ca", Created: noon.Format(time.RFC3339)}

	for name, tc := range map[string]struct {
		snap   *homelabv1.Snapshot
		record *homelabv1.ClusterRecord
		want   bool
	}{
		"from before a rename and a restore":   {&homelabv1.Snapshot{Cluster: "id", Spec: "old", At: before}, record, true},
		"after the records were lost":          {&homelabv1.Snapshot{Cluster: "ca"}, &homelabv1.ClusterRecord{CaHash: "ca"}, true},
		"of an earlier cluster of the Spec":    {&homelabv1.Snapshot{Cluster: "x", Spec: "home", Guest: "server-1", At: after}, record, false},
		"by an early release":                  {&homelabv1.Snapshot{Guest: "server-1", At: after}, record, true},
		"by an early release, too early":       {&homelabv1.Snapshot{Guest: "server-1", At: before}, record, false},
		"by an early release, another guest":   {&homelabv1.Snapshot{Guest: "try-1", At: after}, record, false},
		"by an early release, at no known age": {&homelabv1.Snapshot{Guest: "server-1", At: after}, &homelabv1.ClusterRecord{CaHash: "ca"}, false},
		"without a cluster":                    {&homelabv1.Snapshot{}, nil, false},
	} {
		if got := BelongsToCluster(tc.snap, sp, tc.record); got != tc.want {
			t.Errorf("%s: BelongsToCluster = %t, want %t", name, got, tc.want)
		}
	}
}

func TestRowsNameEachClusterOnce(t *testing.T) {
	rows := Rows([]*homelabv1.Snapshot{
		{Name: "a", Host: "pve1", Cluster: "1111111", Spec: "before-rename"},
		{Name: "a", Host: "pve2", Cluster: "1111111", Spec: "before-rename"},
		{Name: "b", Host: "pve1", Cluster: "2222222", Spec: "trial"},
		{Name: "c", Host: "pve1", Cluster: "2222222"},
		{Name: "d", Host: "pve1", Cluster: "3333333"},
		{Name: "e", Host: "pve1"},
	}, map[string]string{"1111111": "home"})

	var got []string
	for _, r := range rows {
		got = append(got, fmt.Sprint(r.GetName(), r.Hosts, r.Label))
	}
	want := []string{"a[pve1 pve2]home", "b[pve1]trial (222222)", "c[pve1]trial (222222)", "d[pve1](333333)", "e[pve1]unknown"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("rows (-want +got):\n%s", diff)
	}

	if !SeveralClusters(rows) {
		t.Error("SeveralClusters of all rows = false, want true")
	}
	if SeveralClusters(rows[1:3]) {
		t.Error("SeveralClusters of one cluster's rows = true, want false")
	}
}
