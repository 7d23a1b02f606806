package k3s

import (
	"cmp"
	_ "embed"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/sys/sh"
)

// WriteFileScript writes standard input to a file atomically, through a temporary file. It creates
// the folder. Only root can read the file until its mode is set. It cannot detect an input that was cut off.
func WriteFileScript(file string, mode uint32) string {
	beside := quote(file + ".hl-new")
	return fmt.Sprintf(`export LC_ALL=C
mkdir -p %s || exit 1
umask 077
cat >%s && chmod %04o %s && mv -f %s %s
`, quote(path.Dir(file)), beside, mode, beside, beside, quote(file))
}

// WritePieceScript appends standard input to a temporary file that only root can read. The first piece
// truncates the file, and PlaceFileScript completes it.
func WritePieceScript(file string, first bool) string {
	to := ">>"
	if first {
		to = ">"
	}
	return fmt.Sprintf("export LC_ALL=C\nmkdir -p %s || exit 1\numask 077\ncat %s%s\n", quote(path.Dir(file)), to, quote(file+".hl-new"))
}

// PlaceFileScript sets the temporary file's mode, and renames it to file.
func PlaceFileScript(file string, mode uint32) string {
	beside := quote(file + ".hl-new")
	return fmt.Sprintf("export LC_ALL=C\nchmod %04o %s && mv -f %s %s\n", mode, beside, beside, quote(file))
}

// EndOfInput must end the input of FilesScript and RestoreScript. Without it they do nothing, because the connection was lost.
const EndOfInput = "@@hl-end"

// readInput sets the variable input to all that precedes EndOfInput.
const readInput = `input=$(cat)
case $input in *@@hl-end) input=${input%@@hl-end} ;; *) exit 1 ;; esac
`

// ReadFileScript prints a file.
func ReadFileScript(file string) string {
	return "export LC_ALL=C\ncat " + quote(file) + "\n"
}

// ReadIfExistsScript prints a file, or nothing if there is no such file.
func ReadIfExistsScript(file string) string {
	return "[ ! -e " + quote(file) + " ] || cat " + quote(file)
}

// Install holds the arguments for one run of the install script. The configuration, the token and
// the script must already be in the guest (see WriteFileScript).
type Install struct {
	Role     Role
	Version  Version
	Timeout  time.Duration // whole seconds, at least one
	Skip     Skip
	Releases string // where the script downloads k3s; "" for its own address
	Start    Start  // StartByScript if empty
	Proxy    Proxy  // for the download of k3s
	// KeepsUnit preserves the unit and its environment file, which the script overwrites. It excludes StartByScript.
	KeepsUnit bool
}

// Start is how k3s is started, or restarted, once it is installed.
type Start string

// Before the install script starts k3s, it deletes all iptables rules of Kubernetes and flannel. Running pods then
// have no Services until k3s is back (k3s#7736). StartBySystemctl keeps the rules.
const (
	StartByScript    Start = "script"
	StartBySystemctl Start = "systemctl"
	StartNever       Start = "never"
)

// LeavesIptablesRules reports whether a change of this key of config.yaml can switch off a part of k3s that writes iptables
// rules. k3s does not remove the rules of such a part.
func LeavesIptablesRules(key string) bool {
	return key == "flannel-backend" || key == "disable-network-policy" || key == "disable-kube-proxy"
}

// Skip is what the install script does not download, as a value of INSTALL_K3S_SKIP_DOWNLOAD. With SkipNothing, the
// script reads the release's checksums, and downloads the binary unless the installed one matches them.
type Skip string

// SkipBinary still lets a guest with SELinux install the package k3s-selinux, without which the script fails there.
const (
	SkipNothing Skip = ""
	SkipBinary  Skip = "binary"
	SkipAll     Skip = "true"
)

