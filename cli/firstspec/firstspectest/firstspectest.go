// Package firstspectest gives tests the Spec with which a user of the quick start begins.
package firstspectest

import (
	"fmt"
	"regexp"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/firstspec"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

var rangeToFillIn = regexp.MustCompile(`# range: .*`)

// Spec returns what hlctl init writes for newly installed hosts, with the range filled in. network is the first three numbers of
// the hosts' addresses.
func Spec(name string, hosts int, network string) []byte {
	found := &firstspec.Found{}
	for i := range hosts {
		disks := &homelabv1.Storage{Name: "local-lvm", Type: "lvmthin", Content: []string{"images"}, Active: fact.Yes(""), FreeBytes: 800 << 30}
		files := &homelabv1.Storage{Name: "local", Type: "dir", Content: []string{"iso"}, Active: fact.Yes(""), FreeBytes: 90 << 30, Path: "/var/lib/vz"}
		seen := &homelabv1.Observation{Cpus: 8, MemoryBytes: 32 << 30, Storages: []*homelabv1.Storage{files, disks}}
		found.Hosts = append(found.Hosts, &firstspec.Host{Host: &discover.Host{Name: fmt.Sprint("pve", i+1), Observation: seen}})
	}

	text := firstspec.Make(name, &firstspec.Dotenv{}, found)
	return rangeToFillIn.ReplaceAll(text, fmt.Appendf(nil, "range: %[1]s.20-%[1]s.49", network))
}
