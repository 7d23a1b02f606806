package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
)

// persistentVolumeDoc is one persistent volume in JSON. ListedAt is when Kubernetes last listed it.
type persistentVolumeDoc struct {
	Spec     string           `json:"spec,omitempty"`
	ListedAt *string          `json:"listedAt,omitempty"`
	Name     string           `json:"name"`
	Claim    string           `json:"claim"`
	Node     string           `json:"node"`
	Guest    string           `json:"guest"`
	Host     string           `json:"host"`
	Disk     string           `json:"disk"`
	Path     string           `json:"path"`
	Workload string           `json:"workload,omitempty"` // for a hostPath of pods
	Usage    *usageDoc        `json:"usage,omitempty"`
	Lost     bool             `json:"lost"`
	Files    string           `json:"files,omitempty"` // where the files are, if that is known
	Coverage string           `json:"coverage"`
	Reason   string           `json:"reason"`
	Backup   *volumeBackupDoc `json:"backup"`             // null unless the coverage is backed-up
	Storages []string         `json:"storages,omitempty"` // all that have a backup
	Test     *volumeTestDoc   `json:"test,omitempty"`
}

type volumeBackupDoc struct {
	Archive   string  `json:"archive"`
	Storage   string  `json:"storage"`
	At        *string `json:"at"`
	Encrypted bool    `json:"encrypted,omitempty"`
	SameHost  bool    `json:"sameHost"`
	ListedAt  *string `json:"listedAt"`
}

func volumesJSON(volumes []*homelabv1.VolumeStatus) (docs []persistentVolumeDoc) {
	for _, v := range volumes {
		doc := persistentVolumeDoc{
			Name: v.GetName(), Claim: v.GetClaim(), Node: v.GetNode(), Guest: v.GetGuest(), Host: v.GetHost(), Disk: v.GetSlot(), Path: v.GetPath(),
			Lost: v.GetLost(), Coverage: human.Word(v.GetCoverage(), "COVERAGE_"), Reason: v.GetReason(),
			Workload: v.GetWorkload(), Usage: usageJSON(v.GetUsage()),
		}
		if v.GetPlace() != homelabv1.FilesPlace_FILES_PLACE_UNSPECIFIED {
			doc.Files = human.Word(v.GetPlace(), "FILES_PLACE_")
		}
		if b := v.GetBackup(); v.GetCoverage() == homelabv1.Coverage_COVERAGE_BACKED_UP {
			a := b.GetArchive()
			doc.Backup = &volumeBackupDoc{
				Archive: a.GetVolid(), Storage: parse.Storage(a.GetVolid()), SameHost: b.GetSameHost(), Encrypted: a.GetEncrypted(),
				At: terminal.TimeOrNull(a.GetAt().AsTime()), ListedAt: terminal.TimeOrNull(b.GetListed().AsTime()),
			}
		}
		for _, a := range words.NewestPerStorage(v) {
			doc.Storages = append(doc.Storages, parse.Storage(a.GetVolid()))
		}
		docs = append(docs, doc)
	}
	return docs
}

func volumesCommand(env *command.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "volumes", Short: "Show and test the backups of volumes, and restore files", Args: cobra.NoArgs,
		Long: `volumes lists the persistent volumes of all Specs, each with its disk and the newest
Proxmox backup that contains it. It also lists the hostPath folders in which
applications keep data. USED is the usage of the whole data disk, and TESTED is the
result of the last test. JSON omits the other mounted data disks, which follow in the
table, and the deleted claims whose files a disk or an archive still has.

  none         no archive is proven to contain the volume
  unknown      a storage did not respond, or the volume's disk is not proven
  not checked  the volume is not on one guest's disk, as with Longhorn or NFS

volumes lists the backup storages now, which can wake their disks. If a host or
Kubernetes is down, it shows the last reading with its age.

Exit code 0, whatever it shows.`,
		Example: "  hlctl volumes\n  hlctl volumes restore apps/photos/2026/beach.jpg\n  hlctl volumes -o json | jq -r '.[] | select(.backup == null).claim'",
		RunE:    func(cmd *cobra.Command, _ []string) error { return listVolumes(cmd.Context(), env, nil) },
	}
	cmd.AddCommand(volumesListCommand(env), volumesRestoreCommand(env), volumesTestCommand(env))
	return cmd
}

func volumesListCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "ls [TARGET]", Aliases: []string{"list"}, Short: "List the volumes, their backups, or the files in them", Args: cobra.MaximumNArgs(1),
		Long: `ls without an argument is the same as hlctl volumes. With a claim or a data disk, it
lists the backups that have that volume, newest first. Those of an earlier claim with
the same name are included.

With the path of a file, ls shows its versions. With the path of a folder, it shows the
entries, including deleted ones. For the top folder of a volume, end with a slash. Only
admins may list files.`,
		Example: "  hlctl volumes ls apps/photos\n  hlctl volumes ls apps/photos/\n  hlctl volumes ls docker:/var/lib/docker",
		RunE:    func(cmd *cobra.Command, args []string) error { return listVolumes(cmd.Context(), env, args) },
	}
}

