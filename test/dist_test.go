//go:build dist

package test

import (
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"debug/macho"
	"encoding/hex"
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// builtTargets returns the architectures of the hosts' programs, and the machines for which there is an hlctl.
func builtTargets() (hosts, machines []string) {
	if os.Getenv("HOMELAB_DIST_TARGET") == "dist" {
		return []string{"amd64"}, []string{"linux-" + runtime.GOARCH}
	}
	return []string{"amd64", "arm64"}, []string{"linux-amd64", "linux-arm64", "darwin-amd64", "darwin-arm64"}
}

// builtPrograms returns the files of all programs that were built.
func builtPrograms() (names []string) {
	hosts, machines := builtTargets()
	for _, arch := range hosts {
		names = append(names, "hl-agent-linux-"+arch, "hl-controller-linux-"+arch)
	}
	for _, machine := range machines {
		names = append(names, "hlctl-"+machine)
	}
	return names
}

// distDir returns the folder that make dist or make dist-all has made.
func distDir(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("HOMELAB_DIST")
	if dir == "" {
		dir = "../dist"
	}
	if _, err := os.Stat(filepath.Join(dir, "SHA256SUMS")); err != nil {
		t.Fatalf("%v; it is made by: make dist-all", err)
	}
	return dir
}

// mustGlobOne returns the only file that matches a pattern.
func mustGlobOne(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(distDir(t), pattern))
	if err != nil {
		t.Fatalf("%s: filepath.Glob: %v", pattern, err)
	}
	if len(found) != 1 {
		t.Fatalf("%s: found = %v, want one", pattern, found)
	}
	return found[0]
}

// requireProgram skips a test for the lack of a program, and returns its path.
func requireProgram(t *testing.T, program string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skipf("no %s here", program)
	}
	return path
}

func commandOutput(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("run %s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}

func TestDistEveryFileOfTheReleaseHasItsChecksum(t *testing.T) {
	dir := distDir(t)
	data, err := os.ReadFile(filepath.Join(dir, "SHA256SUMS"))
	if err != nil {
		t.Fatal(err)
	}

	sums := map[string]string{}
	for line := range strings.Lines(string(data)) {
		sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		sums[name] = sum
	}

	var names []string
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, path)
		if err != nil || e.IsDir() || name == "SHA256SUMS" {
			return err
		}
		text, err := os.ReadFile(path)
		if sum := sha256.Sum256(text); err == nil && sums[name] != hex.EncodeToString(sum[:]) {
			t.Errorf("%s: its checksum is not in SHA256SUMS", name)
		}
		names = append(names, name)
		return err
	})
	if err != nil {
		t.Fatalf("os.ReadFile: %v", err)
	}
	if len(sums) != len(names) {
		t.Errorf("got %d checksums, want %d", len(sums), len(names))
	}

	for _, want := range append(builtPrograms(),
		"completions/hlctl.bash", "completions/_hlctl", "completions/hlctl.fish", "man/hlctl.1", "man/hl-agent.8", "man/hl-controller.8",
	) {
		if !slices.Contains(names, want) {
			t.Errorf("there is no %s", want)
		}
	}
}

func TestDistProgramsAreStaticAndForTheirMachine(t *testing.T) {
	for _, name := range builtPrograms() {
		_, arch, _ := strings.CutLast(name, "-")
		if strings.Contains(name, "darwin") {
			f, err := macho.Open(mustGlobOne(t, name))
			if err != nil {
				t.Fatal(err)
			}
			if f.Cpu != map[string]macho.Cpu{"amd64": macho.CpuAmd64, "arm64": macho.CpuArm64}[arch] {
				t.Errorf("%s is for %s", name, f.Cpu)
			}
			_ = f.Close()
			continue
		}

		f, err := elf.Open(mustGlobOne(t, name))
		if err != nil {
			t.Fatal(err)
		}
		dynamic := slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP || p.Type == elf.PT_DYNAMIC })
		if dynamic {
			t.Errorf("%s is linked dynamically, want it static", name)
		}
		if f.Machine != map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[arch] {
			t.Errorf("%s is for %s, want %s", name, f.Machine, arch)
		}
		_ = f.Close()
	}
}

