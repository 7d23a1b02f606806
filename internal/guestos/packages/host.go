package packages

import (
	"errors"
	"regexp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// HostScript prints what decides whether a host may reboot, as far as that needs programs. It does not run apt.
func HostScript() string { return joinScripts([]string{"system", "modules", "host"}) }

// RebootScript makes the host reboot after two seconds.
func RebootScript() string { return joinScripts([]string{"reboot"}) }

// Host is the result of HostScript.
type Host struct {
	// Votes are unknown on a host without corosync.
	Votes *homelabv1.Votes
	// MissingModules are the modules in use that the next kernel lacks.
	MissingModules []string
	// Unfinished is true while an installation runs, and after one was interrupted.
	Unfinished bool
	// LockedBy is the program that holds dpkg's lock, or "".
	LockedBy string
	// Inhibitor is the program that has told systemd to refuse a shutdown, or "".
	Inhibitor string
	// Rebooting is true once RebootScript has run, or a shutdown has begun.
	Rebooting bool

	modules modules
}

// The columns are who, uid, user, pid, program, what, why and mode.
var blocksShutdown = regexp.MustCompile(`(?m)^(.+?) +\d+ +\S+ +\d+ +\S+ +\S*shutdown\S* .* block *$`)

// ParseHost reads the output of HostScript.
func ParseHost(out []byte) (Host, error) {
	o, err := parseOutput(out, "reboot")
	if err != nil {
		return Host{}, err
	}

	h := Host{
		Votes: parse.Votes(o.text("votes")), Unfinished: isUpdateUnfinished(o), LockedBy: lockHolder(o),
		Rebooting: o.isUnitActive("reboot") || o.text("system") == "stopping", modules: readModules(o, readKernels(o)),
	}
	if m := blocksShutdown.FindStringSubmatch(o.value("inhibitors")); m != nil {
		h.Inhibitor = oneLine(m[1])
	}

	if h.modules.unknown != "" {
		return Host{}, errors.New(h.modules.unknown)
	}
	h.MissingModules = h.modules.names()
	return h, nil
}

// ModuleAdvice returns the missing modules and the fix, or "" if no module is missing.
func (h Host) ModuleAdvice() string { return h.modules.advice() }
