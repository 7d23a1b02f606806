package system

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/guest/cloudinit"
	"github.com/homeiac/homelab/lab/guest/shell"
)

const (
	seedDir   = "/var/lib/cloud/seed/nocloud"
	configDir = "/etc/cloud/cloud.cfg.d"
	cdDevice  = "/dev/sr0"
)

// readSeed follows NoCloud, which reads the seed folder, its own configuration, and then the drive. The first instance-id
// wins, but the last user-data and network data. It returns nil if ds-identify would disable cloud-init.
func (o *OS) readSeed() *disk.CloudInit {
	drive := o.m.CloudInit
	meta, noMeta := o.FS().ReadFile(seedDir + "/meta-data")
	user, noUser := o.FS().ReadFile(seedDir + "/user-data")
	if drive == nil && errors.Join(noMeta, noUser) != nil {
		return nil
	}

	network, _ := o.FS().ReadFile(seedDir + "/network-config")
	seed := &disk.CloudInit{InstanceID: cloudinit.InstanceID(meta), UserData: string(user), NetworkConfig: string(network)}
	for _, text := range o.readCloudConfigs() {
		if id, userData, ok := cloudinit.ConfiguredSeed(text); ok {
			seed.InstanceID = cmp.Or(seed.InstanceID, id)
			seed.UserData = userData
		}
	}
	if drive != nil {
		seed.InstanceID = cmp.Or(seed.InstanceID, drive.InstanceID)
		seed.UserData = drive.UserData
		seed.NetworkConfig = drive.NetworkConfig
	}

	if file, includes := strings.CutPrefix(seed.UserData, "#include\nfile://"); includes {
		text, _ := o.FS().ReadFile(strings.TrimSpace(file))
		seed.UserData = string(text)
	}
	return seed
}

func (o *OS) readCloudConfigs() (texts [][]byte) {
	files, _ := o.FS().ReadDir(configDir)
	for _, f := range files {
		if text, err := o.FS().ReadFile(configDir + "/" + f.Name()); err == nil && strings.HasSuffix(f.Name(), ".cfg") {
			texts = append(texts, text)
		}
	}
	return texts
}

// ChangeCloudInitVolume puts a file into the cloud-init drive of the running machine. "" empties the drive.
func (o *OS) ChangeCloudInitVolume(file string) { o.changedMedium.Store(&file) }

func (o *OS) readCD() (disk.CloudInit, error) {
	return disk.ReadCloudInit(*cmp.Or(o.changedMedium.Load(), &o.m.CloudInitVolume))
}

// findCDOr returns a blkid that finds the cloud-init drive by its label, and leaves all else to probe.
func (o *OS) findCDOr(probe shell.Tool) shell.Tool {
	return func(ctx context.Context, c *shell.Call) int {
		if strings.Join(c.Argv[1:], " ") != "-c /dev/null -l -t LABEL=cidata -o device" {
			return probe(ctx, c)
		}
		if _, err := o.readCD(); err != nil {
			return 2
		}
		c.Printf("%s\n", cdDevice)
		return 0
	}
}

// mountCD shows the files of the cloud-init drive in a folder.
func (o *OS) mountCD(folder string) error {
	const content = "/run/hl-lab-cd"
	cd, err := o.readCD()
	if err != nil {
		return err
	}

	for name, text := range map[string]string{"user-data": cd.UserData, "meta-data": cd.MetaData, "network-config": cd.NetworkConfig, "vendor-data": cd.VendorData} {
		if err := o.FS().Put(content+"/"+name, []byte(text), 0o600); err != nil {
			return err
		}
	}
	return o.tree.Bind(folder, content)
}
