package lab

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"text/template"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/guest/k3s"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
)

// Sizes of the lab's resources. The image is sparse except for its first bytes, and so are the disks made from it.
const (
	imageBytes   = 8 << 20
	hostMemory   = 16 << 30
	hostCPUs     = 8
	localBytes   = 100 << 30
	poolBytes    = 200 << 30
	foreignBytes = 10 << 30
)

// firstUptime is how long a host of a new lab claims to have been up.
const firstUptime = 24 * time.Hour

// writeLabFiles writes the files that Up needs. Existing files are kept.
func (l *Lab) writeLabFiles(now time.Time) error {
	if err := l.writeSharedFiles(now); err != nil {
		return err
	}

	// Controllers come first, because an added host copies their current roots and keys.
	for i, name := range l.controllerNames() {
		if err := l.setUpController(i+1, name); err != nil {
			return fmt.Errorf("lay out %s: %w", name, err)
		}
	}
	for i, name := range l.HostNames() {
		if err := l.setUpHost(i+1, name, now); err != nil {
			return fmt.Errorf("lay out %s: %w", name, err)
		}
	}
	return nil
}

// writeSharedFiles writes the files that belong to no single host or controller.
func (l *Lab) writeSharedFiles(now time.Time) error {
	for _, dir := range []string{"files", "log", "pmxcfs", "hosts", "controllers"} {
		if err := os.MkdirAll(l.path(dir), 0o755); err != nil {
			return err
		}
	}

	if err := l.makeTrust(now); err != nil {
		return err
	}
	if l.Controllers > 1 {
		if err := l.makeEtcdTrust(now); err != nil {
			return err
		}
	}

	if _, err := os.Stat(l.imageFile()); err != nil {
		if err := disk.MakeGuestImage(l.imageFile(), int64(cmp.Or(l.imageBytes, imageBytes))); err != nil {
			return err
		}
	}
	if err := writeFile(l.path("files", "install.sh"), k3s.InstallScript, 0o755); err != nil {
		return err
	}
	if _, err := os.Stat(l.path("files", "k3s")); err != nil { // people replace it to try an upgrade
		if err := writeFile(l.path("files", "k3s"), k3s.StandInBinary(l.K3sVersion), 0o755); err != nil {
			return err
		}
	}

	return errors.Join(l.internet().Create(now), l.writeHostsSSH(), l.writeClient())
}

// havePerl reports whether hosts can have programs in Perl, as real ones have. Without it the
// agents start each program by itself.
func havePerl() bool {
	_, err := os.Stat("/usr/bin/perl")
	return err == nil
}

func (l *Lab) setUpHost(i int, name string, now time.Time) error {
	if _, err := os.Stat(l.hostDir(name) + "/host.json"); errors.Is(err, os.ErrNotExist) {
		cfg := node.Config{
			Name: name, NodeName: name, LabDir: l.Dir, Address: l.hostAddress(i),
			QMCost: l.QMCost, Binary: l.bin + "/hl-lab", Perl: havePerl(),
			MemoryBytes: hostMemory, CPUs: hostCPUs, Boot: now.Add(-firstUptime),
			Bridges:  []node.BridgeConfig{{Name: "vmbr0", Ports: []string{"eno1"}, CIDR: l.hostAddress(i) + "/24", Gateway: l.address(254)}},
			Storages: l.layoutOf(i).storages(),
		}
		if l.LivedIn {
			l.configureLivedIn(i, &cfg)
		}
		if l.HandBuilt && i == 1 {
			putWANOnFirstBridge(&cfg)
		}
		if l.Cluster {
			cfg.Cluster = "lab"
		}

		err := pve.NewHost(cfg)
		if err == nil {
			err = writeFile(filepath.Join(l.hostRoot(name), "etc/resolv.conf"), []byte("nameserver "+l.address(254)+"\n"), 0o644)
		}
		if err == nil && l.LivedIn {
			err = l.writeLivedIn(i, cfg)
		}
		if err == nil && (i == 1 || !l.Cluster) {
			err = l.addTokens(name)
		}
		if err != nil {
			return err
		}
	}

	h, err := pve.Open(l.hostDir(name))
	if err != nil {
		return err
	}
	if err := h.Update(func(c *node.Config) {
		c.QMCost = l.QMCost
		c.Binary = l.bin + "/hl-lab"
	}); err != nil {
		return err
	}

	controllerDir := filepath.Dir(l.controllerConfig(l.controllerNames()[0]))
	agentDir := filepath.Dir(l.agentConfig(name))
	if err := l.copyTrust(controllerDir, agentDir); err != nil {
		return err
	}
	return l.writeConfig(agentConfigText, l.agentConfig(name), daemonConfig{
		Lab: l, Name: name, Address: l.hostAddress(i), Port: agentPort, State: l.hostDir(name) + "/agent/state",
		Root: h.Path(), Clock: l.clockFile(name),
	})
}

func (l *Lab) setUpController(i int, name string) error {
	if err := l.copyTrust(l.path("pki"), filepath.Dir(l.controllerConfig(name))); err != nil {
		return err
	}
	return l.writeConfig(controllerConfigText, l.controllerConfig(name), daemonConfig{
		Lab: l, Name: name, Address: l.controllerAddress(i), Port: controllerPort,
		State: l.path("controllers", name, "state"), SharedStore: l.Controllers > 1,
	})
}

