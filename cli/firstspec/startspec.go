// Package firstspec writes the first Spec of a fleet: an empty one, one from the predecessor's .env file, or one
// that fits what was found on the hosts.
package firstspec

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/spec"
)

// SchemaFile is the name of the JSON Schema beside a Spec. The Spec's first line points editors to it.
const SchemaFile = "homelab.schema.json"

// predecessorNames is the predecessor's default template for the names of VMs.
const predecessorNames = "k3s-vm-{node}"

// Only these keys and forms of a .env file go into the Spec. Nothing else is shown, not even in an error, because
// it may be a secret on the wrong line.
var (
	envBridge  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]{0,14}$`)
	envStorage = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]{0,60}[A-Za-z0-9]$`)
	envUser    = regexp.MustCompile(`^[a-z_][a-z0-9_-]{0,31}$`)
	envSize    = regexp.MustCompile(`^([1-9][0-9]{0,6})([MGT])$`)
	envPath    = regexp.MustCompile(`^(~/)?[A-Za-z0-9_./-]+\.pub$`)
	envURL     = regexp.MustCompile(`^(https|http|file)://[A-Za-z0-9_./:~+%-]+$`)
	EnvIndexed = regexp.MustCompile(`^(NODE|STORAGE|IMG_STORAGE|CPU_RATIO|MEMORY_RATIO|NETWORK_IFACES)_([1-9][0-9]{0,3})$`)
	EnvSingle  = []string{
		"VM_NAME_TEMPLATE", "ISO_NAME", "ISO_URL", "CLOUD_USER", "SSH_PUBKEY_PATH", "CLOUD_IP_CONFIG", "VM_DISK_SIZE", "K3S_EXISTING_NODE_IP",
	}
	// keyPath matches the values of sshKeys that the Spec reads as paths.
	keyPath      = regexp.MustCompile(`^(~|\.|\.\.)?/`)
	imageNameNot = regexp.MustCompile(`[^a-z0-9]+`)
)

// Unknown returns the number of unknown keys. Their names are not shown.
func (d *Dotenv) Unknown() int {
	n := 0
	for key := range d.Values {
		if !EnvIndexed.MatchString(key) && !slices.Contains(EnvSingle, key) {
			n++
		}
	}
	return n
}

// Dropped returns the known keys whose values Make did not use, or used only in part.
func (d *Dotenv) Dropped() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.Values)), func(key string) bool {
		return d.used[key] || d.Values[key] == "" || !EnvIndexed.MatchString(key) && !slices.Contains(EnvSingle, key)
	})
}

// use records whether the value of a key is in the Spec.
func (d *Dotenv) use(key string, used bool) {
	if d.used != nil { // nil without a file
		d.used[key] = used
	}
}

// Understood reports whether the file has a value for any known key.
func (d *Dotenv) Understood() bool {
	for key, value := range d.Values {
		if value != "" && (EnvIndexed.MatchString(key) || slices.Contains(EnvSingle, key)) {
			return true
		}
	}
	return false
}

// get returns the value of a key if it has that form. note names the key, or says what to fill in.
func (d *Dotenv) get(key string, form *regexp.Regexp, fill string) (value, note string) {
	value, there := d.Values[key]
	switch {
	case !there || value == "":
		return "", "fill in: " + fill
	case !form.MatchString(value):
		return "", key + " has an unexpected form; fill in: " + fill
	}
	d.use(key, true)
	return value, key
}

// EnvHost is a host from a key NODE_n.
type EnvHost struct {
	n       int
	Name    string
	bridges []string
}

func (h EnvHost) key(name string) string { return name + "_" + strconv.Itoa(h.n) }

// Place is where the first controller runs: the controller's name, which is often the host's, and the host's
// address.
type Place struct {
	Name    string
	Address netip.Addr
}

// subnet guesses the host's network, as an example for the user to correct.
func (p Place) subnet() netip.Prefix {
	if !p.Address.Is4() || p.Address.IsLoopback() {
		return netip.MustParsePrefix("192.0.2.0/24")
	}
	return netip.PrefixFrom(p.Address, 24).Masked()
}

