package cli

import (
	"context"
	"errors"
	"path"
	"slices"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// guestBackupDoc is the result of a guest's backup in JSON. Failed is empty after a success.
type guestBackupDoc struct {
	Name    string `json:"name"`
	Host    string `json:"host"`
	Storage string `json:"storage"`
	Failed  string `json:"failed"`
}

// unfinishedBackup is the failure of a backup whose end hlctl has not seen.
const unfinishedBackup = "the result is unknown"

// backUpGuests has the guests backed up. It also returns the results so far with an error.
func backUpGuests(ctx context.Context, env *command.Env, named []string) ([]guestBackupDoc, error) {
	if env.Format == "table" {
		env.Println("")
	}

	var results guestBackups
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_BACK_UP_GUESTS, Names: named}
	err := executeForDocument(ctx, env, op, applyOptions{yes: true}, results.observe)
	if err == nil && results.isRefused {
		err = errors.New("the guests were not backed up")
	}
	if err == nil && env.Format == "table" {
		showWaysBack(ctx, env, results.docs)
	}
	return results.docs, err
}

// showWaysBack prints the command that takes each volume back to its new archive. Nothing depends on this advice, so it ignores errors.
func showWaysBack(ctx context.Context, env *command.Env, guests []guestBackupDoc) {
	c, err := env.Connect(ctx)
	if err != nil {
		return
	}
	status, _ := client.Ask(ctx, c.Status, &controllerv1.StatusRequest{ListArchives: true})

	var data []*homelabv1.VolumeStatus
	for _, s := range problem.Specs(status) {
		data = append(data, words.AllData(s)...)
	}
	for _, g := range guests {
		volumes := xslices.Filter(data, func(v *homelabv1.VolumeStatus) bool {
			return g.Failed == "" && v.GetGuest() == g.Name && len(v.GetArchives()) > 0 && v.GetArchives()[0].GetManual()
		})
		if len(volumes) == 0 {
			continue
		}

		target := words.TargetOf(volumes[0])
		if len(volumes) > 1 {
			target = "VOLUME"
		}
		goBack := env.CommandLine(remediation.RestoreFiles, target, "--from", path.Base(volumes[0].GetArchives()[0].GetVolid()))
		env.Println("\nTo go back to this backup of " + g.Name + ": " + goBack)
	}
}

// guestBackups collects the results from the responses of the runs.
type guestBackups struct {
	docs      []guestBackupDoc
	isRefused bool // all guests of a Spec are
}

func (b *guestBackups) observe(resp *controllerv1.ApplyResponse) {
	for _, s := range resp.GetPlan().GetSteps() {
		b.docs = append(b.docs, guestBackupDoc{s.GetGuest(), s.GetHost(), s.GetStorage(), unfinishedBackup})
	}
	for _, n := range resp.GetPlan().GetNotes() {
		if n.GetGuest() == "" {
			b.isRefused = b.isRefused || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_REFUSED
		} else {
			b.docs = append(b.docs, guestBackupDoc{Name: n.GetGuest(), Host: n.GetHost(), Failed: n.GetText()})
		}
	}

	e := resp.GetEvent()
	i := slices.IndexFunc(b.docs, func(doc guestBackupDoc) bool { return doc.Name == e.GetGuest() })
	switch {
	case i < 0:
	case e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_DONE:
		b.docs[i].Failed = ""
	case e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED, e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED:
		b.docs[i].Failed = e.GetText()
	}
}
