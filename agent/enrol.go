package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"

	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/link/enrol"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// Enrol obtains this host's certificate. It is safe to repeat.
func Enrol(ctx context.Context, q enrol.Request) error {
	role := enrol.Daemon{
		Role: pki.RoleAgent, Program: "hl-agent", State: defaultState,
		WrongRoleHint: remediation.Textf("this host needs a token for a host agent; %v", remediation.CreateToken.To("to create one", "HOST")),
		LoadConfig: func(file string) (config.Daemon, error) {
			cfg, err := LoadConfig(file)
			return cfg.Daemon, err
		},
		Defaults:  func(config.Daemon) error { return nil },
		Preflight: func() error { return nil },
		DefaultAddress: func() (string, error) {
			address, err := localAddress(q.Controller)
			if err == nil {
				fmt.Fprintf(q.Out, "using %s as this host's address, because it routes to the controller; if that is wrong, correct advertise in %s\n", address, q.Config)
			}
			return address, err
		},
		ExtraConfig: func() string { return "" }, ConfigMode: 0o600,
		Finish: storeInitialTrust,
	}
	return role.Enrol(ctx, q)
}

// storeInitialTrust stores the revocation list and the controller's address in the agent's state, so that the
// agent has them at its first start.
func storeInitialTrust(d config.Daemon, told *trustv1.Trust) error {
	if err := os.MkdirAll(d.State, 0o700); err != nil {
		return err
	}
	creds, err := rpc.LoadTLS(d.CA, d.Cert, d.Key)
	if err != nil {
		return err
	}

	// A damaged list is replaced by the one that the controller has just sent.
	file := filepath.Join(d.State, revocationsFile)
	if data, err := os.ReadFile(file); err == nil && (checkPEM(data) != nil || creds.LoadRevocations(file) != nil) {
		if _, err := durable.SetAside(file, filepath.Join(d.State, damagedDir)); err != nil {
			return err
		}
	}

	t, err := openTrust(Config{Daemon: d}, creds, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return t.apply(told)
}

// localAddress returns the local IP address on the route to address. It sends no packet.
func localAddress(address string) (string, error) {
	conn, err := net.Dial("udp", address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	host, _, err := net.SplitHostPort(conn.LocalAddr().String())
	return host, err
}