// Make returns a first Spec from what was found and what the .env file says. Everything else is commented out, with
// a note on what to fill in. The Spec has no guests yet.
func Make(fleet string, first Place, d *Dotenv, f *Found) []byte {
	w := &specText{first: first}
	fmt.Fprintf(w, `# yaml-language-server: $schema=%s
# The Spec of %s: what your hosts should run. Fill in the lines that are commented out.
# To check it: hlctl validate -f FILE. To see what would change: hlctl plan -f FILE
# A complete example: docs/examples/homelab.yaml
apiVersion: %s
name: %s

`, SchemaFile, fleet, spec.APIVersion, yamlString(fleet))
	w.vmids(f)
	w.WriteByte('\n')
	hosts, odd := d.Hosts()
	subnet := w.networks(d, hosts, f)
	w.hosts(d, hosts, odd, subnet, f)
	image := w.images(d)
	user := w.defaults(d, image)
	w.guests(d, hosts, f)
	w.cluster(fleet, d, user, f)
	return []byte(w.String())
}

// Hosts returns the hosts in the order of their numbers. odd are the keys whose value is not a valid name, or
// repeats a name.
func (d *Dotenv) Hosts() (hosts []EnvHost, odd []string) {
	seen := map[string]bool{}
	for _, key := range slices.Sorted(maps.Keys(d.Values)) {
		m := EnvIndexed.FindStringSubmatch(key)
		if m == nil || m[1] != "NODE" {
			continue
		}
		name := d.Values[key]
		if !spec.IsName(name) || seen[name] {
			odd = append(odd, key)
			continue
		}
		seen[name] = true
		h := EnvHost{Name: name}
		h.n, _ = strconv.Atoi(m[2]) // at most four digits
		for b := range strings.SplitSeq(d.Values[h.key("NETWORK_IFACES")], ",") {
			if b = strings.TrimSpace(b); envBridge.MatchString(b) {
				h.bridges = append(h.bridges, b)
			}
		}
		d.use(key, true)
		d.use(h.key("NETWORK_IFACES"), len(h.bridges) == len(strings.Fields(strings.ReplaceAll(d.Values[h.key("NETWORK_IFACES")], ",", " "))))
		hosts = append(hosts, h)
	}
	slices.SortFunc(hosts, func(a, b EnvHost) int { return cmp.Compare(a.n, b.n) })
	return hosts, odd
}

func (w *specText) hosts(d *Dotenv, hosts []EnvHost, odd []string, subnet bool, f *Found) {
	for _, key := range odd {
		w.put(0, false, key+" is not a valid host name, or the name of another host", "")
	}
	w.commented = len(hosts)+len(f.List()) == 0
	w.put(0, true, "hosts:", "")
	for _, h := range f.List() {
		w.foundHost(f, h, d, envOf(hosts, h.Name))
	}
	w.otherNodes(f)
	if w.commented {
		w.put(1, false, yamlString(w.first.Name)+":", "fill in: its hostname")
		w.put(2, false, "address: "+w.first.Address.String(), "the host of the first controller")
		w.put(2, false, "bridges: {lan: vmbr0}", "fill in: its bridge for each network")
		w.put(2, false, "storage: {disks: local-lvm, images: local, snippets: local}", "fill in: its storages, see pvesm status")
	}
	for _, h := range hosts {
		if f.host(h.Name) != nil {
			continue
		}
		w.put(1, true, yamlString(h.Name)+":", h.key("NODE"))
		if h.Name == w.first.Name {
			w.put(2, true, "address: "+w.first.Address.String(), "the host of the first controller")
		} else {
			w.put(2, false, "address: 192.0.2.11", "fill in: its IP address, where it has several")
		}
		note := h.key("NETWORK_IFACES")
		if len(h.bridges) == 0 {
			note = "fill in: its bridge for each network"
			h.bridges = []string{"vmbr0"}
		} else if !subnet {
			note += "; first fill in networks"
		}
		known := subnet && note == h.key("NETWORK_IFACES")
		w.put(2, known, "bridges:", "")
		for i, b := range h.bridges {
			w.put(3, known && i == 0, network(i)+": "+yamlString(b), note)
		}
		w.storages(d, h)
	}
	w.commented = false
	w.WriteByte('\n')
}

