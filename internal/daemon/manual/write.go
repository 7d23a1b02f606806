//go:build manual

package manual

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// Add adds the hidden command "manual DIR" to a program. The command writes a man page in the given
// section for each command into DIR/man, and the shell completions into DIR/completions. The pages
// take their date from SOURCE_DATE_EPOCH.
func Add(root *cobra.Command, section string) {
	root.AddCommand(&cobra.Command{
		Use: "manual DIR", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return writeManual(root, section, args[0]) },
	})
}

func writeManual(root *cobra.Command, section, dir string) error {
	man := filepath.Join(dir, "man")
	completions := filepath.Join(dir, "completions")
	for _, d := range []string{man, completions} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
	}

	name, _, _ := strings.Cut(root.Use, " ")
	root.DisableAutoGenTag = true
	if err := doc.GenManTree(root, &doc.GenManHeader{Section: section, Source: "homelab", Manual: "homelab"}, man); err != nil {
		return err
	}

	if err := root.GenBashCompletionFileV2(filepath.Join(completions, name+".bash"), true); err != nil {
		return err
	}
	if err := root.GenZshCompletionFile(filepath.Join(completions, "_"+name)); err != nil {
		return err
	}
	return root.GenFishCompletionFile(filepath.Join(completions, name+".fish"), true)
}
