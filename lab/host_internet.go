package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"github.com/homeiac/homelab/lab/internet"
)

func (l *Lab) internet() internet.Internet {
	return internet.Internet{Dir: l.path("internet"), Stable: "v1.37.2+k3s1"}
}

// proxyAddress returns where the agent of a host reaches the lab's internet.
func (l *Lab) proxyAddress(host string) (string, error) {
	i, err := l.hostIndex(host)
	return net.JoinHostPort(l.hostAddress(i), strconv.Itoa(proxyPort)), err
}

func (m *Machine) serveInternet(ctx context.Context) error {
	address, err := m.lab.proxyAddress(m.name)
	if err != nil {
		return err
	}
	if ip, err := netip.ParseAddrPort(address); err != nil || !ip.Addr().IsLoopback() {
		return err // a machine of its own, whose agent the lab does not start
	}
	var lc net.ListenConfig
	ln, err := lc.Listen(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return m.lab.internet().Serve(ctx, ln, m.name)
}

func (l *Lab) faultWANDown(target string, off bool) error {
	hosts := l.HostNames()
	if target != "all" {
		if _, err := l.hostIndex(target); err != nil {
			return err
		}
		hosts = []string{target}
	}

	var err error
	for _, host := range hosts {
		err = errors.Join(err, l.internet().SetDown(host, !off))
	}
	return err
}

func (l *Lab) faultK3sChannel(target string, values []string) error {
	if len(values) != 1 {
		return fmt.Errorf("takes a version of k3s or off, got %q", values)
	}
	return l.internet().MoveChannel(target, values[0])
}