func listVolumes(ctx context.Context, env *command.Env, targets []string) error {
	resp, err := command.Ask(ctx, env, client.Controller.Status, &controllerv1.StatusRequest{Fresh: true, Looks: true, ListArchives: true})
	switch {
	case err != nil:
		return err
	case len(targets) == 0:
		return printVolumes(env, resp)
	case isVolume(resp, targets[0]):
		return printBackupsOf(env, resp, targets[0])
	}
	return listFiles(ctx, env, targets[0])
}

// isVolume reports whether a target names a present or deleted volume itself.
func isVolume(resp *controllerv1.StatusResponse, target string) bool {
	return slices.ContainsFunc(problem.Specs(resp), func(s *controllerv1.StatusResponse) bool {
		return slices.ContainsFunc(slices.Concat(words.AllData(s), s.GetCluster().GetDeletedVolumes()), func(v *homelabv1.VolumeStatus) bool {
			return target == words.TargetOf(v) || target == v.GetGuest()+":"+v.GetPath()
		})
	})
}

func printVolumes(env *command.Env, resp *controllerv1.StatusResponse) error {
	docs := []persistentVolumeDoc{}
	var rows [][]terminal.Cell
	current := true
	for _, s := range problem.Specs(resp) {
		c := s.GetCluster()
		if text := words.VolumeReading(c, env.Now()); text != "" {
			fmt.Fprintln(env.ErrOut, human.Join(": ", "warning", problem.NameAmongSeveral(s), text))
			current = false
		}
		for i, doc := range volumesJSON(c.GetVolumes()) {
			doc.Test = volumeTestJSON(words.TestOf(s, c.GetVolumes()[i]))
			doc.Spec = s.GetSpec()
			doc.ListedAt = terminal.TimestampOrNull(c.GetVolumesListed())
			docs = append(docs, doc)
		}
		for _, v := range words.AllData(s) {
			rows = append(rows, volumeRow(s, v, env.Now()))
		}
	}

	return env.Print(docs, func() {
		if len(rows) > 0 {
			env.PrintTable([]string{"CLAIM", "NODE", "HOST", "DISK", "USED", "BACKUP", "TESTED", ""}, rows)
		} else if current {
			env.Println("There are no persistent volumes.")
		}
		showDeletedClaims(env, resp)
	})
}

// showDeletedClaims prints where the files of deleted claims still are. JSON omits them, because scripts count its entries.
func showDeletedClaims(env *command.Env, resp *controllerv1.StatusResponse) {
	var lines []string
	for _, s := range problem.Specs(resp) {
		for _, v := range s.GetCluster().GetDeletedVolumes() {
			lines = append(lines, human.Join(": ", problem.NameAmongSeveral(s), words.VolumeName(v)))
			if v.GetPlace() == homelabv1.FilesPlace_FILES_PLACE_IN_GUEST || words.IsSetAside(v) {
				lines = append(lines, "  "+env.Wrap(words.Whereabouts(v), 4))
			}
			if a := v.GetBackup().GetArchive(); a != nil {
				lines = append(lines, "  archive  "+a.GetVolid(), "  disk     "+v.GetSlot()+" of "+v.GetGuest(), "  folder   "+v.GetPath())
			}
		}
	}
	if len(lines) > 0 {
		env.Printf("\nThese claims were deleted, but their files still exist:\n  %s\nTo get them back, install the application again, and run:\n  hlctl volumes restore NAMESPACE/CLAIM\n", strings.Join(lines, "\n  "))
	}
}

func volumeRow(s *controllerv1.StatusResponse, v *homelabv1.VolumeStatus, now time.Time) (row []terminal.Cell) {
	name := human.Join(": ", problem.NameAmongSeveral(s), words.VolumeName(v))
	for _, text := range []string{name, v.GetNode(), v.GetHost(), v.GetSlot(), words.UsedPercent(v.GetUsage()), words.Backup(v, now),
		words.LastTest(words.TestOf(s, v), v, now)} {
		row = append(row, terminal.Plain(cmp.Or(text, "-")))
	}
	return append(row, terminal.Plain(words.VolumeRemarks(v, now)))
}

// volumesText counts the volumes that are backed up, and those that wait for their job, for doctor. It is empty if there are none.
func volumesText(resp *controllerv1.StatusResponse, now time.Time) string {
	var saved, waiting []*homelabv1.VolumeStatus
	var passes []time.Time
	for _, s := range problem.Specs(resp) {
		for _, v := range words.AllData(s) {
			if v.GetAwaitsBackup() {
				waiting = append(waiting, v)
			} else if v.GetCoverage() == homelabv1.Coverage_COVERAGE_BACKED_UP {
				saved = append(saved, v)
			}
			if passed := words.PassedBackup(words.TestOf(s, v), v); passed != nil {
				passes = append(passes, passed.GetAt().AsTime())
			}
		}
	}

	var parts []string
	if len(saved) > 0 {
		parts = append(parts, terminal.Plural(len(saved), "volume is", "volumes are")+" in a Proxmox backup", words.GreatestBackupAge(saved, now))
	}
	if len(passes) > 0 {
		parts = append(parts, fmt.Sprintf("%d passed a test in a backup of at most %s ago", len(passes),
			human.Span(now.Sub(slices.MinFunc(passes, time.Time.Compare)))))
	}
	if len(waiting) > 0 {
		parts = append(parts, terminal.Plural(len(waiting), "new volume waits", "new volumes wait")+" for a backup job")
	}
	return human.Join(", ", parts...)
}
