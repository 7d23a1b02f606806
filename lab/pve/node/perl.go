package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// programs are where Proxmox's programs are that are written in Perl.
var programs = []string{"usr/sbin/qm", "usr/sbin/pvesm", "usr/bin/pvesh"}

// Modules is a variable in the environment of a program: "load" when it is only to take the time
// that loading Proxmox's modules takes, "loaded" when that was done before.
const Modules = "HL_LAB_MODULES"

// programText is a program as Proxmox has it: it loads a module and calls it.
const programText = `#!/usr/bin/perl -I%[1]s

use strict;
use warnings;

use PVE::CLI::%[2]s;

PVE::CLI::%[2]s->run_cli_handler();
`

// handlerText stands for all that Proxmox's modules have in common. A command becomes the
// simulated program. A process that loads the modules for others takes the time for it at once.
const handlerText = `package PVE::CLIHandler;
use strict;
use warnings;

my $simulation = '%[1]s';
my %%programs = (%[2]s);
my $own = $0 ne '-e'; # a program that loads the modules for itself
if (!$own) {
    local $ENV{%[3]s} = 'load';
    system { $simulation } $programs{qm};
}

sub run_cli_handler {
    my ($class) = @_;
    $ENV{%[3]s} = 'loaded' if !$own;
    exec { $simulation } $programs{$class =~ s/.*:://r}, @ARGV;
    die "$simulation: $!\n";
}

1;
`

const moduleText = `package PVE::CLI::%s;
use base 'PVE::CLIHandler';
1;
`

// writePrograms lays out the programs in Perl, with the modules that they load.
func (h *Node) writePrograms() error {
	modules := h.Path("usr/share/perl5")
	var where strings.Builder
	texts := map[string]string{}
	for _, p := range programs {
		name := filepath.Base(p)
		texts[h.Path(p)] = fmt.Sprintf(programText, modules, name)
		texts[filepath.Join(modules, "PVE/CLI", name+".pm")] = fmt.Sprintf(moduleText, name)
		fmt.Fprintf(&where, "%s => '%s', ", name, h.Path(p))
	}
	texts[filepath.Join(modules, "PVE/CLIHandler.pm")] = fmt.Sprintf(handlerText, h.cfg.Binary, where.String(), Modules)

	if err := os.MkdirAll(filepath.Join(modules, "PVE/CLI"), 0o755); err != nil {
		return err
	}
	for path, text := range texts {
		if err := ReplaceFile(path, []byte(text), 0o755); err != nil {
			return err
		}
	}
	return nil
}