// InstallScript runs the install script with the pinned version. It always exits with 0 and prints
// the result; see ParseInstall.
//
// It sets its own deadline, because the official script never returns if a join cannot succeed. It
// passes only the role on the command line, and all other settings are in config.yaml, so that a
// later run loses none. It sets FORCE_RESTART, because a run after a failed join would find no
// change and leave the unit stopped.
func InstallScript(in Install) string {
	seconds := strconv.Itoa(max(1, int(in.Timeout/time.Second)))
	install := "sh " + ScriptPath
	if in.KeepsUnit {
		install = savedUnitScript(in.Role) + "set_unit_aside && " + install + " && put_unit_back"
	}
	return prologue + in.Proxy.Export() + sh.WithArgs(installSh,
		in.Version.String(), string(in.Role), in.Role.Unit(), seconds, string(in.Skip), string(cmp.Or(in.Start, StartByScript)), in.Releases, install)
}

//go:embed scripts/install.sh
var installSh string

// JournalScript prints the end of the journal of the role's unit, including earlier starts; see
// ClassifyJournal.
func JournalScript(r Role) string {
	return scriptEnv + FindUnits + "timeout -k 1 10 journalctl -u " + r.unitVariable() + " -n 100 --no-pager -o cat\n"
}

// InstallResult is the output of InstallScript.
type InstallResult struct {
	Exit     int    // the install script's exit code; -1 if unknown
	TimedOut bool   // the deadline killed the install script
	Active   bool   // the unit is active
	Unit     string // state from systemctl: active, activating, failed, inactive; "" if unknown
	Output   string // the install script's output
	Journal  string // the unit's journal since the script began
	Reason   string // why a field above is unknown; "" if all are known
}

// ParseInstall reads the output of InstallScript. A truncated output is no error: the result
// contains what is known, and why the rest is missing.
func ParseInstall(out []byte) InstallResult {
	sections := ParseSections(out)
	in := InstallResult{Exit: -1}

	s, there := sections["install"]
	in.Output = strings.TrimSpace(s.Text)
	switch {
	case !there:
		in.Reason = "install: was not run"
	case s.Reason != "":
		in.Reason = "install: " + s.Reason
	default:
		in.Exit = s.Exit
		in.TimedOut = s.Exit == 124 || s.Exit == 137
	}

	unit, reason := readSection(sections, "unit")
	in.Unit = unit
	in.Active = unit == "active"
	if in.Reason == "" {
		in.Reason = reason
	}
	in.Journal, _ = readSection(sections, "journal")
	return in
}

// StopScript stops the unit after a failed join, and disables it, so that it does not join again at
// the next boot. It kills the unit when it does not stop within a minute.
func StopScript(r Role) string {
	return prologue + stopUnitScript(r) + "exit 0\n"
}

func stopUnitScript(r Role) string { return FindUnits + "set -- " + r.unitVariable() + "\n" + stopSh }

//go:embed scripts/stop.sh
var stopSh string

// CleanScript runs StopScript, and then k3s's own uninstall script. CleanScript also
// removes Cilium's interfaces and rules, the shutdown hook with its files, and the rollback copies of an
// interrupted update. It does not remove the Node or the etcd member.
//
// The pods' volumes, the container images, their archives and the Node password stay where they are. Nothing is removed while
// something is mounted below a folder that goes. Pods that still run are killed.
func CleanScript(r Role) string {
	return prologue + stopUnitScript(r) + killPods + sh.WithArgs(uninstallSh, r.UninstallPath()) + filesSection + "exit 0\n"
}

//go:embed scripts/uninstall.sh
var uninstallSh string

var killPods = sh.WithArgs(killPodsSh, RuntimeUnit)

//go:embed scripts/kill-pods.sh
var killPodsSh string

// StopResult is the output of StopScript and CleanScript.
type StopResult struct {
	Stopped bool   // the unit is confirmed not to run
	Unit    string // state from systemctl; "" if unknown
	Cleaned bool   // CleanScript only: k3s is uninstalled, and its data is confirmed gone
	Reason  string // why Stopped or Cleaned is false
	// Mounted are the mounts below k3s's folders that kept CleanScript from uninstalling.
	Mounted []string
}