// setUpOwnHost makes this machine a host of the lab, at each of its boots. Its disks are
// files: there is no pool or volume group behind the device nodes of the others.
func (l *Lab) setUpOwnHost(name string, now time.Time) error {
	i, err := l.hostIndex(name)
	if err != nil {
		return err
	}
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return err
	}

	cfg := node.Config{
		Name: name, LabDir: l.Dir, Address: l.hostAddress(i), QMCost: l.QMCost, Binary: l.bin + "/hl-lab", Own: true, Boot: now,
		MemoryBytes: int64(machine.Totalram) * int64(machine.Unit), CPUs: runtime.NumCPU(),
		Bridges:  []node.BridgeConfig{{Name: "vmbr0", Ports: []string{"eno1"}}},
		Storages: LayoutDir.storages(),
	}
	if l.Cluster {
		cfg.Cluster = "lab"
	}
	return pve.NewHost(cfg)
}

func (l *Lab) agentConfig(host string) string { return l.hostDir(host) + "/agent/agent.yaml" }

func (l *Lab) controllerConfig(name string) string {
	return l.path("controllers", name, "controller.yaml")
}

// daemonConfig is what the configuration of an agent or a controller is made from.
type daemonConfig struct {
	Lab                        *Lab
	Name, Address, State, Root string
	Clock                      string
	Port                       int
	SharedStore                bool
}

// Seeds returns the addresses of the controllers. From one of them a daemon learns all others.
func (d daemonConfig) Seeds() []string {
	var seeds []string
	for i := range d.Lab.controllerNames() {
		seeds = append(seeds, net.JoinHostPort(d.Lab.controllerAddress(i+1), fmt.Sprint(gossipPort)))
	}
	return seeds
}

// GossipPort is the same everywhere: each daemon has an address of its own.
func (daemonConfig) GossipPort() int { return gossipPort }

const commonConfigText = `name: {{.Name}}
advertise: {{.Address}}
port: {{.Port}}
gossipPort: {{.GossipPort}}
seeds: [{{range $i, $s := .Seeds}}{{if $i}}, {{end}}"{{$s}}"{{end}}]
ca: ca.pem
cert: {{.Lab.Dir}}/pki/{{.Name}}.pem
key: {{.Lab.Dir}}/pki/{{.Name}}.key
gossipKeys: gossip.keys
state: {{.State}}
`

var (
	agentConfigText = template.Must(template.New("agent").Parse(commonConfigText + `root: {{.Root}}
sshPort: {{.Lab.SSHPort}}
fileRoots: [{{.Lab.Dir}}/files]
driver: proxmox
clock: {{.Clock}}
`))
	controllerConfigText = template.Must(template.New("controller").Parse(commonConfigText + `fleetKey: {{.Lab.Dir}}/pki/fleet.key
issuingCA: {{.Lab.Dir}}/pki/{{.Name}}/issuing-ca.pem
issuingKey: {{.Lab.Dir}}/pki/{{.Name}}/issuing-ca.key
{{- if .SharedStore}}
etcd:
  endpoints: ["https://{{.Lab.EtcdEndpoint}}"]
  ca: {{.Lab.Dir}}/pki/etcd-ca.pem
  cert: {{.Lab.Dir}}/pki/etcd-client.pem
  key: {{.Lab.Dir}}/pki/etcd-client.key
{{- end}}
`))
	clientConfigText = template.Must(template.New("client").Parse(`current: lab
contexts:
  lab:
    controllers: [{{range $i, $c := .Controllers}}{{if $i}}, {{end}}"{{$c}}"{{end}}]
    ca: {{.Dir}}/pki/trusted.pem
    cert: {{.Dir}}/pki/admin.pem
    key: {{.Dir}}/pki/admin.key
`))
)

func (l *Lab) writeConfig(t *template.Template, file string, d daemonConfig) error {
	var out bytes.Buffer
	if err := t.Execute(&out, d); err != nil {
		return err
	}
	return writeFile(file, out.Bytes(), 0o600)
}

func (l *Lab) controllerEndpoints() []string {
	var list []string
	for i := range l.controllerNames() {
		list = append(list, net.JoinHostPort(l.controllerAddress(i+1), fmt.Sprint(controllerPort)))
	}
	return list
}

// sshConfigText lets hlctl ssh reach the guests, with the lab's key or the usual ones of the user.
const sshConfigText = `Port %d
IdentityFile "%s"
IdentityFile ~/.ssh/id_ed25519
IdentityFile ~/.ssh/id_ecdsa
IdentityFile ~/.ssh/id_rsa
`

// writeClient writes hlctl.yaml, hlctl.ssh_config, homelab.yaml and, when hosts were added,
// homelab-N.yaml beside the first.
func (l *Lab) writeClient() error {
	var out bytes.Buffer
	err := clientConfigText.Execute(&out, struct {
		Dir         string
		Controllers []string
	}{l.Dir, l.controllerEndpoints()})
	if err != nil {
		return err
	}
	if err := writeFile(l.path("hlctl.yaml"), out.Bytes(), 0o600); err != nil {
		return err
	}
	if err := writeFile(l.path("hlctl.ssh_config"), fmt.Appendf(nil, sshConfigText, l.SSHPort, l.path("pki", "id_ed25519")), 0o600); err != nil {
		return err
	}

	text, err := l.specFor(l.Hosts)
	if err != nil {
		return err
	}
	first := l.path("homelab.yaml")
	old, err := os.ReadFile(first)
	if errors.Is(err, os.ErrNotExist) {
		return writeFile(first, text, 0o644)
	}
	if err != nil || bytes.Equal(old, text) {
		return err
	}
	// The user may have edited homelab.yaml, so do not overwrite it.
	return writeIfMissing(l.path(fmt.Sprintf("homelab-%d.yaml", l.Hosts)), 0o644, func() ([]byte, error) { return text, nil })
}
