package words

import (
	"fmt"
	"path"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// The plan finds these reasons in the file lists. For a backup without a list, the host agent finds them when it has opened that backup.

// GoBackFix returns the command that takes a folder back to an archive.
func GoBackFix(target, volid string) remediation.Fix {
	return remediation.RestoreFiles.To("to take the whole folder back in time", target, "--from", path.Base(volid))
}

// WhyDatabaseForbidsAdding returns the refusal for a folder that contains a database, or the zero Text.
func WhyDatabaseForbidsAdding(target string, c *homelabv1.FolderComparison, volid string) remediation.Text {
	var databases, beside []string
	for _, d := range c.GetDatabases() {
		if d.GetExists() {
			databases = append(databases, path.Join(target, d.GetPath()))
		}
	}
	if len(databases) == 0 {
		return remediation.Text{}
	}
	for _, folder := range c.GetBesideDatabases() {
		beside = append(beside, path.Join(target, folder))
	}

	text := remediation.Textf("no file is added to %s, because old files among the present ones can damage a database: %s\n%v",
		target, human.Abbreviate(databases, 3), GoBackFix(target, volid))
	if len(beside) == 0 {
		return text
	}
	return remediation.Textf("%v\n%v", text, remediation.RestoreFiles.To("to add what the folders beside the database lack", beside...))
}

// WhyAddingIsNotEnough returns the refusal for a folder that lacks nothing but has changed files, or the zero Text. A script must not
// take that restore for a rollback.
func WhyAddingIsNotEnough(target string, backup *homelabv1.ComparedBackup, volid string) remediation.Text {
	if backup.GetChangedFiles() == 0 {
		return remediation.Text{}
	}
	return remediation.Textf("no file of %s is missing, so nothing is restored; %s\n%v", target, ChangedFiles(backup), GoBackFix(target, volid))
}

// ChangedFiles says how many files differ from the newest backup.
func ChangedFiles(backup *homelabv1.ComparedBackup) string {
	return fmt.Sprintf("changed since the last backup: %s", human.Files(backup.GetChangedFiles()))
}
