package web

import (
	"net/http"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/human"
)

// snapshotsView lists the etcd snapshots, newest first, and the hosts that could not be asked.
type snapshotsView struct {
	Snapshots []snapshotRow
	Unknown   []runNote
}

// snapshotRow is one snapshot with all its copies.
type snapshotRow struct {
	Name, Hosts, Taken, Age, Size, Version string
	Restore                                link
}

func (s *site) snapshots(r *http.Request, _ *report) (any, error) {
	resp, err := s.Client.ListSnapshots(r.Context(), &controllerv1.ListSnapshotsRequest{})
	if err != nil {
		return nil, err
	}
	var v snapshotsView
	rowOf := map[string]int{}
	for _, snap := range resp.GetSnapshots() {
		key, at := snap.GetName()+snap.GetSha256(), timeOf(snap.GetAt())
		if i, copied := rowOf[key]; copied {
			v.Snapshots[i].Hosts += ", " + snap.GetHost()
			continue
		}
		rowOf[key] = len(v.Snapshots)
		v.Snapshots = append(v.Snapshots, snapshotRow{
			Name: snap.GetName(), Hosts: snap.GetHost(), Taken: moment(at, s.Now()), Age: ago(at, s.Now()), Size: human.Size(snap.GetBytes()),
			Version: snap.GetK3SVersion(), Restore: planButton("restore", snap.GetName()),
		})
	}
	for _, n := range resp.GetUnknown() {
		v.Unknown = append(v.Unknown, runNote{About: n.GetHost(), Text: n.GetText()})
	}
	return v, nil
}
