// Package firstspec writes the first Spec of a fleet: the default Spec, a Spec from the .env file of the earlier Python tool, or a Spec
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

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// SchemaFile is the name of the JSON Schema beside a Spec. The Spec's first line points editors to it.
const SchemaFile = "homelab.schema.json"

// ManifestFolder is the folder beside the Spec of a new cluster whose manifests apply deploys.
const ManifestFolder = "manifests"

// pythonToolNameTemplate is the default template for the names of VMs in the earlier Python tool.
const pythonToolNameTemplate = "k3s-vm-{node}"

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

func isKnown(key string) bool { return EnvIndexed.MatchString(key) || slices.Contains(EnvSingle, key) }

// CountUnknownKeys returns the number of unknown keys. Their names are not shown.
func (d *Dotenv) CountUnknownKeys() int {
	n := 0
	for key := range d.Values {
		if !isKnown(key) {
			n++
		}
	}
	return n
}

// UnusedKeys returns the known keys whose values Make did not use, or used only in part.
func (d *Dotenv) UnusedKeys() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.Values)), func(key string) bool {
		return d.used[key] || d.Values[key] == "" || !isKnown(key)
	})
}

// recordUse records whether the value of a key is in the Spec.
func (d *Dotenv) recordUse(key string, used bool) {
	if d.isFromFile() {
		d.used[key] = used
	}
}

// isFromFile reports whether init was given a .env file.
func (d *Dotenv) isFromFile() bool { return d.used != nil }

// HasKnownKey reports whether the file has a value for any known key.
func (d *Dotenv) HasKnownKey() bool {
	for key, value := range d.Values {
		if value != "" && isKnown(key) {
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
	d.recordUse(key, true)
	return value, key
}

// EnvHost is a host from a key NODE_n.
type EnvHost struct {
	n       int
	Name    string
	bridges []string
}

func (h EnvHost) key(name string) string { return name + "_" + strconv.Itoa(h.n) }

// Make returns a first, short Spec. It sets what the .env file says, and what the hosts that were found do not make
// clear. A line whose value only a person knows is commented out, with a note on what to fill in. For a running
// cluster, Complete adds the networks and the guests.
func Make(fleet string, d *Dotenv, f *Found) []byte {
	w := &specText{}
	fmt.Fprintf(w, `# yaml-language-server: $schema=%s
# The Spec of %s: what your hosts should run. Anything omitted here (hosts,
# storages, image, k3s version) is assigned automatically and shown by hlctl plan.
# All keys: docs/reference/spec.md
apiVersion: %s
name: %s

`, SchemaFile, fleet, spec.APIVersion, yamlString(fleet))

	w.putProtectedVMIDs(f)
	hosts, odd := d.Hosts()
	if f.isObserved() {
		hosts = f.inFleet(d, hosts)
	}
	networks := 1
	if !f.hasNodes() {
		networks = w.putNetworks(d, hosts, f)
	}
	w.putHosts(d, hosts, odd, f)
	user := w.putDefaults(d, w.putImages(d), networks)
	w.putHeal(d)
	w.putBackups(f)
	if !f.hasNodes() {
		w.putK3s(fleet, d, hosts, f)
		w.putGuests(d, hosts, f)
		w.putExistingCluster(d, user, f)
	}
	return []byte(strings.TrimRight(w.String(), "\n") + "\n")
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
			b = strings.TrimSpace(b)
			if envBridge.MatchString(b) {
				h.bridges = append(h.bridges, b)
			}
		}

		d.recordUse(key, true)
		listed := strings.Fields(strings.ReplaceAll(d.Values[h.key("NETWORK_IFACES")], ",", " "))
		d.recordUse(h.key("NETWORK_IFACES"), len(h.bridges) == len(listed))
		hosts = append(hosts, h)
	}

	slices.SortFunc(hosts, func(a, b EnvHost) int { return cmp.Compare(a.n, b.n) })
	return hosts, odd
}

