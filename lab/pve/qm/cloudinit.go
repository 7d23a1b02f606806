package qm

import (
	"cmp"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// ciKeys are the settings that qm cloudinit pending compares.
var ciKeys = strings.Fields("cicustom cipassword citype ciupgrade ciuser nameserver searchdomain sshkeys")

// ciSetting reports whether a change of key is one of the cloud-init volume.
func ciSetting(key string) bool {
	return slices.Contains([]string{"ipconfig", "net", "name"}, schema.BusOf(key)) || slices.Contains(ciKeys, key)
}

// cloudInitDrive returns the VM's cloud-init drive, if it has one.
func (c *conf) cloudInitDrive() (drive, bool) {
	for _, d := range c.main.drives() {
		if d.cloudInit() {
			return d, true
		}
	}
	return drive{}, false
}

// generateCloudInit makes the four documents from a configuration. With custom false
// it ignores cicustom, as qm cloudinit dump does.
func (r *VMs) generateCloudInit(vmid string, s section, custom bool) (disk.CloudInit, error) {
	ci := disk.CloudInit{UserData: userData(vmid, s), NetworkConfig: networkConfig(r.withHostDNS(s))}
	if custom && s["cicustom"] != "" {
		files, _ := schema.ParseList("pve-qm-cicustom", "cicustom", s["cicustom"])
		for _, f := range []struct {
			name string
			to   *string
		}{{"user", &ci.UserData}, {"network", &ci.NetworkConfig}, {"meta", &ci.MetaData}, {"vendor", &ci.VendorData}} {
			if files[f.name] == "" {
				continue
			}
			v, err := r.ExistingVolume(files[f.name])
			if err != nil {
				return ci, err
			}
			data, err := os.ReadFile(r.Path(v.Path()))
			if err != nil {
				return ci, err
			}
			*f.to = string(data)
		}
	}

	sum := sha1.Sum([]byte(ci.UserData + ci.NetworkConfig))
	ci.InstanceID = hex.EncodeToString(sum[:])
	if ci.MetaData == "" {
		ci.MetaData = "instance-id: " + ci.InstanceID + "\n"
		return ci, nil
	}

	// Given meta-data takes the place of the hash. cloud-init's DataSourceNoCloud has a
	// word of its own for an instance without an id.
	meta := struct {
		ID string `yaml:"instance-id"`
	}{"nocloud"}
	if err := yaml.Unmarshal([]byte(ci.MetaData), &meta); err != nil {
		return ci, fmt.Errorf("meta-data: %w", err)
	}
	ci.InstanceID = meta.ID
	return ci, nil
}

// withHostDNS returns a configuration with the host's DNS settings where it has none of its own:
// they are part of the network configuration, and so of the instance-id.
func (r *VMs) withHostDNS(s section) section {
	text, err := os.ReadFile(r.Path("/etc/resolv.conf"))
	if err != nil {
		return s
	}

	host := section{}
	for line := range strings.Lines(string(text)) {
		switch f := strings.Fields(line); {
		case len(f) < 2:
		case f[0] == "nameserver":
			host["nameserver"] = strings.TrimSpace(host["nameserver"] + " " + f[1])
		case f[0] == "search":
			host["searchdomain"] = strings.Join(f[1:], " ")
		}
	}

	s = maps.Clone(s)
	for key, value := range host {
		if s[key] == "" {
			s[key] = value
		}
	}
	return s
}

func userData(vmid string, s section) string {
	var b strings.Builder
	name := cmp.Or(s["name"], "VM"+vmid)
	fqdn := name
	host, _, dotted := strings.Cut(name, ".")
	if search, _, _ := strings.Cut(strings.TrimSpace(s["searchdomain"]), " "); search != "" && !dotted {
		fqdn = name + "." + search
	}
	fmt.Fprintf(&b, "#cloud-config\nhostname: %s\nmanage_etc_hosts: true\nfqdn: %s\n", host, fqdn)

	user, hasUser := s["ciuser"]
	if hasUser {
		fmt.Fprintf(&b, "user: %s\n", user)
		if user == "root" {
			b.WriteString("disable_root: False\n")
		}
	}
	if pw, ok := s["cipassword"]; ok {
		fmt.Fprintf(&b, "password: %s\n", pw)
	}
	if keys, err := url.PathUnescape(s["sshkeys"]); err == nil && keys != "" {
		b.WriteString("ssh_authorized_keys:\n")
		for line := range strings.Lines(keys) {
			line = strings.TrimSpace(line)
			if line != "" {
				fmt.Fprintf(&b, "  - %s\n", line)
			}
		}
	}

	b.WriteString("chpasswd:\n  expire: False\n")
	if user != "root" {
		b.WriteString("users:\n  - default\n")
	}
	if up, ok := schema.ParseBool(s["ciupgrade"]); !ok || up {
		b.WriteString("package_upgrade: true\n")
	}
	return b.String()
}

func networkConfig(s section) string {
	var b strings.Builder
	b.WriteString("version: 1\nconfig:\n")
	for i := range 32 {
		nic, has := s[fmt.Sprintf("net%d", i)]
		cfg, ok := s[fmt.Sprintf("ipconfig%d", i)]
		if !has || !ok {
			continue
		}
		n := parseNIC(nic)
		fmt.Fprintf(&b, "    - type: physical\n      name: eth%d\n      mac_address: '%s'\n      subnets:\n", i, strings.ToLower(n["macaddr"]))
		ip, _ := schema.ParseList("pve-qm-ipconfig", "ipconfig", cfg)
		writeSubnets(&b, ip)
	}
	writeDNS(&b, s)
	return b.String()
}

func writeSubnets(b *strings.Builder, ip map[string]string) {
	switch v4 := ip["ip"]; v4 {
	case "":
	case "dhcp":
		b.WriteString("      - type: dhcp4\n")
	default:
		if p, err := netip.ParsePrefix(v4); err == nil {
			mask := net.IP(net.CIDRMask(p.Bits(), 32)).String()
			fmt.Fprintf(b, "      - type: static\n        address: '%s'\n        netmask: '%s'\n", p.Addr(), mask)
			if gw := ip["gw"]; gw != "" {
				fmt.Fprintf(b, "        gateway: '%s'\n", gw)
			}
		}
	}

	switch v6 := ip["ip6"]; v6 {
	case "":
	case "dhcp":
		b.WriteString("      - type: dhcp6\n")
	case "auto":
		b.WriteString("      - type: ipv6_slaac\n")
	default:
		fmt.Fprintf(b, "      - type: static6\n        address: '%s'\n", v6)
		if gw := ip["gw6"]; gw != "" {
			fmt.Fprintf(b, "        gateway: '%s'\n", gw)
		}
	}
}

func writeDNS(b *strings.Builder, s section) {
	servers := strings.Fields(s["nameserver"])
	search := strings.Fields(s["searchdomain"])
	if len(servers) == 0 && len(search) == 0 {
		return
	}

	b.WriteString("    - type: nameserver\n")
	for _, list := range []struct {
		name   string
		values []string
	}{{"address", servers}, {"search", search}} {
		if len(list.values) == 0 {
			continue
		}
		fmt.Fprintf(b, "      %s:\n", list.name)
		for _, v := range list.values {
			fmt.Fprintf(b, "      - '%s'\n", v)
		}
	}
}

// makeISO writes the cloud-init volume again, as start and qm cloudinit update
// do. A VM without such a drive needs none.
func (r *VMs) makeISO(vmid string, c *conf) error {
	d, ok := c.cloudInitDrive()
	if !ok {
		return nil
	}
	ci, err := r.generateCloudInit(vmid, c.main, true)
	if err != nil {
		return err
	}

	r.Printf("generating cloud-init ISO\n")
	v, err := r.ExistingVolume(d.file)
	if err != nil && fail.Code(err) == 2 {
		// Proxmox allocates the volume again when it is gone.
		v, err = r.ParseVolume(d.file)
		if err == nil {
			_, err = r.AllocVolume(v.Store.ID, vmid, v.Format, v.Name, disk.CloudInitSize)
		}
	}
	if err != nil {
		return err
	}

	if err := disk.WriteCloudInit(r.Path(v.Path()), ci); err != nil {
		return fmt.Errorf("write cloud-init volume: %w", err)
	}
	c.cloudinit = section{}
	return nil
}

// noteCloudInit remembers what the last-made ISO holds when a setting of a
// running VM changes from old to now; "" is not set.
func (c *conf) noteCloudInit(key, old, now string) {
	if _, ok := c.cloudInitDrive(); !ok || old == now || !ciSetting(key) {
		return
	}

	added := strings.FieldsFunc(c.cloudinit["added"], schema.IsListSeparator)
	was, changed := c.cloudinit[key]
	switch {
	case changed && was == now:
		delete(c.cloudinit, key)
	case changed:
	case slices.Contains(added, key):
		if now == "" {
			added = schema.Without(added, key)
		}
	case old == "":
		added = append(added, key)
		slices.Sort(added)
	default:
		c.cloudinit[key] = old
	}

	if len(added) > 0 {
		c.cloudinit["added"] = strings.Join(added, ",")
	} else {
		delete(c.cloudinit, "added")
	}
}

// cloudInitDump implements qm cloudinit dump.
func (r *VMs) cloudInitDump(p schema.Params) error {
	c, err := r.loadConfig(p["vmid"])
	if err != nil {
		return err
	}
	ci, err := r.generateCloudInit(p["vmid"], c.main, false)
	if err != nil {
		return err
	}
	r.Printf("%s\n", map[string]string{"user": ci.UserData, "network": ci.NetworkConfig, "meta": ci.MetaData}[p["type"]])
	return nil
}

// cloudInitUpdate implements qm cloudinit update.
func (r *VMs) cloudInitUpdate(p schema.Params) error {
	vmid := p["vmid"]
	return r.WithLock(vmid, func() error {
		c, err := r.loadUnlocked(vmid)
		if err != nil {
			return err
		}
		if _, ok := c.cloudInitDrive(); !ok {
			return nil
		}
		return errors.Join(r.makeISO(vmid, c), r.storeConfig(vmid, c))
	})
}

// cloudInitPending implements qm cloudinit pending.
func (r *VMs) cloudInitPending(p schema.Params) error {
	c, err := r.loadConfig(p["vmid"])
	if err != nil {
		return err
	}

	added := strings.FieldsFunc(c.cloudinit["added"], schema.IsListSeparator)
	for _, key := range ciKeys {
		now, set := c.main[key]
		was, changed := c.cloudinit[key]
		if key == "cipassword" {
			now = "**********"
			was = "**********"
		}
		switch {
		case slices.Contains(added, key):
			r.Printf("new %s: %s\n", key, now)
		case changed && set:
			r.Printf("cur %s: %s\nnew %s: %s\n", key, was, key, now)
		case changed:
			r.Printf("del %s: %s\n", key, was)
		case set:
			r.Printf("cur %s: %s\n", key, now)
		}
	}
	return nil
}
