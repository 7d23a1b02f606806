package cluster

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
)

// readPlacedManifests reads the manifests that we placed on a server.
func readPlacedManifests(ctx context.Context, sh *guest.Shell) (k3s.DeployedManifests, error) {
	res, err := sh.RunLong(ctx, k3s.ManifestsScript, 2*k3s.MaxManifestBytes)
	if err != nil {
		return nil, err
	}
	if err := res.Check("read the manifests"); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
	}
	placed, err := k3s.ParseDeployedManifests(res.Stdout)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "cannot determine which objects k3s has deployed, because somebody changed %w; correct or remove that file in the guest", err)
	}
	return placed, nil
}

// cachedManifests caches a server's manifests with their checksums.
type cachedManifests struct {
	sums  string
	files k3s.Manifests
}

// readManifestsView returns a server's manifests and the updated cache. Manifests can be megabytes in
// size, so it reads them only when their checksums have changed.
func readManifestsView(ctx context.Context, sh *guest.Shell, seen cachedManifests) (*homelabv1.ManifestsView, cachedManifests) {
	res, err := sh.Run(ctx, k3s.ManifestSumsScript, nil)
	if err == nil {
		err = res.Check("read the manifests")
	}
	sums := string(res.Stdout)
	if err == nil && sums != seen.sums {
		var placed k3s.DeployedManifests
		if placed, err = readPlacedManifests(ctx, sh); err == nil {
			seen = cachedManifests{sums, placed.Manifests()}
		}
	}
	if err != nil {
		return &homelabv1.ManifestsView{Known: fact.Unknown(err.Error())}, seen
	}

	view := &homelabv1.ManifestsView{Known: fact.Yes("")}
	for _, path := range slices.Sorted(maps.Keys(seen.files)) {
		file := &homelabv1.Manifest{Path: path}
		for _, object := range seen.files[path] {
			file.Objects = append(file.Objects, string(object))
		}
		view.Files = append(view.Files, file)
	}
	return view, seen
}

// manifestLosses compares the guest's current manifests with the wanted manifests. It skips those at the paths in held.
func manifestLosses(ctx context.Context, u *k3sUnit, want *homelabv1.K3SWant, held ...string) (k3s.DeployedManifests, k3s.Losses, error) {
	if u.role != k3s.Server {
		return nil, k3s.Losses{}, nil
	}
	placed, err := readPlacedManifests(ctx, u.sh)
	for _, path := range held {
		delete(placed, path)
	}
	if len(placed) == 0 {
		return nil, k3s.Losses{}, err
	}
	var files []k3s.File
	for _, f := range want.GetFiles() {
		files = append(files, k3s.File{Path: f.GetPath(), Text: f.GetText()})
	}
	return placed, placed.Manifests().Diff(k3s.ManifestsOf(files)), err
}

// prepareManifests ensures that an update's new manifests delete exactly the objects that the plan
// named. It must run before any file is written.
func prepareManifests(ctx context.Context, u *k3sUnit, req *agentv1.RunRequest, held ...string) error {
	placed, l, err := manifestLosses(ctx, u, req.GetK3S(), held...)
	if err != nil {
		return err
	}

	var unnamed []string
	for _, id := range l.Gone {
		if !slices.Contains(req.GetStep().GetDeletes(), string(id)) {
			unnamed = append(unnamed, string(id))
		}
	}
	if len(unnamed) > 0 {
		return errdefs.Errorf(errdefs.ErrRefused, "the new manifests would delete %s, which the plan did not list, so nothing was changed; %v",
			strings.Join(unnamed, ", "), remediation.Plan.See())
	}

	if l, err = keepSharedVIPObjects(ctx, u, placed, l); err != nil {
		return err
	}
	const leaving = "the objects that leave their manifests"
	if err := changeObjects(ctx, u.session, "protect", leaving, k3s.ProtectScript, placed.Names(l.Moved)); err != nil {
		return err
	}
	return changeObjects(ctx, u.session, "unprotect", leaving, k3s.UnprotectScript, placed.Names(l.Gone))
}

// changeObjects runs a script that labels or annotates the objects in names. what describes those objects.
func changeObjects(ctx context.Context, s *session, verb, what, script, names string) error {
	if names == "" {
		return nil
	}
	return s.e.Call(step.CallGuest, []string{verb, what}, func() (int, error) {
		res, err := s.sh.Run(ctx, script, strings.NewReader(names))
		if err == nil && res.Exit != 0 && !k3s.OnlyMissing(res.Exit, res.Stderr) {
			return res.Exit, errdefs.Errorf(errdefs.ErrUnavailable, "%w", res.Check(verb+" "+what))
		}
		return 0, err
	})
}

// filesToWrite returns the k3s files to write to the guest, without those at the paths in stay.
func filesToWrite(want *homelabv1.K3SWant, stay []string) (files []*homelabv1.K3SFile) {
	charts := k3s.ChartsOf(want.GetFiles())
	policy := k3s.Abort
	if want.GetRetriesCharts() {
		policy = k3s.Retry
	}

	for _, f := range want.GetFiles() {
		switch {
		case slices.Contains(stay, f.GetPath()):
		case k3s.IsManifest(f.GetPath()):
			files = append(files, &homelabv1.K3SFile{Path: f.GetPath(), Text: k3s.GuardDataObjects(charts.Guard(f.GetText(), policy))})
		default:
			files = append(files, f)
		}
	}
	return files
}
