package flaghelp

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/test/expect"
)

func TestHelpOfASubcommandListsSwitchesWithoutAValue(t *testing.T) {
	root := &cobra.Command{Use: "program"}
	root.PersistentFlags().Bool("verbose", false, "log every call")
	up := &cobra.Command{Use: "up", Run: func(*cobra.Command, []string) {}}
	up.Flags().Bool("wait", true, "wait for the end")
	up.Flags().String("dir", "", "the folder")
	root.AddCommand(up)
	Install(root)

	var help strings.Builder
	root.SetOut(&help)
	root.SetArgs([]string{"up", "--help"})
	expect.NoError(t, "Execute", root.Execute())

	expect.Contains(t, help.String(), "--help  ", "--verbose  ", "--wait  ", "(default true)", "--dir string")
}
