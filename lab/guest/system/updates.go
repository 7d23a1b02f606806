package system

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/lab/guest/apt"
	"github.com/homeiac/homelab/lab/guest/shell"
)

const kernelFile = "/proc/sys/kernel/osrelease"

func (o *OS) aptSystem() apt.System {
	return apt.System{Distribution: apt.Ubuntu, FS: o.FS(), LabDir: o.m.LabDir, Name: o.m.Name, Wait: o.Wait}
}

func (o *OS) aptCache(ctx context.Context, c *shell.Call) int { return o.aptSystem().Policy(ctx, c) }

func (o *OS) dkms(_ context.Context, c *shell.Call) int {
	return o.aptSystem().DKMS(c, runningKernel(c))
}

// bootKernel returns the kernel that a boot takes.
func (o *OS) bootKernel() string {
	files, _ := o.FS().ReadDir("/boot") // without it, the image's
	return apt.Ubuntu.NextKernel(kernelRelease, files)
}

// runningKernel returns the kernel of this boot.
func runningKernel(c *shell.Call) string {
	if text, err := c.FS().ReadFile(kernelFile); err == nil {
		return strings.TrimSpace(string(text))
	}
	return kernelRelease
}

// LogBoot adds the name of a host or VM to DIR/boots.log, where tests count its boots.
func LogBoot(labDir, name string) error {
	if labDir == "" {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(labDir, "boots.log"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = fmt.Fprintln(f, name)
	return err
}

// TransientUnit reads the arguments of systemd-run. ok is false unless they name a unit that is collected.
func TransientUnit(argv []string) (name string, command []string, ok bool) {
	if len(argv) < 5 || argv[1] != "--quiet" || argv[2] != "--collect" {
		return "", nil, false
	}
	name, ok = strings.CutPrefix(argv[3], "--unit=")
	return unitName(name), argv[4:], ok
}

func (o *OS) systemdRun(ctx context.Context, c *shell.Call) int {
	name, command, ok := TransientUnit(c.Argv)
	if !ok {
		return c.Refuse("anything but --quiet --collect --unit=NAME COMMAND")
	}
	if o.units.status(name).state == "active" {
		return c.Fail("Unit %s was already loaded or has a fragment file.", name)
	}
	if err := c.FS().Put("/run/systemd/system/"+name, []byte("[Service]\nExecStart="+sh.Line(command)+"\n"), 0o644); err != nil {
		return c.Fail("%v", err)
	}
	return o.runJob(ctx, c, "start", name, false)
}
