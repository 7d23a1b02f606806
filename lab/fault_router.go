package lab

import (
	"errors"

	"github.com/homeiac/homelab/lab/guest/system"
	"github.com/homeiac/homelab/lab/pve/node"
)

// faultNewRouter gives a host another subnet, gateway and DNS server. The new subnet is a part of the old one, so that the
// host keeps its address.
func (l *Lab) faultNewRouter(target string, values []string) error {
	h, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}

	own := h.Config().Address + "/28"
	gateway := l.address(14)
	if off {
		own = h.Config().Address + "/24"
		gateway = l.address(254)
	}

	err = h.Update(func(c *node.Config) {
		c.Bridges[0].CIDR = own
		c.Bridges[0].Gateway = gateway
	})
	return errors.Join(err,
		writeFile(h.Path("etc/resolv.conf"), []byte("nameserver "+gateway+"\n"), 0o644),
		writeFile(system.SubnetFile(l.Dir, target), []byte(own), 0o644))
}
