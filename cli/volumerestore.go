package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/filename"
	"github.com/homeiac/homelab/internal/text/human"
)

func volumesRestoreCommand(env *command.Env) *cobra.Command {
	var o applyOptions
	var from string
	files := &controllerv1.FilesRequest{}
	cmd := &cobra.Command{
		Use: "restore TARGET...", Short: "Get deleted files, a file or a whole claim back from a backup", Args: cobra.MinimumNArgs(1),
		Long: `restore gets files back from Proxmox's backups, while their application runs. Write a
target's names as hlctl volumes ls prints them:

  NAMESPACE/CLAIM/PATH   a file or folder in a claim; CLAIM/ is its top folder
  GUEST:/PATH            a file or folder on any disk of a guest
  NAMESPACE/CLAIM        a whole claim; its pods are replaced once

A folder gets its missing files from the backups of the last 30 days, and no existing
file changes. If none is missing but some have changed, restore fails.

A file, a whole claim and any target with --from go back in time. Without --from, they
get the newest version that a backup has. Several such targets come from the same night.

restore skips backups that have failed their test, and deletes nothing. What it replaces
is set aside, and --undo reverts it. If you have deleted an application with its claim,
install it again first.` + operationExits,
		Example: `  hlctl volumes restore apps/photos/2026
  hlctl volumes restore apps/photos apps/database --from 2026-11-20
  hlctl volumes restore apps/photos --undo
  hlctl volumes restore docker:/opt/stack/compose.yaml`,
		RunE: func(cmd *cobra.Command, targets []string) error {
			if files.GetUndo() && from != "" {
				return errors.New("--undo reads no backup, so it takes no --from")
			}
			if err := parseFrom(from, env.Now(), files); err != nil {
				return err
			}

			for _, target := range targets {
				files.Targets = append(files.Targets, filename.Normalize(target))
			}
			files.Zone = describeZone(env.Now())
			o = o.withConfirm()
			op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_RESTORE_FILES, Files: files}
			return executeRequest(cmd.Context(), env, operationRequest(op, o), o)
		},
	}

	addApplyFlags(cmd, &o)
	cmd.Flags().StringVar(&from, "from", "", "the last backup of a date, the last one up to a time, or an archive: `WHEN` is yesterday, "+
		"2026-11-20, '2026-11-20 14:00', 14:00, a name or a path")
	cmd.Flags().BoolVar(&files.Undo, "undo", false, "revert the last restore of each target")
	return cmd
}

// checkSomethingIsMissing fails a restore that leaves changed files as they are, and has nothing to add. No part of it is done.
func checkSomethingIsMissing(p *homelabv1.Plan) error {
	for _, n := range p.GetNotes() {
		if n.GetCause() == homelabv1.Cause_CAUSE_NOTHING_MISSING {
			return remediation.Errorf("%v", remediation.TextIn(n))
		}
	}
	return nil
}

// parseFrom stores the value of --from in a request. A time includes the backups that began within its last unit.
func parseFrom(text string, now time.Time, files *controllerv1.FilesRequest) error {
	if text == "" || strings.Contains(text, "vzdump-") || strings.Contains(text, "backup/") {
		files.Archive = text
		return nil
	}
	if text == "yesterday" {
		text = now.AddDate(0, 0, -1).Format(time.DateOnly)
	}
	if day, err := time.ParseInLocation(time.DateOnly, text, now.Location()); err == nil {
		files.Since = timestamppb.New(day)
		files.Before = timestamppb.New(day.AddDate(0, 0, 1))
		return nil
	}

	units := map[string]time.Duration{"2006-01-02 15:04": time.Minute, "2006-01-02T15:04": time.Minute, time.DateTime: time.Second, time.RFC3339: time.Second}
	for layout, unit := range units {
		for _, full := range []string{text, now.Format(time.DateOnly) + " " + text} {
			if at, err := time.ParseInLocation(layout, full, now.Location()); err == nil {
				files.Before = timestamppb.New(at.Add(unit))
				return nil
			}
		}
	}
	return fmt.Errorf("--from %q is no date, time or archive; write 2026-11-20, '2026-11-20 14:00', or a name from: hlctl volumes ls TARGET", text)
}

// describeZone returns the recent periods of now's time zone. The controller may have another zone, and a zone need not have a name.
func describeZone(now time.Time) (periods []*controllerv1.ZonePeriod) {
	const maxPeriods = 20 // ten years of daylight saving time
	for at := now; len(periods) < maxPeriods; {
		since, _ := at.ZoneBounds()
		_, offset := at.Zone()
		periods = append(periods, &controllerv1.ZonePeriod{Since: timestamppb.New(since), Offset: int32(offset)})
		if since.IsZero() {
			break
		}
		at = since.Add(-time.Second)
	}
	return periods
}

// archiveDoc is a backup of a volume in JSON.
type archiveDoc struct {
	Archive      string  `json:"archive"`
	At           *string `json:"at"`
	DeletedClaim bool    `json:"deletedClaim"`
	Test         string  `json:"test,omitempty"`    // passed or failed
	KeptFor      string  `json:"keptFor,omitempty"` // retention, test, loss, manual or owner
	Manual       bool    `json:"manual"`
}

// printBackupsOf lists the backups of the volume that has a target.
func printBackupsOf(env *command.Env, resp *controllerv1.StatusResponse, target string) error {
	type backup struct {
		*homelabv1.ArchiveTime
		deleted bool
		outcome homelabv1.TestOutcome
	}
	var all []backup
	for _, s := range problem.Specs(resp) {
		deleted := s.GetCluster().GetDeletedVolumes()
		for _, v := range slices.Concat(words.AllData(s), deleted) {
			if !strings.HasPrefix(target+"/", words.TargetOf(v)+"/") && !strings.HasPrefix(target+"/", v.GetGuest()+":"+v.GetPath()+"/") {
				continue
			}
			for _, a := range v.GetArchives() {
				all = append(all, backup{a, slices.Contains(deleted, v), words.OutcomeIn(words.TestOf(s, v), a.GetVolid())})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b backup) int { return b.GetAt().AsTime().Compare(a.GetAt().AsTime()) })

	docs := []archiveDoc{}
	var rows [][]terminal.Cell
	for _, b := range all {
		remark := ""
		if b.deleted {
			remark = "of the deleted claim"
		} else if b.GetManual() {
			remark = "of backup create"
		}
		keptFor := ""
		if b.GetKeptFor() != homelabv1.KeptFor_KEPT_FOR_UNSPECIFIED {
			keptFor = human.Word(b.GetKeptFor(), "KEPT_FOR_")
		}
		test := ""
		if b.outcome != homelabv1.TestOutcome_TEST_OUTCOME_UNSPECIFIED {
			test = human.Word(b.outcome, "TEST_OUTCOME_")
		}
		docs = append(docs, archiveDoc{b.GetVolid(), terminal.TimestampOrNull(b.GetAt()), b.deleted, test, keptFor, b.GetManual()})
		rows = append(rows, terminal.PlainRow(words.BackupTime(b.GetAt().AsTime(), env.Now()), b.GetVolid(), cmp.Or(test, "-"), cmp.Or(keptFor, "-"), remark))
	}
	return env.Print(docs, func() {
		if len(rows) == 0 {
			env.Println("No backup has " + target + ".")
			return
		}
		env.PrintTable([]string{"TIME", "ARCHIVE", "TESTED", "KEPT FOR", ""}, rows)
		env.Println("\nTo see their files: " + env.CommandLine(remediation.ListBackups, target+"/"))
	})
}
