package controller

import (
	"fmt"
	"testing"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestViewerSeesNoFileNames(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.mustRun("volumes restore apps/photos/diagnosis.pdf --yes")
	f.addBackup(&homelabv1.VolumeContent{Files: 3, Damaged: []string{"diary.db"}, Databases: []string{"wallet.db"}})
	f.mustExit(3, "volumes test apps/photos --yes")
	f.mustRun("volumes test apps/photos --accept --yes")

	expect.Contains(t, readAllThatViewersMay(t, f.c.client), "diagnosis.pdf", "diary.db", "wallet.db")
	seen := readAllThatViewersMay(t, f.c.viewer)
	expect.Absent(t, seen, "diagnosis", "diary", "wallet")
	expect.Contains(t, seen, "restore files", "swap_files/pve1/worker-1")
}

// readAllThatViewersMay returns the answers from which hlctl and the dashboard show the status and the history.
func readAllThatViewersMay(t *testing.T, client controllerv1.ControllerServiceClient) string {
	t.Helper()
	status, err := client.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true})
	expect.NoError(t, "Status", err)
	why, err := client.Why(t.Context(), &controllerv1.WhyRequest{Guest: "worker-1"})
	expect.NoError(t, "Why", err)
	runs, err := client.ListRuns(t.Context(), &controllerv1.ListRunsRequest{})
	expect.NoError(t, "ListRuns", err)

	all := fmt.Sprint(status, why, runs)
	for _, run := range runs.GetRuns() {
		stream, err := client.FollowRun(t.Context(), &controllerv1.FollowRunRequest{Run: run.GetRun()})
		expect.NoError(t, "FollowRun", err)
		for part, err := stream.Recv(); err == nil; part, err = stream.Recv() {
			all += fmt.Sprint(part)
		}
	}
	return all
}
