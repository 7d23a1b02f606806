// Package lab builds a datacenter on one machine, for tests and demos: hosts with simulated Proxmox programs,
// real agents and controllers, and guests that are processes. It only starts and stops them, and injects
// faults. It touches nothing outside its folder, and listens only on 127.x addresses.
package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// Config is a lab's stored configuration, DIR/lab.json. The simulated guests read it too.
type Config struct {
	Fleet string `json:"fleet"`
	// Net is the first three numbers of the lab's addresses: 127.X.Y.
	Net string `json:"net"`
	// Subnet is Net as CIDR.
	Subnet      string `json:"subnet"`
	Hosts       int    `json:"hosts"`
	Controllers int    `json:"controllers"`
	// Cluster says whether the hosts are one PVE cluster or each stands alone.
	Cluster bool `json:"cluster"`
	// Layout is that of all hosts; empty if the layouts take turns.
	Layout Layout `json:"layout,omitempty"`
	// LivedIn gives the hosts containers, unequal memory, two routers, a NAS, a VLAN and a local resolver.
	LivedIn bool `json:"livedIn,omitempty"`
	// HandBuilt gives the hosts a router and a k3s cluster that their owner has built without homelab.
	HandBuilt bool `json:"handBuilt,omitempty"`
	// QMCost is real or none: whether simulated programs take the real ones' time.
	QMCost  string `json:"qmCost"`
	SSHPort int    `json:"sshPort"`
	// K3sVersion is the version that the Spec pins and the stand-in binary has.
	K3sVersion string `json:"k3sVersion"`
	// BootMs and CloudInitMs are the simulated times of a guest's boot, in milliseconds.
	BootMs      int `json:"bootMs"`
	CloudInitMs int `json:"cloudInitMs"`
	// LearnerTickMs is how often a leader promotes learners, in milliseconds.
	LearnerTickMs int `json:"learnerTickMs"`
	// NodeGraceMs is the time until a Node whose kubelet does not respond is not Ready, in milliseconds.
	// The default is 5000; real Kubernetes uses 40000.
	NodeGraceMs int `json:"nodeGraceMs,omitempty"`
	// AgentOutputBytes is how much of a command's output the guest agent keeps. The default is 16 MiB, as in the real agent.
	AgentOutputBytes int `json:"agentOutputBytes,omitempty"`
}

// Options configure Up. A zero value means the default for a new lab, and no change for an existing lab.
type Options struct {
	Dir         string
	Hosts       int
	Controllers int
	QMCost      string
	PVE         string
	Layout      Layout
	LivedIn     bool
	HandBuilt   bool
	// LearnerTick is how often a leader of the simulated k3s promotes learners. The default is 15 s, as in real k3s.
	LearnerTick time.Duration
	// NodeGrace is the time until a Node whose kubelet does not respond is not Ready. The default is 5 s; real Kubernetes uses 40 s.
	NodeGrace time.Duration
	// AgentOutput is how many bytes of a command's output the guest agent keeps. The default is 16 MiB, as in the real agent.
	AgentOutput int
	// Boot and CloudInit are the simulated times of a guest's boot.
	Boot, CloudInit time.Duration
	// ImageBytes is the size of a new lab's image; 8 MiB when 0.
	ImageBytes int
	// Bin is the folder of hl-agent, hl-controller and hl-lab; the running program's when empty.
	Bin string
	// Net is the first three numbers of the addresses, free ones of 127.x when empty, and
	// SSHPort the guests' SSH port, 2222 when 0.
	Net     string
	SSHPort int
	// ReadyTimeout is how long Up waits for everything to answer.
	ReadyTimeout time.Duration
}

// Ports of a lab; every machine has an address of its own, so they are the same everywhere.
const (
	agentPort      = 8400
	controllerPort = 8401
	gossipPort     = 7946
	guestSSHPort   = 2222
	hostSSHPort    = 2200
	apiPort        = 8006
	proxyPort      = 8488
	etcdPort       = 2379
	etcdPeerPort   = 2380
)

const (
	maxHosts       = 99
	maxControllers = 9
	k3sVersion     = "v1.35.0+k3s1"
	fleetName      = "homelab"
	// maxDirLength keeps the socket paths under a host's root below the 107 bytes of sockaddr_un.
	maxDirLength = 60
)

// Lab is one datacenter.
type Lab struct {
	Dir string
	Config
	bin        string
	imageBytes int
	// claim keeps the network of a new lab until reserveNetwork.
	claim *os.File
}

// Open reads the lab in dir. It returns fs.ErrNotExist if dir has no lab.
func Open(dir string) (*Lab, error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(filepath.Join(abs, "lab.json"))
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("there is no lab in %s: %w; start one with: hl-lab up --dir %s", dir, err, dir)
		}
		return nil, err
	}

	l := &Lab{Dir: abs}
	if err := json.Unmarshal(data, &l.Config); err != nil {
		return nil, fmt.Errorf("read %s: %w", filepath.Join(dir, "lab.json"), err)
	}
	l.bin, err = executableDir()
	return l, err
}

// executableDir returns the folder of the running program, which also has the other programs.
func executableDir() (string, error) {
	exe, err := os.Executable()
	if err != nil {
		return "", err
	}
	exe, err = filepath.EvalSymlinks(exe)
	return filepath.Dir(exe), err
}

func (l *Lab) save() error {
	return writeJSON(l.path("lab.json"), l.Config)
}

func (l *Lab) path(elem ...string) string { return filepath.Join(append([]string{l.Dir}, elem...)...) }

func (l *Lab) hostDir(name string) string { return l.path("hosts", name) }

func (l *Lab) hostRoot(name string) string { return l.path("hosts", name, "root") }

// HostNames returns pve1..N.
func (l *Lab) HostNames() []string {
	names := make([]string, l.Hosts)
	for i := range names {
		names[i] = fmt.Sprintf("pve%d", i+1)
	}
	return names
}

// controllerNames returns controller-1..N.
func (l *Lab) controllerNames() []string {
	names := make([]string, l.Controllers)
	for i := range names {
		names[i] = fmt.Sprintf("controller-%d", i+1)
	}
	return names
}

// hostIndex returns the N of pveN, starting at 1.
func (l *Lab) hostIndex(name string) (int, error) {
	i := slices.Index(l.HostNames(), name)
	if i < 0 {
		return 0, fmt.Errorf("no host %q in this lab (it has pve1 to pve%d)", name, l.Hosts)
	}
	return i + 1, nil
}

func (l *Lab) address(last int) string { return l.Net + "." + strconv.Itoa(last) }

func (l *Lab) hostAddress(i int) string       { return l.address(i) }
func (l *Lab) controllerAddress(i int) string { return l.address(200 + i) }
func (l *Lab) guestAddress(i int) string      { return l.address(100 + i) }
func (l *Lab) etcdAddress() string            { return l.address(250) }

func writeJSON(path string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return writeFile(path, append(data, '\n'), 0o644)
}

// writeFile replaces path atomically.
func writeFile(path string, data []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	tmp := fmt.Sprintf("%s.tmp.%d", path, os.Getpid())
	if err := os.WriteFile(tmp, data, mode); err != nil {
		return err
	}
	if err := os.Chmod(tmp, mode); err != nil {
		return err
	}
	return os.Rename(tmp, path)
}

// writeIfMissing writes path unless it is there.
func writeIfMissing(path string, mode fs.FileMode, data func() ([]byte, error)) error {
	if exists(path) {
		return nil
	}
	b, err := data()
	if err != nil {
		return err
	}
	return writeFile(path, b, mode)
}