// ParseStopResult reads the output of StopScript or, with clean, of CleanScript.
func ParseStopResult(out []byte, clean bool) StopResult {
	sections := ParseSections(out)
	var s StopResult
	s.Unit, s.Reason = readSection(sections, "unit")
	switch s.Unit {
	case "inactive", "failed", "unknown": // unknown: there is no such unit
		s.Stopped = true
	case "":
	default:
		s.Reason = "the unit is still " + s.Unit
	}
	if !clean || !s.Stopped {
		return s
	}

	if _, there := sections["mounted"]; there {
		s.Mounted, s.Reason = readMounted(sections)
		return s
	}
	if _, there := sections["data"]; there { // only a failure has this section
		_, s.Reason = readSection(sections, "data", 0)
		return s
	}
	if _, reason := readSection(sections, "uninstall", 0, 127); reason != "" {
		s.Reason = reason
		return s
	}

	files := readFiles(sections)
	for _, name := range []string{EtcdMember, SQLite, AgentData} {
		switch f := files[name]; {
		case !f.Known:
			s.Reason = f.Reason
			return s
		case f.Value:
			s.Reason = name + " still exists"
			return s
		}
	}
	s.Cleaned = true
	return s
}

// readMounted returns the mounts that stopped an uninstall, inner ones first, and the reason for people.
func readMounted(sections map[string]Section) (folders []string, reason string) {
	text, reason := readSection(sections, "mounted", 0)
	if reason != "" {
		return nil, "cannot determine what is mounted below the k3s folders: " + reason
	}
	for _, folder := range slices.Backward(strings.Fields(text)) {
		if plain, err := strconv.Unquote(`"` + folder + `"`); err == nil { // findmnt writes a space as \x20
			folder = plain
		}
		folders = append(folders, folder)
	}
	return folders, "that would delete files on volumes that are still mounted below the k3s folders"
}

// DeleteNodeScript deletes a Node through a server, and succeeds if the Node is already gone. It
// needs a deadline, because the Node's finalizer never completes without a quorum.
func DeleteNodeScript(node string, deadline time.Duration) string {
	seconds := max(1, int(deadline/time.Second))
	return fmt.Sprintf("export LC_ALL=C PATH=/usr/local/bin:/usr/bin:/bin:/opt/bin\ntimeout -k 1 %d k3s kubectl delete node %s --ignore-not-found --timeout=%ds\n",
		seconds+1, quote(node), seconds)
}

// EtcdFilesScript prints a server's etcd member name and etcd client credentials; see
// ParseEtcdFiles. The output contains a private key, so it is secret.
var EtcdFilesScript = prologue + sh.WithArgs(etcdFilesSh, EtcdName, EtcdCA, EtcdCert, EtcdKey, EtcdMember, SQLite)

//go:embed scripts/etcd-files.sh
var etcdFilesSh string

// EtcdFiles are the PEM files for a client of the server's etcd.
type EtcdFiles struct {
	Member   string // name of this server's etcd member, "" when it is not known
	CA, Cert []byte
	Key      Secret
}

// ParseEtcdFiles reads the output of EtcdFilesScript. It returns ErrSQLite for a server on SQLite.
func ParseEtcdFiles(out []byte) (EtcdFiles, error) {
	sections := ParseSections(out)
	if _, reason := readSection(sections, "sqlite", 0); reason == "" {
		return EtcdFiles{}, ErrSQLite
	}

	var f EtcdFiles
	f.Member, _ = readSection(sections, "name", 0)
	pem := func(names ...string) (text string, err error) {
		for _, name := range names {
			var reason string
			text, reason = readSection(sections, name, 0)
			if reason == "" && strings.HasPrefix(text, "-----BEGIN ") {
				return text + "\n", nil
			} else if err == nil {
				// The reason could quote a broken key file, so only name the file.
				err = fmt.Errorf("etcd's %s file cannot be read", name)
			}
		}
		return "", err
	}

	ca, err := pem("ca")
	if err != nil {
		return EtcdFiles{}, err
	}
	cert, err := pem("cert", "other-cert")
	if err != nil {
		return EtcdFiles{}, err
	}
	key, err := pem("key", "other-key")
	if err != nil {
		return EtcdFiles{}, err
	}

	f.CA = []byte(ca)
	f.Cert = []byte(cert)
	f.Key = NewSecret(key)
	return f, nil
}
