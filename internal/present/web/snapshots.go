package web

import (
	"cmp"
	"net/http"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	etcdsnapshot "github.com/homeiac/homelab/internal/snapshot"
	"github.com/homeiac/homelab/internal/text/human"
)

// snapshotsView lists the etcd snapshots, newest first, and the hosts that could not be asked.
type snapshotsView struct {
	Snapshots []snapshotRow
	Unknown   []runNote
	// Clusters is set if the snapshots are of several clusters.
	Clusters bool
	// Spec is the Spec that the page was opened for, if the fleet has several.
	Spec string
}

// snapshotRow is one snapshot with all its copies.
type snapshotRow struct {
	Name, Hosts, Taken, Age, Size, Version, Cluster string
	Restore                                         link
}

func (s *site) buildSnapshotsView(r *http.Request, fleet *report) (any, error) {
	resp, err := s.Client.ListSnapshots(r.Context(), &controllerv1.ListSnapshotsRequest{})
	if err != nil {
		return nil, err
	}

	rows := etcdsnapshot.Rows(resp.GetSnapshots(), resp.GetSpecs())
	v := snapshotsView{Clusters: etcdsnapshot.SeveralClusters(rows), Spec: fleet.ofSpec(r.URL.Query().Get("spec")).specName()}
	for _, snap := range rows {
		at := timeOf(snap.GetAt())
		restore := planButton("restore", snap.GetName())
		if v.Spec != "" { // a snapshot goes back into the Spec that has its cluster
			restore.Href = withSpecParam(restore.Href, cmp.Or(resp.GetSpecs()[snap.GetCluster()], v.Spec))
		}
		v.Snapshots = append(v.Snapshots, snapshotRow{
			Name: snap.GetName(), Hosts: strings.Join(snap.Hosts, ", "), Taken: formatTime(at, s.Now()), Age: formatAgo(at, s.Now()), Size: human.Size(snap.GetBytes()),
			Version: snap.GetK3SVersion(), Cluster: snap.Label, Restore: restore,
		})
	}

	for _, n := range resp.GetUnknown() {
		v.Unknown = append(v.Unknown, runNote{About: n.GetHost(), Text: n.GetText()})
	}
	return v, nil
}