// putHosts writes the hosts. If none needs a key, the section is commented out, so that the Spec has all hosts of the fleet.
func (w *specText) putHosts(d *Dotenv, hosts []EnvHost, odd []string, f *Found) {
	for _, key := range odd {
		w.put(0, false, key+" is not a valid host name, or is a duplicate", "")
	}
	if len(hosts)+len(f.List()) == 0 {
		return
	}

	needsKeys := slices.ContainsFunc(f.List(), func(h *Host) bool {
		return len(f.unclearBridges(h))+len(f.unclearStorages(h, d, envOf(hosts, h.Name))) > 0
	})
	if f.isObserved() && !needsKeys {
		return
	}

	w.commented = len(hosts) == 0 && !needsKeys
	w.put(0, true, "hosts:", "without this section, the Spec uses all hosts of the fleet")
	for _, h := range f.List() {
		w.putFoundHost(f, h, d, envOf(hosts, h.Name))
	}
	w.putOtherNodes(f)

	for _, h := range hosts {
		if f.host(h.Name) != nil {
			continue
		}
		w.put(1, true, yamlString(h.Name)+":", h.key("NODE"))
		var bridges []hostKey
		for i, b := range h.bridges {
			bridges = append(bridges, hostKey{name: networkNameForNIC(i), value: b, note: h.key("NETWORK_IFACES"), later: i > 0})
		}
		w.putHostKeys("bridges", bridges)
		w.putHostKeys("storage", envStorages(d, h))
	}
	w.endSection()
}

// hostKey is an entry of a host's bridges or storage. With later, it stays a comment until its network is filled in.
type hostKey struct {
	name, value, note string
	later             bool
}

func (w *specText) putHostKeys(section string, keys []hostKey) {
	if len(keys) > 0 {
		w.put(2, true, section+":", "")
	}
	for _, k := range keys {
		if k.later {
			k.note += "; first fill in networks." + k.name
		}
		w.put(3, !k.later, k.name+": "+yamlString(k.value), k.note)
	}
}

// putImages writes the image of the .env file, and returns its name if guests can be created from it, else "".
func (w *specText) putImages(d *Dotenv) string {
	address, note := d.get("ISO_URL", envURL, "")
	parsed, err := url.Parse(address)
	if address == "" || err != nil || !isImageURL(parsed) {
		d.recordUse("ISO_URL", false)
		return ""
	}

	file := d.Values["ISO_NAME"]
	from := ", named after ISO_NAME"
	if file == "" {
		file = path.Base(parsed.Path)
		from = ""
	}
	iso := strings.HasSuffix(strings.ToLower(file), ".iso")
	stem := strings.ToLower(strings.TrimSuffix(file, path.Ext(file)))
	name := strings.Trim(imageNameNot.ReplaceAllString(stem, "-"), "-")
	if !spec.IsName(name) {
		name = "own"
		from = ""
	}
	d.recordUse("ISO_NAME", from != "")

	w.put(0, true, "images:", "")
	w.put(1, true, yamlString(name)+":", "")
	if iso {
		w.put(2, true, "type: iso", "for a guest's cdrom; system disks need a cloud image")
	}
	w.put(2, true, "url: "+yamlString(address), note+from)
	w.put(2, false, "checksums: "+strings.TrimSuffix(address, path.Base(address))+"SHA256SUMS", "fill in: the image's checksum file, or use sha256:")
	w.endSection()

	if iso {
		return ""
	}
	return name
}

// isImageURL reports whether a URL may go into the Spec. One with a user usually contains a password.
func isImageURL(u *url.URL) bool {
	if u.Scheme == "file" {
		return u.User == nil && u.Host == ""
	}
	return u.User == nil && u.Hostname() != ""
}