// images writes the image, and returns its name if guests can be created from it, else "".
func (w *specText) images(d *Dotenv) string {
	address, note := d.get("ISO_URL", envURL, "where to download it")
	parsed, err := url.Parse(address)
	// A URL with a user usually contains a password.
	if address != "" && (err != nil || parsed.User != nil || parsed.Scheme != "file" && parsed.Hostname() == "" || parsed.Scheme == "file" && parsed.Host != "") {
		address, note = "", "ISO_URL has an unexpected form; fill in: where to download it"
	}
	file, from := d.Values["ISO_NAME"], ", named after ISO_NAME"
	if file == "" && address != "" {
		file, from = path.Base(parsed.Path), ""
	}
	iso := strings.HasSuffix(strings.ToLower(file), ".iso")
	name := strings.Trim(imageNameNot.ReplaceAllString(strings.ToLower(strings.TrimSuffix(file, path.Ext(file))), "-"), "-")
	if !spec.IsName(name) || address == "" {
		name, from = "noble", ""
	}
	d.use("ISO_URL", address != "")
	d.use("ISO_NAME", from != "")
	w.commented = address == ""
	w.put(0, true, "images:", "")
	w.put(1, true, yamlString(name)+":", "")
	if iso && address != "" {
		w.put(2, true, "type: iso", "for a guest's cdrom; system disks need a cloud image")
	}
	w.put(2, true, "url: "+yamlString(cmp.Or(address, "https://cloud-images.ubuntu.com/noble/current/noble-server-cloudimg-amd64.img")), note+from)
	sums := "https://cloud-images.ubuntu.com/noble/current/SHA256SUMS"
	if address != "" && parsed.Scheme != "file" {
		sums = strings.TrimSuffix(address, path.Base(address)) + "SHA256SUMS"
	}
	w.put(2, false, "checksums: "+sums, "fill in: its list of checksums, or sha256:")
	off := w.commented
	w.commented = false
	w.WriteByte('\n')
	if off || iso {
		return ""
	}
	return name
}

// defaults writes the defaults, and returns the guests' login user.
func (w *specText) defaults(d *Dotenv, image string) string {
	w.put(0, true, "defaults:", "for every guest")
	note := ""
	if image == "" {
		note = "fill in: a name under images"
	}
	w.put(1, image != "", "image: "+yamlString(cmp.Or(image, "noble")), note)
	user, note := d.get("CLOUD_USER", envUser, "the login user, with sudo; this is the default")
	if user == "root" {
		user, note = "", "CLOUD_USER is root, who cannot log in on cloud images"
	}
	d.use("CLOUD_USER", user != "")
	w.put(1, user != "", "user: "+yamlString(cmp.Or(user, "ubuntu")), note)
	key, note := d.get("SSH_PUBKEY_PATH", envPath, "your public SSH key, a file on this machine")
	if key != "" && !keyPath.MatchString(key) {
		key = "./" + key
	}
	w.put(1, key != "", "sshKeys: ["+yamlString(cmp.Or(key, "~/.ssh/id_ed25519.pub"))+"]", note)
	w.put(1, true, "networks: [lan]", "")
	size, note := d.get("VM_DISK_SIZE", envSize, "the system disk")
	if size != "" {
		size += "iB"
		if bytes, err := spec.ParseSize(size); err != nil || bytes < spec.MinDisk {
			size, note = "", "VM_DISK_SIZE is not the size of a system disk; fill in: the system disk"
		}
	}
	d.use("VM_DISK_SIZE", size != "")
	w.put(1, size != "", "disk: "+cmp.Or(size, "50GiB"), note)
	w.put(1, true, "onUnhealthy: recreate", "replaces a member's VM; repair tries a start and a reset first")
	w.WriteByte('\n')
	return cmp.Or(user, "ubuntu")
}

func (w *specText) guests(d *Dotenv, hosts []EnvHost, f *Found) {
	w.commented = true
	w.put(0, true, "guests:", "")
	there := map[string]bool{}
	for _, h := range f.List() {
		for _, g := range h.Guests {
			there[g.Title] = true
		}
	}
	names, from := d.Values["VM_NAME_TEMPLATE"], "VM_NAME_TEMPLATE"
	if names == "" {
		names, from = predecessorNames, "the predecessor's default"
	}
	if len(hosts) == 0 {
		hosts, names = []EnvHost{{Name: w.first.Name}}, predecessorNames
		from = "fill in: guests; three with role server make a cluster"
		if f != nil {
			hosts[0].Name = f.Hosts[0].Name
		}
	}
	seen := map[string]bool{}
	for _, h := range hosts {
		name, note := strings.ReplaceAll(names, "{node}", h.Name), from
		if !spec.IsName(name) || seen[name] {
			name, note = strings.ReplaceAll(predecessorNames, "{node}", h.Name), "VM_NAME_TEMPLATE has an unexpected form; fill in: a name"
		}
		d.use("VM_NAME_TEMPLATE", note == "VM_NAME_TEMPLATE")
		if there[name] {
			continue // foundGuests lists the VM for adoption
		}
		seen[name] = true
		w.put(1, true, yamlString(name)+":", note)
		w.put(2, true, "host: "+yamlString(h.Name), "")
		w.shares(d, h, f.host(h.Name))
		w.put(2, true, "k3s: {role: server}", "")
	}
	w.foundGuests(f, seen)
	w.commented = false
	w.WriteByte('\n')
}

