package cli

import (
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// findingText returns a finding's text, prefixed with its guest. A finding about a Node names that Node, so it
// needs no prefix if the Node has the guest's name.
func findingText(f *controllerv1.ClusterFinding) string {
	ofNode := slices.Contains([]string{"not-ready", "cordoned", "version", "config", "address"}, f.GetKind())
	if f.GetGuest() == "" || ofNode && f.GetName() == f.GetGuest() {
		return f.GetText()
	}
	return f.GetGuest() + ": " + f.GetText()
}

// shownElsewhere reports whether another line of the status covers a finding: that of its guest, of the silent API
// or etcd, or of the run.
func shownElsewhere(resp *controllerv1.StatusResponse, f *controllerv1.ClusterFinding) bool {
	switch f.GetKind() {
	case "restore": // the restore is still running, and was not interrupted
		return resp.GetRun() != 0
	case "unknown", "not-ready", "not-member":
	default:
		return false
	}
	if f.GetGuest() == "" {
		return noAnswer(f)
	}
	for _, g := range resp.GetGuests() {
		if g.GetName() == f.GetGuest() {
			return g.GetHealth() != controllerv1.Health_HEALTH_HEALTHY
		}
	}
	return false
}

// noAnswer reports whether a finding says that the API or etcd did not answer.
func noAnswer(f *controllerv1.ClusterFinding) bool {
	return f.GetKind() == "unknown" && f.GetGuest() == ""
}
