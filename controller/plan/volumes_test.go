package plan_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

const photosFolder = k3s.StorageDir + "/pvc-1_apps_photos"

// volumeScene is a server, and a worker with a data disk at /data.
type volumeScene struct {
	volume  string // the folder of the claim apps/photos; empty if there is no claim
	node    string // its Node, if not the worker's
	folders string // what the worker shows of them, in YAML; empty if it has crashed
	noMount bool
	left    bool // the worker is recorded as out of the cluster
	cleaned bool // the worker has left the cluster and joined it again since the last scene
	apiDown bool
}

// newVolumeStory returns the last scene, with the history of those before it as the store returns it.
func newVolumeStory(t *testing.T, scenes ...volumeScene) (s *story) {
	t.Helper()
	var stored []byte
	for _, scene := range scenes {
		s = parseStory(t, txtar.Parse([]byte(scene.text(t))))
		if scene.cleaned {
			worker := s.want.Guests["worker"]
			worker.CleanedAt = s.now.Add(time.Second)
			s.want.Guests["worker"] = worker
		}
		if stored != nil {
			s.want.History = nil
			if err := json.Unmarshal(stored, &s.want.History); err != nil {
				t.Fatal(err)
			}
		}
		stored, _ = json.Marshal(assess.Of(s.want, s.seen, s.now).UpdatedHistories())
	}
	return s
}

func (v volumeScene) text(t *testing.T) string {
	file, err := os.ReadFile("testdata/volumes-beside-a-data-disk.txtar")
	if err != nil {
		t.Fatal(err)
	}

	text := strings.ReplaceAll(string(file), k3s.StorageDir+"}", "/data}")
	replace := func(pattern, with string) { text = regexp.MustCompile(pattern).ReplaceAllString(text, with) }
	volume := ""
	if v.volume != "" {
		volume = fmt.Sprintf("{node: %s, claim: apps/photos, name: pvc-1, path: %s}", cmp.Or(v.node, "worker"), v.volume)
	}
	replace(` local_volumes: .*`, " local_volumes: ["+volume+"]")

	if v.folders != "" {
		replace(`power: stopped, last_stop: {.*?}, `, "")
		replace(`no: kubelet silent`, "yes")
		replace(`looks:\n`, "looks:\n  worker: {member: true, mounts_known: true, mounts: [{slot: scsi1, path: /data, mounted: true}], volume_folders: "+v.folders+"}\n")
	}
	if v.noMount {
		replace(`mounts: \[.*?\], `, "")
	}
	if v.left {
		replace(`joined: true, data`, "data")
	}
	if v.apiDown {
		replace(` known: "yes"`, ` known: "unknown: connection refused"`)
	}
	return text
}

func withFiles(folder string) string { return "{with_files: [" + folder + "]}" }

func TestFilesWithoutAClaimProtectTheirDisk(t *testing.T) {
	restored := func(folder string) []volumeScene {
		return []volumeScene{{volume: folder, folders: "{}"}, {left: true, apiDown: true, folders: withFiles(folder)}, {folders: withFiles(folder)}}
	}

	for name, c := range map[string]struct {
		before   []volumeScene
		protects bool
	}{
		"without a record":          {[]volumeScene{{folders: withFiles(photosFolder)}}, true},
		"the worker was off":        {[]volumeScene{{volume: photosFolder}, {left: true}}, true},
		"in another folder":         {restored("/srv/a"), true},
		"after a fast restore":      {[]volumeScene{{volume: "/srv/a", folders: "{}"}, {cleaned: true, folders: "{}"}}, true},
		"whose claim was deleted":   {[]volumeScene{{volume: "/srv/a", folders: "{}"}, {folders: "{}"}}, false},
		"which was not checked":     {append(restored("/srv/a"), volumeScene{folders: "{}"}), true},
		"which is empty now":        {append(restored("/srv/a"), volumeScene{folders: "{empty: [/srv/a]}"}), false},
		"which was claimed again":   {append(restored("/srv/a"), volumeScene{volume: "/srv/a", folders: withFiles("/srv/a")}), false},
		"the folder is removed":     {append(restored(photosFolder), volumeScene{folders: "{}"}), false},
		"on the disk that is moved": {restored("/data/a"), false},
	} {
		s := newVolumeStory(t, append(c.before, volumeScene{}, volumeScene{})...)
		for _, heal := range []bool{false, true} {
			s.want.HealOnly = heal
			if text := render(plan.Make(s.want, s.seen, s.now)); strings.Contains(text, "destroy/pve1/worker") == c.protects {
				t.Errorf("%s, heal %t: want the disk protected: %t, got:\n%s", name, heal, c.protects, text)
			}
		}
	}
}

