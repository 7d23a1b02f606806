package selftest

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

const (
	markerFile = "hl-selftest"
	// systemFolder is on the system disk.
	systemFolder = "/var/lib"
)

// checkDisks runs one row for each host. Its guests have no k3s, so it also works where k3s cannot be fetched.
func (t *Test) checkDisks(ctx context.Context) {
	t.Progress.Begin(Row{Check: Disks})
	began := t.Now()
	created, err := t.apply(ctx, t.diskSpec())
	shared := t.Now().Sub(began)

	for _, h := range t.layout.Hosts {
		t.runRow(ctx, Row{Check: Disks, Host: h.Name, Took: shared}, func(ctx context.Context) (string, error) {
			guest := t.layout.diskGuestOf(h.Name)
			failure := slices.IndexFunc(created.failures, func(e *homelabv1.Event) bool { return e.GetHost() == h.Name })
			switch {
			case h.Skip != "":
				return "", skippedError("%s", h.Skip)
			case failure >= 0:
				return "", eventFailure(created.failures[failure])
			case err != nil && !created.touched[guest]:
				return "", err
			}

			internet, err := t.describeInternet(ctx, guest)
			if err != nil {
				return "", err
			}
			if err := t.checkBootWithEmptyDrive(ctx, guest); err != nil {
				return "", err
			}
			return "test files on " + h.StoragesText() + " survived a recreation and an undo; a guest booted with its cloud-init drive empty; " + internet, t.checkMarkersSurvive(ctx, guest)
		})
	}
}

// checkMarkersSurvive marks all disks of a guest. A recreation must keep the data disks, and an undo must bring the system disk back.
func (t *Test) checkMarkersSurvive(ctx context.Context, guest string) error {
	marker := rand.Text()
	data := []string{}
	for _, d := range t.current.Guests[guest].DataDisks {
		data = append(data, d.Mount)
	}
	all := append([]string{systemFolder}, data...)
	for _, folder := range all {
		if err := t.writeMarker(ctx, guest, folder, marker); err != nil {
			return err
		}
	}

	for _, change := range []struct {
		op     controllerv1.OperationKind
		name   string
		marked []string
	}{
		{controllerv1.OperationKind_OPERATION_KIND_RECREATE, "a recreation", data},
		{controllerv1.OperationKind_OPERATION_KIND_UNDO, "an undo", all},
	} {
		if err := t.runOperation(ctx, change.op, guest); err != nil {
			return err
		}

		for _, folder := range all {
			text, err := t.readMarker(ctx, guest, folder)
			switch has := text == marker; {
			case err != nil:
				return err
			case has && !slices.Contains(change.marked, folder):
				return failedError(reportBugFix, "after %s, %s still has its old system disk", change.name, guest)
			case !has && slices.Contains(change.marked, folder):
				return failedError(reportBugFix, "after %s, the test file in %s of %s is missing; do not keep data on this storage yet", change.name, folder, guest)
			}
		}
	}
	return nil
}

func (t *Test) writeMarker(ctx context.Context, guest, folder, marker string) error {
	_, err := t.execAsRoot(ctx, guest, []byte(marker), "sh", "-c", `mkdir -p "$1" && cat > "$1/$2" && sync`, "sh", folder, markerFile)
	return err
}

// readMarker returns "" if the folder has no marker.
func (t *Test) readMarker(ctx context.Context, guest, folder string) (string, error) {
	text, err := t.execAsRoot(ctx, guest, nil, "sh", "-c", `if [ -e "$1" ]; then cat "$1"; fi`, "sh", folder+"/"+markerFile)
	return strings.TrimSpace(string(text)), err
}

// removeDiskGuests makes room for the cluster. Unlike the cleaning up, it leaves the image on the hosts.
func (t *Test) removeDiskGuests(ctx context.Context) error {
	_, err := t.planAndRun(ctx, request{op: &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_DESTROY, DataDisks: true}})
	if err != nil {
		return err
	}
	s, err := t.status(ctx)
	for _, retained := range s.GetKept() {
		free := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_FREE, Host: retained.GetHost(), Vmids: []int32{retained.GetVmid()}}
		if _, err := t.planAndRun(ctx, request{op: free}); err != nil {
			return err
		}
	}
	return err
}

// reportBugFix is the next step after a fault in homelab itself.
var reportBugFix = remediation.Manual("report this as a bug, and attach the support bundle")
