package agent

import (
	"net/netip"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/agent/host"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// WhyPortsClosed returns why Proxmox's firewall blocks the agent configured in file, or a controller
// on the same host. It returns "" if the ports are open or their state is unknown. address is used
// if the agent is not configured yet.
func WhyPortsClosed(file, address string) string {
	c, err := LoadConfig(file)
	if err != nil {
		c = Config{Advertise: address, Port: 8400, GossipPort: 7946, Root: "/"}
	}
	if open := c.PortsOpen(); fact.IsNo(open) {
		return open.GetReason()
	}
	return ""
}

// PortsOpen reports whether Proxmox's firewall lets other hosts reach the agent, and a controller
// on the same host.
func (c Config) PortsOpen() *homelabv1.Fact {
	self, err := netip.ParseAddr(c.Advertise)
	if err != nil {
		return fact.Unknown("the agent's address is unknown")
	}

	ports := []host.Port{{Proto: "tcp", Number: c.Port}}
	gossip := []int{c.GossipPort}

	// Errors in the controller's configuration are ignored here; the controller reports them.
	other := struct {
		Name       string `yaml:"name"`
		Port       int    `yaml:"port"`
		EnrolPort  int    `yaml:"enrolPort"`
		GossipPort int    `yaml:"gossipPort"`
	}{Port: 8401, EnrolPort: 8402, GossipPort: 7946}
	data, err := os.ReadFile(filepath.Join(c.Root, "etc/homelab/controller.yaml"))
	if err == nil && yaml.Unmarshal(data, &other) == nil && other.Name != "" {
		ports = append(ports, host.Port{Proto: "tcp", Number: other.Port}, host.Port{Proto: "tcp", Number: other.EnrolPort})
		if other.GossipPort != c.GossipPort {
			gossip = append(gossip, other.GossipPort)
		}
	}

	for _, n := range gossip {
		ports = append(ports, host.Port{Proto: "tcp", Number: n}, host.Port{Proto: "udp", Number: n})
	}
	return host.New(c.Root).PortsOpen(self, ports...)
}