// shares writes a guest's CPUs and memory, as absolute numbers if the host was inspected.
func (w *specText) shares(d *Dotenv, e EnvHost, h *Host) {
	share, note := ratio(d, e.key("CPU_RATIO"), "of the host's CPUs")
	cpus := 2
	if n := share.of(h.cpus()); n > 0 {
		cpus, note = int(n), fmt.Sprintf("%s: %s of %d", e.key("CPU_RATIO"), share, h.cpus())
	}
	d.use(e.key("CPU_RATIO"), share.of(h.cpus()) > 0)
	w.put(2, true, fmt.Sprintf("cpus: %d", cpus), note)
	share, note = ratio(d, e.key("MEMORY_RATIO"), "of what the host has left")
	memory := cmp.Or(share.String(), "4GiB")
	if n := share.of(h.memory()/memoryStep) * memoryStep; n > 0 {
		memory, note = spec.FormatSize(n), fmt.Sprintf("%s: %s of %s", e.key("MEMORY_RATIO"), share, human.Size(h.memory()))
	}
	d.use(e.key("MEMORY_RATIO"), share > 0)
	w.put(2, true, "memory: "+memory, note)
}

// memoryStep is the multiple to which a guest's memory is rounded down.
const memoryStep = 256 * spec.MiB

// percent is a share. 0 means unknown.
type percent int

func (p percent) String() string {
	if p == 0 {
		return ""
	}
	return strconv.Itoa(int(p)) + "%"
}

// of returns that share of n, rounded down, but at least 1.
func (p percent) of(n int64) int64 {
	if p == 0 || n <= 0 {
		return 0
	}
	return max(1, n*int64(p)/100)
}

// ratio reads a fraction from the .env file as a percentage. It returns 0 if the value is missing or invalid.
func ratio(d *Dotenv, key, of string) (share percent, note string) {
	text := d.Values[key]
	r, err := strconv.ParseFloat(text, 64)
	if p := math.Round(r * 100); err == nil && p >= 1 && p <= 100 {
		share = percent(p)
	}
	switch {
	case text == "" || !EnvIndexed.MatchString(key): // the key of an example host, which has no NODE_n
		return 0, "fill in"
	case share == 0:
		return 0, key + " must be a fraction such as 0.5; fill in"
	case strings.HasPrefix(key, "CPU"):
		return share, fmt.Sprintf("fill in: %s is %s %s", key, share, of)
	}
	return share, fmt.Sprintf("%s, %s", key, of)
}

func (w *specText) cluster(fleet string, d *Dotenv, user string, f *Found) {
	w.commented = true
	w.put(0, true, "k3s:", "")
	w.put(1, true, "version: v1.35.0+k3s1", "fill in: the version of k3s")
	w.put(1, true, "region: "+yamlString(fleet), "labels each Node with this region, and its host as zone")
	text := d.Values["K3S_EXISTING_NODE_IP"]
	if answers := f.answered(); len(answers) > 0 {
		for _, a := range answers {
			w.putNested(1, false, f.Answering(a), "")
		}
		if text == "" {
			w.put(1, true, "existing:", "to join that cluster instead of creating a new one")
			w.put(2, true, "server: "+existingServer(user, answers[0].Address), "fill in: a user with sudo there")
			w.put(2, true, `hostKey: "ssh-ed25519 AAAA…"`, "fill in: its /etc/ssh/ssh_host_ed25519_key.pub")
		}
	}
	if text == "" {
		return
	}
	server, err := netip.ParseAddr(text)
	if err != nil || server.Zone() != "" {
		w.put(1, true, "existing: {}", "K3S_EXISTING_NODE_IP must be an IP address; fill in: a server of the cluster")
		return
	}
	d.use("K3S_EXISTING_NODE_IP", true)
	w.put(1, true, "existing:", "your existing cluster")
	w.put(2, true, "server: "+existingServer(user, server), "K3S_EXISTING_NODE_IP")
	w.put(2, true, `hostKey: "ssh-ed25519 AAAA…"`, "fill in: its /etc/ssh/ssh_host_ed25519_key.pub")
}