func TestDroppedGuestKeepsItsFolders(t *testing.T) {
	s := newVolumeStory(t, volumeScene{folders: withFiles(photosFolder)}, volumeScene{})
	delete(s.want.Spec.Guests, "worker")
	s.want.History = assess.Of(s.want, s.seen, s.now).UpdatedHistories()
	st := assess.Of(s.want, s.seen, s.now)
	if claims, _ := st.ClaimsOn(st.Guest("worker"), "scsi0"); fmt.Sprint(claims) != "[apps/photos left in "+photosFolder+"]" {
		t.Errorf("ClaimsOn = %v, want apps/photos, left in %s", claims, photosFolder)
	}
}

func TestProblemsOfVolumes(t *testing.T) {
	const missing = "volume-missing:apps/photos"
	for scene, want := range map[volumeScene]string{
		{volume: photosFolder, folders: withFiles(photosFolder)}:           "",
		{volume: photosFolder, folders: "{empty: [" + photosFolder + "]}"}: "",
		{volume: photosFolder}:                                                "",
		{volume: "/srv/a", folders: "{}"}:                                     "",
		{folders: withFiles(photosFolder), apiDown: true}:                     "",
		{folders: withFiles(photosFolder)}:                                    "volume-unclaimed:worker",
		{volume: photosFolder, folders: "{}"}:                                 missing,
		{volume: "/data/a", folders: "{missing: [/data/a]}"}:                  missing,
		{volume: photosFolder, node: "old", folders: withFiles(photosFolder)}: missing,
		{volume: "/data/a", folders: "{missing: [/data/a]}", noMount: true}:   "disk-not-mounted:worker",
	} {
		s := newVolumeStory(t, scene)
		got := ""
		for _, p := range problemsOf(s.want, s.seen, s.now) {
			if id := string(p.ID()); strings.HasPrefix(id, "volume-") || strings.HasPrefix(id, "disk-") {
				got += id
			}
		}

		if got != want {
			t.Errorf("%+v: got %q, want %q", scene, got, want)
		}
	}
}

func TestRestoreNamesClaimsMissingFromSnapshot(t *testing.T) {
	const line = ":\napps/photos: the files remain in worker, at /srv/a"
	for _, c := range []struct {
		snap    *homelabv1.Snapshot
		apiDown bool
		want    string
	}{
		{&homelabv1.Snapshot{ListsVolumes: true}, false, line},
		{&homelabv1.Snapshot{ListsVolumes: true}, true, " (the Kubernetes API does not respond, so there may be more)" + line},
		{&homelabv1.Snapshot{ListsVolumes: true, Volumes: []string{"pvc-1"}}, true, ""},
		{&homelabv1.Snapshot{}, false, ", unless they are in the snapshot" + line},
	} {
		s := newVolumeStory(t, volumeScene{volume: "/srv/a", folders: "{}"}, volumeScene{volume: "/srv/a", folders: "{}", apiDown: c.apiDown})
		c.snap.Name = "monday"
		s.want.Operation = &assess.Operation{Kind: assess.OpRestore, Snapshot: c.snap}

		got := ""
		for _, n := range plan.Make(s.want, s.seen, s.now).GetNotes() {
			if rest, ok := strings.CutPrefix(n.GetText(), "these PersistentVolumeClaims will no longer exist in Kubernetes"); ok {
				got += rest
			}
		}
		if got != c.want {
			t.Errorf("%v: got %q, want %q", c.snap, got, c.want)
		}
	}
}
