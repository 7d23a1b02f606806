package parse

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
)

var progressLine = regexp.MustCompile(`^transferred (.+) of (.+) \((\d+(?:\.\d+)?)%\)$`)

var backupProgressLine = regexp.MustCompile(`^INFO: +(\d+)% \((.+?) of (.+?)\) in `)

// Progress parses a progress line of an import or copy: "transferred 8.3 MiB of 64.0 MiB (12.93%)",
// or of a backup: "INFO:  45% (1.8 GiB of 4.0 GiB) in 3s, read: ...".
// Proxmox may print 100% twice, and may still fail afterwards.
func Progress(line string) (done, whole string, percent float64, ok bool) {
	if m := backupProgressLine.FindStringSubmatch(line); m != nil {
		p, _ := strconv.ParseFloat(m[1], 64)
		return m[2], m[3], p, true
	}

	m := progressLine.FindStringSubmatch(strings.TrimSpace(line))
	if m == nil {
		return "", "", 0, false
	}
	p, _ := strconv.ParseFloat(m[3], 64)
	return m[1], m[2], p, true
}

var restoreProgressLine = regexp.MustCompile(`^progress (\d+)% \(read (\d+) bytes`)

// RestoreProgress parses a progress line of a restore: "progress 45% (read 1932787712 bytes, duration 9 sec)".
func RestoreProgress(line string) (bytes int64, percent int, ok bool) {
	m := restoreProgressLine.FindStringSubmatch(line)
	if m == nil {
		return 0, 0, false
	}
	percent, _ = strconv.Atoi(m[1])
	bytes, _ = strconv.ParseInt(m[2], 10, 64)
	return bytes, percent, true
}

// noiseLines matches output lines that do not explain a failure.
var noiseLines = []*regexp.Regexp{
	progressLine,
	restoreProgressLine,
	regexp.MustCompile(`^Formatting '`),
	regexp.MustCompile(`^update VM \d+:`),
	regexp.MustCompile(`^generating cloud-init ISO$`),
	regexp.MustCompile(`^trying to acquire (cfs )?lock`),
	regexp.MustCompile(`^OK$`),
	regexp.MustCompile(`^INFO: |^job errors$`), // vzdump
	regexp.MustCompile(`: successfully (created|imported) disk '`),
	regexp.MustCompile(`^(qm|pvesm|pvesh) .*(<vmid>|<storage>|\[OPTIONS\])`),
	// LVM prints these for each volume, also when all is well.
	regexp.MustCompile(`^WARNING: (You have not turned on protection|Set activation/thin_pool_autoextend|Sum of all thin volume sizes)`),
	regexp.MustCompile(`^Logical volume \S+ (created|changed|successfully removed)\.$|^Rounding (up )?size to |^Wiping \S+ signature on `),
	regexp.MustCompile(`^perl: warning:`),
	// When a module cannot load, Perl prints the cause first, and then these lines for each module that uses it.
	regexp.MustCompile(`^(BEGIN failed--compilation aborted|Compilation failed in require) at `),
	regexp.MustCompile(`^\s+(LANGUAGE|LC_ALL|LANG) =`),
	regexp.MustCompile(`^\s+are supported and installed`),
	regexp.MustCompile(`^Task finished with \d+ warning`),
	regexp.MustCompile(`^(starting migration of VM|found [a-z, ]+ disk '|conntrack state migration not|aborting phase \d|migration aborted$)`),
}

// logDecoration matches what a migration's log adds to a message: its time, its level, and its place in the source.
var logDecoration = regexp.MustCompile(`^(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d )(ERROR: )?(migration aborted \(duration [\d:]+\): )?| at /usr/share/perl5/PVE/QemuMigrate\.pm line \d+\.$`)

