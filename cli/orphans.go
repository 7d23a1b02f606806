package cli

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// orphansDoc is the JSON output of hlctl orphans.
type orphansDoc struct {
	Orphans      []orphanDoc       `json:"orphans"`
	Placeholders []placeholderDoc  `json:"holders"`
	Retained     []retainedDiskDoc `json:"kept"`
	Unknown      []unknownDoc      `json:"unknown"`
}

// orphanDoc is a volume without a VM. Ours is null if the owner is unknown.
type orphanDoc struct {
	Host    string `json:"host"`
	Volume  string `json:"volume"`
	VMID    *int32 `json:"vmid"`
	Storage string `json:"storage"`
	Bytes   *int64 `json:"bytes"`
	Ours    *bool  `json:"ours"`
	Guest   string `json:"guest"`
	Reason  string `json:"reason"`
}

type placeholderDoc struct {
	Host       string    `json:"host"`
	VMID       int32     `json:"vmid"`
	Guest      string    `json:"guest"`
	Disks      []diskDoc `json:"disks"`
	DisksKnown bool      `json:"disksKnown"`
	Needed     bool      `json:"needed"`
}

func orphansJSON(resp *controllerv1.OrphansResponse) orphansDoc {
	doc := orphansDoc{Orphans: []orphanDoc{}, Placeholders: []placeholderDoc{}, Retained: []retainedDiskDoc{}, Unknown: unknownJSON(resp.GetUnknown())}
	for _, o := range resp.GetOrphans() {
		doc.Orphans = append(doc.Orphans, orphanDoc{
			Host: o.GetHost(), Volume: o.GetVolid(), VMID: numberOrNull(o.GetVmid()), Storage: o.GetStorage(), Bytes: numberOrNull(o.GetSizeBytes()),
			Ours: truthOrNull(o.GetOurs()), Guest: o.GetGuest(), Reason: o.GetOurs().GetReason(),
		})
	}

	for _, h := range resp.GetHolders() {
		placeholder := placeholderDoc{h.GetHost(), h.GetVmid(), h.GetGuest(), []diskDoc{}, !h.GetDisksUnknown(), h.GetNeeded()}
		for _, d := range h.GetDisks() {
			placeholder.Disks = append(placeholder.Disks, diskDoc{d.GetSlot(), d.GetStorage(), numberOrNull(d.GetSizeBytes())})
		}
		doc.Placeholders = append(doc.Placeholders, placeholder)
	}

	for _, k := range resp.GetKept() {
		doc.Retained = append(doc.Retained, retainedDiskJSON(k))
	}
	return doc
}

func orphansCommand(env *command.Env) *cobra.Command {
	var remove bool
	var o applyOptions
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_CLEAR_ORPHANS}
	cmd := &cobra.Command{
		Use: "orphans [--delete [VMID...]]", Short: "Show volumes without a VM, and retained disks",
		Args: func(cmd *cobra.Command, args []string) error {
			if remove {
				return nil
			}
			return cobra.NoArgs(cmd, args)
		},
		Long: `orphans lists the volumes on all reachable hosts that belong to no VM or container. It
shows which are known to be homelab's, left by an interrupted creation or deletion. It
also lists the placeholder VMs with retained disks: old system disks, data disks of
deleted guests, and data disks that were removed from the Spec.

--delete deletes homelab's orphaned volumes and empty placeholder VMs, after showing the
plan and asking. It never deletes other volumes, because they may contain data.

--delete VMID... deletes those placeholder VMs with their disks. You must type the names
of their guests, or give them with --destroy GUEST,GUEST.

Exit code 0, whatever it shows. With --delete, the exit codes are those of apply.`,
		Example: "  hlctl orphans\n  hlctl orphans -o json | jq '[.orphans[].bytes] | add'\n  hlctl orphans --delete\n  hlctl orphans --delete 299 8999",
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case !remove && (o.yes || len(o.destroy) > 0):
				return errors.New("nothing was done: --yes and --destroy are for hlctl orphans --delete")
			case !remove && o.dryRun:
				return errors.New("--dry-run is for hlctl orphans --delete")
			case len(args) == 0 && op.GetHost() != "":
				return errors.New("nothing was done: --host is for hlctl orphans --delete VMID")
			case len(args) > 0:
				if err := setVMsToFree(op, args); err != nil {
					return err
				}
				o.consequence = "destroy these retained disks"
			}
			if remove {
				return executeRequest(cmd.Context(), env, operationRequest(op, o), o)
			}

			resp, err := command.Ask(cmd.Context(), env, client.Controller.Orphans, &controllerv1.OrphansRequest{})
			if err != nil {
				return err
			}
			return env.Print(orphansJSON(resp), func() {
				status, _ := env.Status(cmd.Context(), rpc.ProbeGuests) // it only adds details
				showOrphans(env, resp, status)
			})
		},
	}

	cmd.Flags().BoolVar(&remove, "delete", false, "delete homelab's orphaned volumes and empty placeholder VMs")
	cmd.Flags().StringVar(&op.Host, "host", "", "the host of the VM, if several hosts have its VMID")
	addApplyFlags(cmd, &o)
	return cmd
}

