//go:build dist

package test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// macOSOptions has the programs of macOS that make install may run, each with the options that it may use.
// An option belongs here only if the program has it on macOS too, with the same meaning.
var macOSOptions = map[string][]string{
	"awk": nil, "cp": nil, "dirname": nil, "tr": nil,
	"date":    {"-r", "-u"},
	"find":    {"-type", "-empty", "-delete", "-exec", "-t"},
	"gzip":    {"-9n", "-9nc"},
	"id":      {"-u"},
	"install": {"-m"},
	"ln":      {"-sf"},
	"mkdir":   {"-p"},
	"mktemp":  {"-d"},
	"rm":      {"-f", "-rf"},
	"sed":     {"-E"},
	"shasum":  {"-a"},
	"touch":   {"-t"},
}

// imitateMacOS returns a folder for PATH with Go, git, make and the programs of macOSOptions, and a uname that says Darwin.
// Each of those programs adds its name and its arguments to the file log, separated by tabs.
func imitateMacOS(t *testing.T, log string) string {
	t.Helper()
	dir := t.TempDir()
	writeScript := func(name, body string) {
		expect.NoError(t, "WriteFile", os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+body+"\n"), 0o755))
	}

	for _, name := range []string{"go", "git", "make"} {
		expect.NoError(t, "Symlink", os.Symlink(requireProgram(t, name), filepath.Join(dir, name)))
	}
	writeScript("uname", "echo Darwin")
	for name := range macOSOptions {
		writeScript(name, fmt.Sprintf(`echo "$(printf '%%s\t' %s "$@")" >>%q; exec %q "$@"`, name, log, requireProgram(t, name)))
	}
	return dir
}

// No Mac runs this test. It shows that make install runs no daemon, and no program or option that macOS lacks.
// TestDistEachInstallationAddsAHostAndAppliesASpec runs make install as on Linux.
func TestDistMakeInstallAndUninstall(t *testing.T) {
	checkout := os.Getenv("HOMELAB_CHECKOUT")
	if checkout == "" {
		t.Skip("HOMELAB_CHECKOUT names no checkout; make dist-check does")
	}

	prefix := filepath.Join(t.TempDir(), "a folder")
	log := filepath.Join(t.TempDir(), "calls")
	path := imitateMacOS(t, log)
	runMake := func(target string) string {
		cmd := exec.CommandContext(t.Context(), "make", "-C", checkout, target, "PREFIX="+prefix)
		cmd.Env = append(cmd.Environ(), "PATH="+path)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("make %s: %v\n%s", target, err, out)
		}
		return string(out)
	}

	said := runMake("install")
	expect.Contains(t, said, "installed: "+prefix+"/bin/hlctl", "next: hlctl init")
	expect.Absent(t, said, "not found")
	expect.Contains(t, commandOutput(t, prefix+"/bin/hlctl", "--version"), "hlctl version ")

	deb := filepath.Join(prefix, "lib", "homelab", filepath.Base(mustGlobOne(t, "homelab_*_amd64.deb")))
	contents := commandOutput(t, requireProgram(t, "dpkg-deb"), "--contents", deb)
	expect.Contains(t, contents, "usr/sbin/hl-agent", "usr/sbin/hl-controller")
	expect.Absent(t, contents, "man8") // only a daemon that runs can write its man pages

	runMake("uninstall")
	expect.Equal(t, "files after make uninstall", commandOutput(t, "find", prefix, "!", "-type", "d"), "")
	expect.None(t, "options that macOS may lack", findUnknownOptions(t, log))
}

func findUnknownOptions(t *testing.T, log string) (unknown []string) {
	t.Helper()
	calls, err := os.ReadFile(log)
	expect.NoError(t, "ReadFile", err)

	for call := range strings.Lines(string(calls)) {
		args := strings.Split(call, "\t")
		for _, arg := range args[1:] {
			isOption := len(arg) > 1 && arg[0] == '-'
			if isOption && !slices.Contains(macOSOptions[args[0]], arg) {
				unknown = append(unknown, args[0]+" "+arg)
			}
		}
	}
	return unknown
}
