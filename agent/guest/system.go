package guest

import (
	"context"
	_ "embed"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// System is what a guest's system disk says about itself. It is read through the guest agent, whose channel always
// leads to the right VM, so it is right where a record is missing or outdated. A field is empty if it is unknown.
type System struct {
	HostKeys  []string // authorized_keys format, without comment
	MachineID string
	// Name is the hostname, which is also the Node's name. It is empty on a disk that we did not set up, and if k3s
	// uses another name.
	Name string
	// DiskUUID and DiskGeneration identify the VM that the disk was made for.
	DiskUUID       string
	DiskGeneration int32
}

// systemScript prints the facts of a System. It changes nothing.
//
//go:embed scripts/system.sh
var systemScript string

// askTimeout is the timeout of each request to a guest whose record is in doubt.
const askTimeout = 20 * time.Second

// ReadSystem asks a guest's guest agent who the guest is.
func ReadSystem(ctx context.Context, agent Execer, id *homelabv1.Identity) (System, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	res, err := OpenAgent(agent, id).Run(ctx, systemScript, nil)
	return parseSystem(string(res.Stdout), id.GetGeneration()), err
}

var (
	machineID  = regexp.MustCompile(`^[0-9a-f]{32}$`)
	hostname   = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{0,252}$`)
	instanceID = regexp.MustCompile(`^([0-9a-f-]{36})-(\d{1,9})$`)
	keyTypes   = []string{"ssh-ed25519", "ssh-rsa", "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521"}
)

// parseSystem reads the output of systemScript. generation is the VM's.
func parseSystem(output string, generation int32) (s System) {
	values := map[string]string{}
	for line := range strings.Lines(output) {
		switch words := strings.Fields(line); {
		case len(words) == 1 && machineID.MatchString(words[0]):
			s.MachineID = words[0]
		case len(words) < 2:
		case slices.Contains(keyTypes, words[0]):
			s.HostKeys = append(s.HostKeys, words[0]+" "+words[1])
		default:
			values[words[0]] = strings.Trim(words[1], `"'`)
		}
	}
	if generation == 0 {
		return s
	}

	instance := values["instance-id:"]
	name := values["hostname:"]
	node := values["node-name:"]
	// The VMs of older releases have Proxmox's instance-id, which is a hash.
	if m := instanceID.FindStringSubmatch(instance); m != nil {
		n, _ := strconv.ParseInt(m[2], 10, 32) // nine digits fit
		s.DiskUUID = m[1]
		s.DiskGeneration = int32(n)
		generation = int32(n)
	}

	createdByUs := instance != "" && generation > 0
	nodeAgrees := node == "" || node == name
	if createdByUs && hostname.MatchString(name) && nodeAgrees {
		s.Name = name
	}
	return s
}

// Differences names what the guest has differently from want. t is the Target of want.
func (s System) Differences(want *homelabv1.GuestWant, t Target) (names []string) {
	if len(s.HostKeys) > 0 && !slices.ContainsFunc(s.HostKeys, func(key string) bool { return slices.Contains(t.HostKeys, key) }) {
		names = append(names, "SSH host key")
	}
	if s.MachineID != "" && want.GetMachineId() != "" && s.MachineID != want.GetMachineId() {
		names = append(names, "machine-id")
	}
	if s.Name != "" && Hostname(want) != "" && s.Name != Hostname(want) {
		names = append(names, "hostname")
	}
	return names
}

// NodeName returns the name of the system's Node. The hostname lacks the domain of that name.
func (s System) NodeName(want *homelabv1.GuestWant) string {
	if s.Name == k3s.Hostname(want.GetNodeName()) {
		return want.GetNodeName()
	}
	return s.Name
}