func setVMsToFree(op *controllerv1.Operation, args []string) error {
	op.Kind = controllerv1.OperationKind_OPERATION_KIND_FREE
	for _, arg := range args {
		vmid, err := strconv.ParseInt(arg, 10, 32)
		if err != nil {
			return fmt.Errorf("nothing was done: %q is not a VMID; to see the VMIDs: hlctl orphans", arg)
		}
		op.Vmids = append(op.Vmids, int32(vmid))
	}
	return nil
}

func showOrphans(env *command.Env, resp *controllerv1.OrphansResponse, status *controllerv1.StatusResponse) {
	showUnreachableHosts(env.Terminal, resp.GetUnknown())
	if len(resp.GetOrphans()) == 0 {
		env.Println("There are no orphaned volumes.")
	} else {
		showVolumes(env, resp.GetOrphans())
	}
	if len(resp.GetHolders()) > 0 {
		showPlaceholders(env, resp.GetHolders(), status)
	}
	if len(resp.GetKept()) > 0 {
		showRetainedDisks(env.Terminal, resp.GetKept(), status)
	}
	showOrphanFixes(env, resp)
}

// showOrphanFixes names the VMs whose disks their guests need, and says how to delete the others.
func showOrphanFixes(env *command.Env, resp *controllerv1.OrphansResponse) {
	needed := 0
	keep := func(vmid int32, guest string) {
		needed++
		env.Printf("\nDo not delete VM %d: %s is missing a disk. For the fix, see: hlctl status\n", vmid, guest)
	}

	for _, h := range resp.GetHolders() {
		if h.GetNeeded() {
			keep(h.GetVmid(), h.GetGuest())
		}
	}
	for _, k := range resp.GetKept() {
		if k.GetNeeded() {
			keep(k.GetVmid(), k.GetGuest())
		}
	}

	switch {
	case needed == len(resp.GetHolders())+len(resp.GetKept()):
	case needed > 0:
		env.Println("\nTo delete one of the other VMs with its disks: " + env.CommandLine(remediation.ClearOrphans, "VMID"))
	default:
		env.Println("\nThese placeholder VMs only hold disks. Deleting one also deletes its disks.\nTo delete some: " + env.CommandLine(remediation.ClearOrphans, "VMID..."))
	}
}

// showRetainedDisks prints the old system disks, each with the fix that the status has for it.
func showRetainedDisks(term *terminal.Terminal, retained []*homelabv1.KeptDisk, status *controllerv1.StatusResponse) {
	var advised []*homelabv1.KeptDisk
	for _, s := range problem.Specs(status) {
		advised = append(advised, s.GetKept()...)
	}

	var rows [][]terminal.Cell
	for _, k := range retained {
		if i := slices.IndexFunc(advised, func(a *homelabv1.KeptDisk) bool { return a.GetHost() == k.GetHost() && a.GetVmid() == k.GetVmid() }); i >= 0 {
			k = advised[i]
		}
		rows = append(rows, retainedDiskRow(k))
	}
	term.Println()
	term.PrintTable([]string{"OLD DISK OF", "HOST", "VMID", "SIZE", "EXPIRES", "TO RESTORE", ""}, rows)
}

func retainedDiskRow(k *homelabv1.KeptDisk) []terminal.Cell {
	var back, below string
	switch fixes := remediation.FromProtos(k.GetWaysOut()); {
	case len(fixes) == 0:
		back = "hlctl help guests undo"
	case fixes[0].IsPlain(remediation.Undo):
		back = fixes[0].Line()
	default:
		back = "blocked (see below)"
		below = fixesText(k.GetWaysOut())
	}

	return []terminal.Cell{
		terminal.Plain(k.GetGuest()), terminal.Plain(k.GetHost()), terminal.Plain(fmt.Sprint(k.GetVmid())),
		terminal.Plain(human.Size(k.GetSizeBytes()) + " on " + k.GetStorage()), expiryCell(k, terminal.FormatDate(terminal.Time(k.GetUntil()), false)),
		terminal.Plain(back), terminal.Plain(human.Join("\n", k.GetHeld(), below)),
	}
}