// putDefaults writes the defaults of the .env file, and returns the guests' login user. networks is the
// number of networks that are set in the Spec.
func (w *specText) putDefaults(d *Dotenv, image string, networks int) string {
	type line struct {
		known      bool
		text, note string
	}
	var lines []line
	put := func(key, value, text, note string) {
		if d.Values[key] != "" {
			lines = append(lines, line{value != "", text, note})
		}
	}

	note := "ISO_URL"
	if image == "" {
		note = "ISO_URL is not a cloud image; this is the default"
	}
	put("ISO_URL", image, "image: "+yamlString(cmp.Or(image, spec.DefaultImage)), note)

	user, note := d.get("CLOUD_USER", envUser, "the login user, with sudo; this is the default")
	if user == "root" {
		user = ""
		note = "CLOUD_USER is root, who cannot log in on cloud images"
	}
	d.recordUse("CLOUD_USER", user != "")
	put("CLOUD_USER", user, "user: "+yamlString(cmp.Or(user, "ubuntu")), note)

	key, note := d.get("SSH_PUBKEY_PATH", envPath, "your public SSH key, a file on this machine")
	if key != "" && !keyPath.MatchString(key) {
		key = "./" + key
	}
	put("SSH_PUBKEY_PATH", key, "sshKeys: ["+yamlString(cmp.Or(key, "~/.ssh/id_ed25519.pub"))+"]", note)
	if networks > 1 {
		lines = append(lines, line{true, "networks: [lan]", ""})
	}

	size, note := d.get("VM_DISK_SIZE", envSize, "the size of the system disk")
	if size != "" {
		size += "iB"
		if bytes, err := spec.ParseSize(size); err != nil || bytes < spec.MinDisk {
			size = ""
			note = "VM_DISK_SIZE is not valid; fill in: the size of the system disk"
		} else {
			d.disk = bytes
		}
	}
	d.recordUse("VM_DISK_SIZE", size != "")
	put("VM_DISK_SIZE", size, "disk: "+cmp.Or(size, spec.FormatSize(spec.DefaultDisk)), note)

	if d.isFromFile() { // users of the earlier Python tool expect a recreation
		lines = append(lines, line{true, "onUnhealthy: " + string(spec.PolicyRecreate), "recreate a broken node without first starting or resetting it"})
	}

	if len(lines) > 0 {
		w.commented = !slices.ContainsFunc(lines, func(l line) bool { return l.known })
		w.put(0, true, "defaults:", "for every guest")
		for _, l := range lines {
			w.put(1, l.known, l.text, l.note)
		}
		w.endSection()
	}
	return cmp.Or(user, "ubuntu")
}

// putHeal writes a comment that shows automatic repair, which is only gentle with the default policy.
func (w *specText) putHeal(d *Dotenv) {
	if d.isFromFile() {
		return
	}
	w.put(0, false, "heal: "+string(spec.HealAuto), "uncomment to repair guests without an apply")
	w.endSection()
}

// startsCluster reports whether the Spec describes a new cluster. Without the host agents, a .env file or an answer on the port of
// the Kubernetes API may mean that a cluster runs.
func startsCluster(d *Dotenv, hosts []EnvHost, f *Found) bool {
	return f.isObserved() || (len(hosts) == 0 && d.Values["K3S_EXISTING_NODE_IP"] == "" && len(f.kubeAPIAnswers()) == 0)
}

// putK3s writes the section k3s for a new cluster. The Nodes of an existing cluster may have a region already.
func (w *specText) putK3s(fleet string, d *Dotenv, hosts []EnvHost, f *Found) {
	if !startsCluster(d, hosts, f) {
		return
	}
	w.put(0, true, "k3s:", "")
	w.put(1, true, "region: "+yamlString(fleet), "each host is a zone, so pods can spread by host")
	w.put(1, f.isObserved(), "manifests: ["+ManifestFolder+"]", "files or folders that apply deploys")
	w.endSection()
}

// putGuests writes a new cluster. If there may be a cluster already, the section is only a proposal.
func (w *specText) putGuests(d *Dotenv, hosts []EnvHost, f *Found) {
	w.commented = !startsCluster(d, hosts, f)
	if w.commented {
		w.WriteString("# If k3s runs already, add its nodes with: hlctl import --all --write\n")
	}

	w.put(0, true, "guests:", "")
	w.putEnvGuests(d, hosts, f)
	if len(hosts) == 0 {
		w.putNewCluster(d, f.List())
	}
	if f.mayHaveHiddenGuests() {
		w.putNested(1, "the API token cannot see all VMs, so more VMs and addresses may be in use")
	}
	w.endSection()
}