func TestDistARM64ProgramsRun(t *testing.T) {
	qemu := ""
	if runtime.GOARCH != "arm64" {
		qemu = requireProgram(t, "qemu-aarch64-static")
	}

	for _, program := range []string{"hlctl", "hl-agent", "hl-controller"} {
		var said []string
		for _, arch := range []string{"arm64", "amd64"} {
			// HOME, so that hlctl finds no configuration, and asks no controller.
			cmd := exec.CommandContext(t.Context(), mustGlobOne(t, program+"-linux-"+arch), "version")
			if arch != runtime.GOARCH {
				cmd = exec.CommandContext(t.Context(), qemu, mustGlobOne(t, program+"-linux-"+arch), "version")
			}
			cmd.Env = []string{"HOME=" + t.TempDir()}
			out, err := cmd.Output()
			if err != nil && program != "hlctl" {
				t.Fatalf("%s for %s: %v", program, arch, err)
			}
			said = append(said, string(out))
		}

		if said[0] == "" || said[0] != said[1] {
			t.Errorf("%s says %q on arm64 and %q on amd64, want the same version", program, said[0], said[1])
		}
	}
}

// packageFiles returns the files in a package.
func packageFiles(t *testing.T, pattern string) []string {
	t.Helper()
	requireProgram(t, "dpkg-deb")
	var files []string
	for line := range strings.Lines(commandOutput(t, "dpkg-deb", "--contents", mustGlobOne(t, pattern))) {
		if f := strings.Fields(line); len(f) >= 6 && f[0][0] == '-' {
			files = append(files, strings.TrimPrefix(f[5], "./"))
		}
	}
	return files
}

func TestDistPackagesContainProgramsManualAndCompletions(t *testing.T) {
	hosts, _ := builtTargets()
	for _, arch := range hosts {
		for name, programs := range map[string][]string{"homelab": {"hl-agent", "hl-controller"}, "hlctl": {"hlctl"}} {
			files := packageFiles(t, name+"_*_"+arch+".deb")
			section := "8"
			folder := "usr/sbin/"
			if name == "hlctl" {
				section = "1"
				folder = "usr/bin/"
			}

			want := []string{"usr/share/doc/" + name + "/copyright", "usr/share/doc/" + name + "/changelog.gz"}
			for _, p := range programs {
				want = append(want, folder+p, "usr/share/man/man"+section+"/"+p+"."+section+".gz",
					"usr/share/bash-completion/completions/"+p, "usr/share/zsh/vendor-completions/_"+p, "usr/share/fish/vendor_completions.d/"+p+".fish")
				// A page for each command, as beside the packages.
				pages, err := filepath.Glob(filepath.Join(distDir(t), "man", p+"-*."+section))
				if err != nil || len(pages) == 0 {
					t.Errorf("no pages of %s: %v", p, err)
				}
				for _, page := range pages {
					want = append(want, "usr/share/man/man"+section+"/"+filepath.Base(page)+".gz")
				}
			}

			if name == "hlctl" {
				want = append(want, "usr/share/homelab/"+filepath.Base(mustGlobOne(t, "homelab_*_amd64.deb")))
			} else {
				want = append(want, "usr/lib/systemd/system/hl-agent.service", "usr/lib/systemd/system/hl-controller.service", "etc/homelab/agent.yaml", "etc/homelab/controller.yaml")
			}

			for _, file := range want {
				if !slices.Contains(files, file) {
					t.Errorf("%s for %s has no %s", name, arch, file)
				}
			}
		}
	}
}

