package cli

import (
	"context"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/filename"
	"github.com/homeiac/homelab/internal/text/human"
)

// fileHistoryDoc is a file or folder in JSON.
type fileHistoryDoc struct {
	Live      fileDoc          `json:"live"`
	Backups   []savedFileDoc   `json:"backups"`
	Entries   []folderEntryDoc `json:"entries"`
	Truncated bool             `json:"truncated"`
}

type fileDoc struct {
	Exists   string  `json:"exists"` // yes, no or unknown
	Folder   bool    `json:"folder,omitempty"`
	Bytes    *int64  `json:"bytes,omitempty"`
	Modified *string `json:"modified,omitempty"`
}

type savedFileDoc struct {
	Archive string  `json:"archive"`
	At      *string `json:"at"`
	fileDoc
}

type folderEntryDoc struct {
	Name       string        `json:"name"`
	Live       fileDoc       `json:"live"`
	LastBackup *savedFileDoc `json:"lastBackup"`
}

func fileJSON(f *homelabv1.ListedFile) fileDoc {
	doc := fileDoc{Exists: human.Word(f.GetExists(), "TRUTH_"), Folder: f.GetFolder(), Modified: terminal.TimestampOrNull(f.GetModified())}
	if isPresent(f) && !f.GetFolder() {
		doc.Bytes = &f.Bytes
	}
	return doc
}

func fileHistoryJSON(resp *controllerv1.ListFilesResponse) fileHistoryDoc {
	savedJSON := func(backup int, f *homelabv1.ListedFile) *savedFileDoc {
		b := resp.GetBackups()[backup]
		return &savedFileDoc{b.GetVolid(), terminal.TimestampOrNull(b.GetAt()), fileJSON(f)}
	}

	history := resp.GetHistory()
	doc := fileHistoryDoc{Live: fileJSON(history.GetLive()), Backups: []savedFileDoc{}, Entries: []folderEntryDoc{}, Truncated: history.GetTruncated()}
	for i, f := range history.GetBackups() {
		doc.Backups = append(doc.Backups, *savedJSON(i, f))
	}
	for _, e := range history.GetEntries() {
		entry := folderEntryDoc{Name: string(e.GetName()), Live: fileJSON(e.GetLive())}
		if !utf8.ValidString(entry.Name) || filename.Unquote(entry.Name) != entry.Name { // restore would not find it by its plain name
			entry.Name = filename.Quote(entry.Name)
		}
		if e.GetSaved() != nil {
			entry.LastBackup = savedJSON(int(e.GetBackup()), e.GetSaved())
		}
		doc.Entries = append(doc.Entries, entry)
	}
	return doc
}

func isPresent(f *homelabv1.ListedFile) bool { return f.GetExists() == homelabv1.Truth_TRUTH_YES }

func isAbsent(f *homelabv1.ListedFile) bool { return f.GetExists() == homelabv1.Truth_TRUTH_NO }

func isSameVersion(a, b *homelabv1.ListedFile) bool {
	return a.GetFolder() == b.GetFolder() && a.GetBytes() == b.GetBytes() && a.GetModified().GetSeconds() == b.GetModified().GetSeconds()
}

// listFiles prints the versions of a file, or the entries of a folder.
func listFiles(ctx context.Context, env *command.Env, target string) error {
	resp, err := command.Ask(ctx, env, client.Controller.ListFiles, &controllerv1.ListFilesRequest{Target: filename.Normalize(target)})
	if err != nil {
		return err
	}
	return env.Print(fileHistoryJSON(resp), func() { fileHistory{env, resp, target}.print() })
}

// fileHistory prints what the backups have of a target.
type fileHistory struct {
	env *command.Env
	*controllerv1.ListFilesResponse
	target string
}

func (h fileHistory) formatTime(at *timestamppb.Timestamp) string {
	return words.BackupTime(at.AsTime(), h.env.Now())
}

func (h fileHistory) print() {
	history := h.GetHistory()
	live := history.GetLive()
	switch {
	case len(history.GetEntries()) > 0:
		h.printEntries()
	case slices.ContainsFunc(history.GetBackups(), isPresent):
		h.printVersions()
	case isAbsent(live):
		h.env.Println(h.target + " does not exist, and no backup is known to have it.")
	default:
		h.env.Println("No backup is known to have " + h.target + ".")
	}

	var unlisted, notes []string
	for i, f := range history.GetBackups() {
		if !isPresent(f) && !isAbsent(f) {
			unlisted = append(unlisted, h.formatTime(h.GetBackups()[i].GetAt()))
		}
	}
	if len(unlisted) > 0 {
		notes = append(notes, "Only a restore shows whether these backups have it: "+human.Abbreviate(unlisted, 6))
	}
	if h.GetDoubt() != "" {
		notes = append(notes, "There may be more backups: "+h.GetDoubt())
	}
	if !isPresent(live) && !isAbsent(live) {
		notes = append(notes, "The guest could not list its files, so it is unknown what was deleted.")
	}
	if history.GetTruncated() {
		notes = append(notes, "The folder has too many entries to show all. Name a file to see its versions.")
	}
	for _, note := range notes {
		h.env.Println("\n" + h.env.Wrap(note, 2))
	}
}

func (h fileHistory) printEntries() {
	var rows [][]terminal.Cell
	for _, e := range h.GetHistory().GetEntries() {
		shown := e.GetSaved()
		state := "no backup is known to have it"
		if shown != nil {
			state = h.describeState(e.GetLive(), shown, int(e.GetBackup()))
		}
		if isPresent(e.GetLive()) {
			shown = e.GetLive()
		}

		name := filename.Quote(string(e.GetName()))
		size := human.Size(shown.GetBytes())
		if shown.GetFolder() {
			name += "/"
			size = "-"
		}
		rows = append(rows, terminal.PlainRow(name, size, state))
	}
	h.env.PrintTable([]string{"NAME", "SIZE", ""}, rows)
}

// printVersions prints each version with the last backup that has it.
func (h fileHistory) printVersions() {
	var rows [][]terminal.Cell
	var versions []*homelabv1.ListedFile
	for i, f := range h.GetHistory().GetBackups() {
		if !isPresent(f) || slices.ContainsFunc(versions, func(newer *homelabv1.ListedFile) bool { return isSameVersion(newer, f) }) {
			continue
		}

		state := "last in the backup of " + h.formatTime(h.GetBackups()[i].GetAt())
		if len(versions) == 0 {
			state = h.describeState(h.GetHistory().GetLive(), f, i)
		}
		versions = append(versions, f)
		rows = append(rows, terminal.PlainRow(h.formatTime(f.GetModified()), human.Size(f.GetBytes()), state))
	}
	h.env.PrintTable([]string{"MODIFIED", "SIZE", ""}, rows)
}

// describeState compares a file in the guest with its version in the last backup that has it.
func (h fileHistory) describeState(live, saved *homelabv1.ListedFile, backup int) string {
	when := h.formatTime(h.GetBackups()[backup].GetAt())
	switch {
	case isAbsent(live):
		return "deleted; last in the backup of " + when
	case isPresent(live) && !live.GetFolder() && !isSameVersion(live, saved):
		return "changed since the backup of " + when
	}
	return "in the backup of " + when
}
