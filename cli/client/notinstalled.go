package client

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"

	"github.com/homeiac/homelab/internal/sys/durable"
)

// A file beside the CA marks a fleet between hlctl init and its first hlctl hosts add. It is no key of the
// configuration, because earlier releases refuse unknown keys. A fleet without the file counts as installed.

// ErrNotInstalled is why no controller answers for a fleet that has the mark.
var ErrNotInstalled = errors.New("nothing is installed yet")

func (c Context) markPath() string { return c.CA + ".not-installed" }

// MarkNotInstalled records that no host of the fleet has homelab yet.
func (c Context) MarkNotInstalled() error {
	return durable.Write(c.markPath(), []byte("hlctl init wrote this file. hlctl removes it when it installs or reaches a controller.\n"))
}

// MarkInstalled removes the mark, if there is one.
func (c Context) MarkInstalled() error {
	if !c.isMarkedNotInstalled() {
		return nil
	}
	if err := os.Remove(c.markPath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (c Context) isMarkedNotInstalled() bool {
	_, err := os.Stat(c.markPath())
	return err == nil
}

func notInstalledError(c Context) error {
	first, _ := netip.ParseAddrPort(c.Controllers[0]) // selectContext has checked the address
	return fmt.Errorf("%w\n  to install homelab on the first host: hlctl hosts add root@%s", ErrNotInstalled, first.Addr())
}
