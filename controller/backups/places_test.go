package backups

import (
	"fmt"
	"testing"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

const folderOnNAS = "/mnt/pve/nas/homelab"

func nasAt(path string) *homelabv1.Storage {
	return &homelabv1.Storage{Name: "nas", Path: path, Content: []string{"backup"}}
}

func TestStorageIsADestinationIfItIsAMountedFolder(t *testing.T) {
	onRoot := nasAt("/mnt/pve/nas")
	onRoot.OnRoot = true
	worked := store.BackupDestination{Location: folderOnNAS, Storage: "nas", Name: "a backup"}

	for name, c := range map[string]struct {
		storage *homelabv1.Storage
		folder  string
		last    store.BackupDestination
		want    []string // each destination, with the number of ways to reach it
	}{
		"a share":                  {storage: nasAt("/mnt/pve/nas"), want: []string{folderOnNAS + " 1"}},
		"with another folder":      {storage: nasAt("/mnt/pve/nas"), folder: "/usb", want: []string{folderOnNAS + " 1", "/usb 1"}},
		"with the same folder":     {storage: nasAt("/mnt/pve/nas"), folder: folderOnNAS + "/", want: []string{folderOnNAS + " 2"}},
		"a Backup Server":          {storage: nasAt("")},
		"the system disk":          {storage: onRoot},
		"a disk that was mounted":  {storage: onRoot, last: worked, want: []string{folderOnNAS + " 1"}},
		"no host has reported yet": {last: worked, want: []string{folderOnNAS + " 1"}},
	} {
		finder := placeFinder{
			hosts:  map[string]fleet.HostState{"pve1": {Observation: &homelabv1.Observation{Storages: []*homelabv1.Storage{c.storage}}}},
			status: store.BackupStatus{Destinations: map[kind]store.BackupDestination{inFolder: c.last}},
		}
		sp := &spec.Spec{Hosts: map[string]*spec.Host{"pve1": {}}, Backups: &spec.Backups{Storage: "nas", Folder: c.folder}}

		var got []string
		for _, o := range finder.offSiteDestinations(fleet.Clusters{{Spec: sp}}, inFolder) {
			got = append(got, fmt.Sprint(o.where, " ", len(o.configs)))
		}
		expect.DeepEqual(t, name, got, c.want)
	}
}

func TestStorageIsUsedOnlyThroughHostsThatKnowIt(t *testing.T) {
	hostWith := func(name, path string) host {
		return host{name: name, observation: &homelabv1.Observation{Storages: []*homelabv1.Storage{nasAt(path)}}}
	}
	otherPath := hostWith("other", "/srv")
	samePath := hostWith("same", "/mnt/pve/nas")
	o := offSiteDestination{where: folderOnNAS, configs: []*homelabv1.BackupPlace{{Storage: "nas"}}}
	succeed := func(backup.Agent) error { return nil }

	by, err := o.tryHosts([]host{otherPath, samePath}, succeed)
	expect.NoError(t, "with a host that has the folder", err)
	expect.Equal(t, "host", by, "same")

	_, err = o.tryHosts([]host{otherPath}, succeed)
	expect.ErrorText(t, "without such a host", err, "no host with access to it is reachable")
}