func expiryCell(k *homelabv1.KeptDisk, day string) terminal.Cell {
	if k.GetHeld() != "" {
		return terminal.Plain("not yet")
	}
	return terminal.Plain(day)
}

// describeClaimsIn names the claims whose files are in a placeholder VM, or returns "".
func describeClaimsIn(h *controllerv1.HolderStatus, status *controllerv1.StatusResponse) string {
	var claims []string
	for _, s := range problem.Specs(status) {
		for _, v := range slices.Concat(s.GetCluster().GetVolumes(), s.GetCluster().GetDeletedVolumes()) {
			if v.GetHost() == h.GetHost() && v.GetRetainedVmid() == h.GetVmid() {
				claims = append(claims, words.VolumeName(v))
			}
		}
	}
	if len(claims) == 0 {
		return ""
	}
	return "the files of " + strings.Join(claims, ", ")
}

func showPlaceholders(env *command.Env, placeholders []*controllerv1.HolderStatus, status *controllerv1.StatusResponse) {
	env.Println()
	var rows [][]terminal.Cell
	for _, h := range placeholders {
		text := "nothing; to delete the VM: " + env.CommandLine(remediation.ClearOrphans)
		if h.GetNeeded() {
			text = "nothing, but a volume has its VMID"
		}
		if h.GetDisksUnknown() {
			text = "unknown, because the host does not report this VM"
		}

		var disks []string
		for _, d := range h.GetDisks() {
			disk := d.GetSlot() + " on " + d.GetStorage()
			if d.GetSizeBytes() > 0 {
				disk += " " + human.Size(d.GetSizeBytes())
			}
			disks = append(disks, disk)
		}
		if len(disks) > 0 {
			text = strings.Join(disks, ", ")
		}

		name := "hl-holder-" + h.GetGuest()
		if h.GetRetired() {
			name = mark.RetiredVMName(h.GetGuest())
			text += "; retired by a move"
		}
		rows = append(rows, terminal.PlainRow(name, h.GetHost(), fmt.Sprint(h.GetVmid()), human.Join("; ", text, describeClaimsIn(h, status))))
	}
	env.PrintTable([]string{"PLACEHOLDER VM", "HOST", "VMID", "HOLDS"}, rows)
}

func showVolumes(env *command.Env, orphans []*homelabv1.Orphan) {
	var rows [][]terminal.Cell
	ours := 0
	for _, o := range orphans {
		size := "-"
		vmid := "-"
		whose := terminal.Cell{Text: "unknown", Colour: terminal.Yellow}
		if o.GetSizeBytes() > 0 {
			size = human.Size(o.GetSizeBytes())
		}
		if o.GetVmid() != 0 {
			vmid = fmt.Sprint(o.GetVmid())
		}

		switch o.GetOurs().GetTruth() {
		case homelabv1.Truth_TRUTH_YES:
			whose = terminal.Cell{Text: "yes", Colour: terminal.Green}
			ours++
		case homelabv1.Truth_TRUTH_NO:
			whose = terminal.Plain("no")
		}
		rows = append(rows, []terminal.Cell{terminal.Plain(o.GetHost()), terminal.Plain(o.GetVolid()), terminal.Plain(size), terminal.Plain(vmid), whose, terminal.Plain(o.GetOurs().GetReason())})
	}

	env.PrintTable([]string{"HOST", "VOLUME", "SIZE", "VMID", "OURS", "WHY"}, rows)
	if ours > 0 {
		env.Printf("\n%s to homelab and can be deleted.   %s\n", terminal.Plural(ours, "volume belongs", "volumes belong"), env.CommandLine(remediation.ClearOrphans))
	}
	if ours < len(orphans) {
		env.Println("\nhomelab never deletes volumes that it may not own, because they may hold data.\nProxmox lists them under VM Disks of each storage.")
	}
	if slices.ContainsFunc(orphans, mayBeDiskOfGuest) {
		env.Println("\nTo give a data disk back to its guest, see\ndocs/reference/guests.md#reuse-an-orphaned-data-disk")
	}
}

func mayBeDiskOfGuest(o *homelabv1.Orphan) bool {
	return o.GetGuest() != "" && !fact.IsYes(o.GetOurs())
}