func TestDistEachArchiveHoldsHlctlAndThePackageForTheHosts(t *testing.T) {
	_, machines := builtTargets()
	for _, machine := range machines {
		archive := mustGlobOne(t, "hlctl_*_"+strings.Replace(machine, "-", "_", 1)+".tar.gz")
		dir := t.TempDir()
		commandOutput(t, "tar", "-C", dir, "--strip-components=1", "-xzf", archive)
		commandOutput(t, "cmp", dir+"/hlctl", mustGlobOne(t, "hlctl-"+machine))
		deb := mustGlobOne(t, "homelab_*_amd64.deb")
		commandOutput(t, "cmp", filepath.Join(dir, filepath.Base(deb)), deb)
	}
}

func TestDistLintianFindsNoErrorInThePackages(t *testing.T) {
	lintian := requireProgram(t, "lintian")
	hosts, _ := builtTargets()
	var names []string
	for _, arch := range hosts {
		names = append(names, "homelab_*_"+arch+".deb", "hlctl_*_"+arch+".deb")
	}

	for _, name := range names {
		args := []string{"--fail-on", "error", "--tag-display-limit", "0"}
		if os.Getuid() == 0 {
			args = append(args, "--allow-root")
		}
		cmd := exec.CommandContext(t.Context(), lintian, append(args, mustGlobOne(t, name))...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s: lintian: %v\n%s", name, err, out)
		}
		if bytes.Contains(out, []byte("mismatched-override")) || bytes.Contains(out, []byte("unused-override")) {
			t.Errorf("%s: want every override used and matching, got:\n%s", name, out)
		}
	}
}

func TestDistEachOverrideOfLintianHasAReason(t *testing.T) {
	files, err := filepath.Glob("../deploy/packages/*.lintian")
	if err != nil {
		t.Fatalf("filepath.Glob: %v", err)
	}
	if len(files) == 0 {
		t.Fatal("files is empty, want at least one")
	}

	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		said := false
		for line := range strings.Lines(string(data)) {
			comment := strings.HasPrefix(line, "#")
			if !comment && !said {
				t.Errorf("%s: without a reason: %s", file, line)
			}
			said = comment || said
		}
	}
}

func TestDistBillOfMaterialsMatchesTheProgram(t *testing.T) {
	for _, program := range []string{"hlctl", "hl-agent", "hl-controller"} {
		data, err := os.ReadFile(mustGlobOne(t, program+".cdx.json"))
		if err != nil {
			t.Fatal(err)
		}

		var bill struct {
			BOMFormat  string `json:"bomFormat"`
			Components []struct{ Name, Version string }
		}
		if err := json.Unmarshal(data, &bill); err != nil {
			t.Fatal(err)
		}

		for _, name := range []string{"google.golang.org/grpc", "std"} {
			if i := slices.IndexFunc(bill.Components, func(c struct{ Name, Version string }) bool { return c.Name == name }); i < 0 || bill.Components[i].Version == "" {
				t.Errorf("the %s of %s has no %s among %d components", bill.BOMFormat, program, name, len(bill.Components))
			}
		}
	}
}

// hlctl hosts add uses these checksums to verify the package that it installs.
func TestDistHlctlKnowsTheChecksumsOfThePackages(t *testing.T) {
	hosts, machines := builtTargets()
	for _, arch := range hosts {
		deb := mustGlobOne(t, "homelab_*_"+arch+".deb")
		data, err := os.ReadFile(deb)
		if err != nil {
			t.Fatal(err)
		}
		sum := sha256.Sum256(data)

		for _, machine := range machines {
			program := "hlctl-" + machine
			text, err := os.ReadFile(mustGlobOne(t, program))
			if err != nil {
				t.Fatalf("os.ReadFile: %v\n%s", err, program)
			}
			if !bytes.Contains(text, []byte(filepath.Base(deb)+"="+hex.EncodeToString(sum[:]))) {
				t.Errorf("%s lacks the checksum of %s", program, filepath.Base(deb))
			}
		}
	}
}
