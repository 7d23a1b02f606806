package apt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/guest/shell"
)

// kernelOf returns the version of a kernel's package.
func (d Distribution) kernelOf(name string) (version string, isKernel bool) {
	prefix, suffix, _ := strings.Cut(d.KernelPackage, "%s")
	version, isKernel = strings.CutPrefix(name, prefix)
	return strings.TrimSuffix(version, suffix), isKernel
}

func isSimulation(c *shell.Call) bool {
	return slices.Contains(c.Argv, "--simulate") || slices.Contains(c.Argv, "-s")
}

// Autoremove implements apt-get autoremove, for kernels. It keeps the newest and, unless told otherwise, the one before.
func (s System) Autoremove(_ context.Context, c *shell.Call) int {
	files, _ := s.FS.ReadDir("/boot") // without it, there is none
	var numbers []int
	for _, file := range files {
		var n int
		if _, err := fmt.Sscanf(file.Name(), "vmlinuz-"+s.Kernel, &n); err == nil {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)

	keep := 2
	if slices.Contains(c.Argv, "APT::Protect-Kernels=false") {
		keep = 1
	}
	var names []string
	for _, n := range numbers[:max(0, len(numbers)-keep)] {
		names = append(names, fmt.Sprintf(s.KernelPackage, fmt.Sprintf(s.Kernel, n)))
	}
	return s.removeKernels(c, names)
}

// Purge implements apt-get purge, for kernels.
func (s System) Purge(_ context.Context, c *shell.Call) int {
	return s.removeKernels(c, c.Argv[slices.Index(c.Argv, "purge")+1:])
}

func (s System) removeKernels(c *shell.Call, names []string) int {
	c.Printf("Reading package lists...\n")
	for _, name := range names {
		version, isKernel := s.kernelOf(name)
		if !isKernel {
			return c.Refuse("anything but kernels")
		}
		if isSimulation(c) {
			c.Printf("Remv %s [1.0]\n", name)
			continue
		}

		st, err := s.readStatus()
		if err != nil {
			return c.Fail("%v", err)
		}
		delete(st, name)
		if err := errors.Join(s.writeStatus(st), s.removeIfExists("/boot/vmlinuz-"+version), s.removeIfExists("/boot/initrd.img-"+version)); err != nil {
			return c.Fail("%v", err)
		}
	}
	return 0
}

func (s System) removeIfExists(file string) error {
	if err := s.FS.Remove(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// DKMS implements dkms status, on a machine that runs a kernel.
func (s System) DKMS(c *shell.Call, running string) int {
	m, err := ReadMirror(s.LabDir, s.Name)
	switch {
	case !slices.Equal(c.Argv[1:], []string{"status"}):
		return c.Refuse("anything but status")
	case err != nil:
		return c.Fail("%v", err)
	case m.DKMSFails:
		c.Printf("r8125/9.016.01, %s, x86_64: installed\n", running)
	}
	return 0
}
