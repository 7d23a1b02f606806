package dispatch

import (
	"slices"
	"testing"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// releaseRun returns the release of a run with steps for k3s-1, which is a node on pve1, and the run's notes.
func releaseRun(t *testing.T, from spec.Source, cache *homelabv1.K3SCache, actions ...homelabv1.Action) (*Release, *[]string) {
	t.Helper()
	notes := new([]string)
	r := &run{sp: fleettest.Parse(t, fleettest.Spec(1)), emit: func(e *homelabv1.Event) { *notes = append(*notes, e.GetText()) }}
	r.sp.K3s.Source = from
	r.sp.K3s.Version = "v1.35.0+k3s1"
	r.state.Guests = map[string]records.Guest{"k3s-1": {Name: "k3s-1", Joined: true}}
	r.state.Hosts = map[string]fleet.HostState{"pve1": {Observation: &homelabv1.Observation{K3SCache: cache}}}
	for _, a := range actions {
		r.steps = append(r.steps, &homelabv1.Step{Id: action.Verb(a), Action: a, Guest: "k3s-1", Host: "pve1"})
	}
	rel := newRelease(r, newGuestRecords(r), &releaseFiles{run: r})
	t.Cleanup(rel.Close)
	return rel, notes
}

func TestOnlyARunThatInstallsK3sFetchesIt(t *testing.T) {
	const start, boot, join = homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_BOOT, homelabv1.Action_ACTION_JOIN
	official := spec.Source{Script: spec.DefaultScript}
	for _, c := range []struct {
		name    string
		from    spec.Source
		actions []homelabv1.Action
		want    bool
	}{
		{name: "a member starts", from: official, actions: []homelabv1.Action{start, boot, join}, want: false},
		{name: "new settings", from: official, actions: []homelabv1.Action{homelabv1.Action_ACTION_UPDATE}, want: false},
		{
			name: "an upgrade", from: official,
			actions: []homelabv1.Action{homelabv1.Action_ACTION_CHECK, homelabv1.Action_ACTION_UPDATE},
			want:    true,
		},
		{
			name: "a recreation", from: official,
			actions: []homelabv1.Action{homelabv1.Action_ACTION_CREATE, start, boot, join}, want: true,
		},
		{name: "a new cluster", from: official, actions: []homelabv1.Action{homelabv1.Action_ACTION_INIT}, want: true},
		{
			name: "a binary on the hosts", from: spec.Source{Script: spec.DefaultScript, Binary: "/srv/k3s"},
			actions: []homelabv1.Action{homelabv1.Action_ACTION_INIT}, want: false,
		},
		{
			name: "another script", from: spec.Source{Script: "https://example.org/k3s.sh"},
			actions: []homelabv1.Action{homelabv1.Action_ACTION_INIT}, want: false,
		},
	} {
		if rel, _ := releaseRun(t, c.from, nil, c.actions...); (rel.hosts["pve1"] != nil) != c.want {
			t.Errorf("%s: want a fetch: %t", c.name, c.want)
		}
	}
}

func TestStepThatFetchesNothingGetsTheFilesOfItsHostsArchitecture(t *testing.T) {
	const folder = "https://github.com/k3s-io/k3s/releases/download/"
	cache := &homelabv1.K3SCache{Arch: string(k3s.ARM64), Files: []*homelabv1.ImageCopy{
		{Storage: "v1.34.1+k3s1", Url: "https://get.k3s.io", Sha256: "old script"},
		{Storage: "v1.35.0+k3s1", Url: "https://get.k3s.io", Sha256: "script"},
		{Storage: "v1.35.0+k3s1", Url: folder + "v1.35.0+k3s1/k3s", Sha256: "amd64"},
		{Storage: "v1.35.0+k3s1", Url: folder + "v1.35.0+k3s1/k3s-arm64", Sha256: "arm64"},
		{Storage: "v1.35.0+k3s1", Url: folder + "v1.35.0+k3s1/k3s-airgap-images-arm64.tar.zst", Sha256: "images"},
	}}

	rel, _ := releaseRun(t, spec.Source{Script: spec.DefaultScript, ReleaseImages: true}, cache, homelabv1.Action_ACTION_UPDATE)
	got, err := rel.waitForFiles(t.Context(), rel.run.steps[0])
	if err != nil {
		t.Fatalf("await: %v", err)
	}
	files := []string{got.GetBinarySha256(), got.GetImagesSha256(), got.GetScriptSha256()}
	if want := []string{"arm64", "images", "script"}; !slices.Equal(files, want) {
		t.Errorf("files = %q, want %q", files, want)
	}
}

func TestNewClusterGetsItsImagesFromTheHostsAndKeepsGettingThem(t *testing.T) {
	const founding, upgrade = homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_CHECK
	for _, c := range []struct {
		name, images, cached string
		does                 homelabv1.Action
		want                 bool
	}{
		{name: "a new cluster", images: "", cached: "", does: founding, want: true},
		{name: "one with its own archive", images: "/srv/images.tar", cached: "", does: founding, want: false},
		{name: "a cluster that never got them", images: "", cached: k3s.AMD64.Binary(), does: upgrade, want: false},
		{name: "one that did", images: "", cached: k3s.AMD64.Images(), does: upgrade, want: true},
	} {
		cache := &homelabv1.K3SCache{Arch: string(k3s.AMD64), Files: []*homelabv1.ImageCopy{{Url: k3s.ReleaseURL(k3s.OfficialReleases, "v1.34.1+k3s1", c.cached)}}}
		if rel, _ := releaseRun(t, spec.Source{Script: spec.DefaultScript, Images: c.images}, cache, c.does); rel.offersImages != c.want {
			t.Errorf("%s: want the images: %t", c.name, c.want)
		}
	}
}