// putEnvGuests writes a guest for each host of the .env file, unless a VM has its name.
func (w *specText) putEnvGuests(d *Dotenv, hosts []EnvHost, f *Found) {
	there := map[string]bool{}
	for _, h := range f.List() {
		for _, vm := range h.GetVms() {
			there[vm.GetName()] = true
		}
	}

	names := d.Values["VM_NAME_TEMPLATE"]
	from := "VM_NAME_TEMPLATE"
	if names == "" {
		names = pythonToolNameTemplate
		from = "the default of VM_NAME_TEMPLATE"
	}

	seen := map[string]bool{}
	for _, h := range hosts {
		name := strings.ReplaceAll(names, "{node}", h.Name)
		note := from
		if !spec.IsName(name) || seen[name] {
			name = strings.ReplaceAll(pythonToolNameTemplate, "{node}", h.Name)
			note = "VM_NAME_TEMPLATE has an unexpected form; fill in: a name"
		}
		d.recordUse("VM_NAME_TEMPLATE", note == "VM_NAME_TEMPLATE")
		if there[name] {
			continue
		}

		seen[name] = true
		w.put(1, true, yamlString(name)+":", note)
		w.put(2, true, "host: "+yamlString(h.Name), "")
		w.putCPUsAndMemory(d, h, f.host(h.Name).observation())
		if found := f.host(h.Name); found != nil { // on a host that was not read, the VM may exist
			w.putDisks(cmp.Or(d.disk, spec.DefaultDisk), found)
		}
		w.put(2, true, "k3s: {role: server}", "")
	}
}

// putCPUsAndMemory writes a guest's CPUs and memory, as absolute numbers if the host was inspected.
func (w *specText) putCPUsAndMemory(d *Dotenv, e EnvHost, h *homelabv1.Observation) {
	share, note := envPercent(d, e.key("CPU_RATIO"), "of the host's CPUs")
	cpus := 2
	if n := share.of(int64(h.GetCpus())); n > 0 {
		cpus = int(n)
		note = fmt.Sprintf("%s: %s of %d", e.key("CPU_RATIO"), share, h.GetCpus())
	}
	d.recordUse(e.key("CPU_RATIO"), share.of(int64(h.GetCpus())) > 0)
	w.put(2, true, fmt.Sprintf("cpus: %d", cpus), note)

	share, note = envPercent(d, e.key("MEMORY_RATIO"), "of the host's remaining memory")
	memory := cmp.Or(share.String(), "4GiB")
	if n := share.of(h.GetMemoryBytes()/memoryStep) * memoryStep; n > 0 {
		memory = spec.FormatSize(n)
		note = fmt.Sprintf("%s: %s of %s", e.key("MEMORY_RATIO"), share, human.Size(h.GetMemoryBytes()))
	}
	d.recordUse(e.key("MEMORY_RATIO"), share > 0)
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

// envPercent reads a fraction from the .env file as a percentage. It returns 0 if the value is missing or invalid.
func envPercent(d *Dotenv, key, of string) (share percent, note string) {
	text := d.Values[key]
	r, err := strconv.ParseFloat(text, 64)
	p := math.Round(r * 100)
	if err == nil && p >= 1 && p <= 100 {
		share = percent(p)
	}

	switch {
	case text == "":
		return 0, "fill in"
	case share == 0:
		return 0, key + " must be a fraction such as 0.5; fill in"
	case strings.HasPrefix(key, "CPU"):
		return share, fmt.Sprintf("fill in: %s is %s %s", key, share, of)
	}
	return share, fmt.Sprintf("%s, %s", key, of)
}

// putExistingCluster writes k3s.existing as a comment, if there seems to be a cluster.
func (w *specText) putExistingCluster(d *Dotenv, user string, f *Found) {
	text := d.Values["K3S_EXISTING_NODE_IP"]
	answers := f.kubeAPIAnswers()
	if f.isObserved() || (text == "" && len(answers) == 0) {
		return
	}

	w.commented = true
	w.put(0, true, "k3s:", "")
	for _, a := range answers {
		w.putNested(1, f.DescribeAnswer(a))
	}

	server, err := netip.ParseAddr(text)
	from := "K3S_EXISTING_NODE_IP"
	switch {
	case text == "":
		server = answers[0].Address
		from = "fill in: a user with sudo on that server"
	case err != nil || server.Zone() != "":
		w.put(1, true, "existing: {}", "K3S_EXISTING_NODE_IP must be an IP address; fill in: a server of the cluster")
		return
	default:
		d.recordUse(from, true)
	}

	w.put(1, true, "existing:", "to join that cluster instead of creating a new one")
	w.put(2, true, "server: "+existingServer(user, server), from)
	w.put(2, true, `hostKey: "ssh-ed25519 AAAA…"`, "fill in: the server's /etc/ssh/ssh_host_ed25519_key.pub")
}