// Reason condenses a failed program's output into one line. It reads stdout too, because a task
// prints its reason there (QEMU's own messages) and only the last line on stderr.
func Reason(stdout, stderr string) string {
	var lines []string
	for _, text := range []string{stdout, stderr} {
		for line := range strings.Lines(text) {
			line = logDecoration.ReplaceAllString(strings.TrimRight(line, " \t\r\n"), "")
			trimmed := strings.TrimSpace(line)
			isNoise := slices.ContainsFunc(noiseLines, func(r *regexp.Regexp) bool { return r.MatchString(line) || r.MatchString(trimmed) })
			if trimmed == "" || isNoise || slices.Contains(lines, trimmed) {
				continue
			}
			lines = append(lines, trimmed)
		}
	}

	// LVM warns before it fails, but a narrow column shows only the beginning.
	isWarning := func(line string) bool { return strings.HasPrefix(line, "WARNING: ") }
	var warning []string
	if i := slices.IndexFunc(lines, isWarning); i >= 0 {
		warning = []string{lines[i]}
	}
	lines = slices.DeleteFunc(lines, isWarning)

	// Keep the last lines: they hold the reason, and QEMU can print a lot before them.
	if len(lines) > 6 {
		lines = append([]string{"..."}, lines[len(lines)-6:]...)
	}
	return strings.Join(append(lines, warning...), "; ")
}

// Warnings returns the warnings of a task that succeeded only partly, such as "WARN: Could not
// remove disk ...".
func Warnings(stdout string) []string {
	var all []string
	for line := range strings.Lines(stdout) {
		if w, ok := strings.CutPrefix(strings.TrimSpace(line), "WARN: "); ok {
			all = append(all, w)
		}
	}
	return all
}

// kinds maps Proxmox's error messages to error kinds; the first match wins. Exit codes are useless
// here, because the same message comes with 2 or 255.
var kinds = []struct {
	text *regexp.Regexp
	kind errdefs.Kind
}{
	{regexp.MustCompile(`(?i)ipcc_send_rec|cluster not ready|no quorum|Unable to load access control list`), errdefs.ErrUnavailable},
	{regexp.MustCompile(`/etc/pve/.*Permission denied`), errdefs.ErrUnavailable}, // /etc/pve is read-only without quorum
	{regexp.MustCompile(`VM is locked \([^)]+\)|CT is locked \([^)]+\)`), errdefs.ErrBusy},
	{regexp.MustCompile(`can't lock file '.*' - got timeout|can't acquire lock|cfs-lock .* (got lock request timeout|error)|got lock timeout`), errdefs.ErrBusy},
	{regexp.MustCompile(`checksum mismatch|detected modified configuration`), errdefs.ErrBusy},
	{regexp.MustCompile(`(?i)No space left on device|not enough (free )?space|out of space|insufficient free space|thin pool \S+ reached threshold`), errdefs.ErrRefused},
	{regexp.MustCompile(`unable to create (VM|CT) \d+ - (VM|CT) \d+ already exists|config file already exists`), errdefs.ErrExists},
	{regexp.MustCompile(`bridge '.*' does not exist`), errdefs.ErrRefused},
	{regexp.MustCompile(`storage '.*' (does not exist|is disabled|is not available|does not support)|unable to activate storage`), errdefs.ErrRefused},
	{regexp.MustCompile(`protection mode enabled|is running - destroy failed|still in use by linked clone`), errdefs.ErrRefused},
	{regexp.MustCompile(`shrinking disks is not supported`), errdefs.ErrRefused},
	{regexp.MustCompile(`No QEMU guest agent configured`), errdefs.ErrUnsupported},
	{regexp.MustCompile(`QEMU guest agent is not running|qmp command '.*' failed|got timeout`), errdefs.ErrUnavailable},
	{regexp.MustCompile(`Configuration file '.*' does not exist|unable to find configuration file for VM`), errdefs.ErrNotFound},
	// ErrNotFound is reserved for a missing VM, so a missing volume is ErrRefused.
	{regexp.MustCompile(`volume '.*' does not exist|no such (logical )?volume|can't find file '|non-existent or non-regular file`), errdefs.ErrRefused},
	{regexp.MustCompile(`start failed:|is too old to run machine type|EFI base image '.*' not found|VM is paused|VM \d+ is not running`), errdefs.ErrRefused},
	{regexp.MustCompile(`already exists`), errdefs.ErrExists},
	{regexp.MustCompile(`400 Parameter verification failed|unable to parse|Unknown option|invalid format|too many arguments|not enough arguments`), errdefs.ErrInvalid},
}

// Kind classifies a failure by its output. It returns "" for an unknown message.
func Kind(stdout, stderr string) errdefs.Kind {
	for _, k := range kinds {
		if k.text.MatchString(stderr) || k.text.MatchString(stdout) {
			return k.kind
		}
	}
	return ""
}
