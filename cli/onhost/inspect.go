package onhost

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"net/netip"
	"path"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

// Inspection is the result of Inspect.
type Inspection struct {
	Hostname  string
	Addresses []netip.Addr
	Proxmox   string // the version of Proxmox VE
	// Installed is the package's version, or empty. Broken means that dpkg did not finish installing it.
	Installed string
	Broken    bool

	Agent, Controller Unit
	// Config holds values of agent.yaml. Name is empty if the agent is not configured.
	Config struct{ Name, Advertise, Cert string }
	// Cert is the agent's certificate, or nil.
	Cert *x509.Certificate
	ID   pki.Identity // the identity in Cert
	// ControllerName and ControllerAddress are from controller.yaml, or empty.
	ControllerName, ControllerAddress string
}

// Inspect finds out what is on a host, and changes nothing. If the agent cannot run there, it returns ErrRefused
// with all reasons.
func Inspect(ctx context.Context, r Root) (s Inspection, err error) {
	if s.Hostname, err = r.Query(ctx, "hostname"); err != nil {
		return s, err
	}
	s.Hostname, _, _ = strings.Cut(s.Hostname, ".") // as Proxmox names its node

	var wrong []string
	unfit, err := r.WhyWrongArchitecture(ctx)
	if IsExitError(err) {
		wrong = append(wrong, "dpkg is missing, so this is not a Proxmox VE host")
	} else if err != nil {
		return s, err
	} else if unfit != "" {
		wrong = append(wrong, unfit)
	}

	for _, probe := range [][]string{{"pveversion"}, {"sh", "-c", "command -v qm"}} {
		out, err := r.Query(ctx, probe...)
		if IsExitError(err) {
			wrong = append(wrong, "Proxmox VE is not installed (no "+probe[len(probe)-1]+")")
			break
		}
		if err != nil {
			return s, err
		}
		if version, ok := strings.CutPrefix(out, "pve-manager/"); ok {
			s.Proxmox, _, _ = strings.Cut(version, "/")
		}
	}

	if _, err := r.Query(ctx, "systemctl", "--version"); err != nil {
		if !IsExitError(err) {
			return s, err
		}
		wrong = append(wrong, "systemd is missing")
	}

	if len(wrong) > 0 {
		return s, errdefs.Errorf(errdefs.ErrRefused, "the host agent cannot run on %s: %s; nothing was changed there", s.Hostname, strings.Join(wrong, "; "))
	}
	return s, s.inspectInstallation(ctx, r)
}

// WhyWrongArchitecture returns why the package does not fit the host's processor, or "".
func (r Root) WhyWrongArchitecture(ctx context.Context) (string, error) {
	arch, err := r.Query(ctx, "dpkg", "--print-architecture")
	if err != nil || arch == "amd64" {
		return "", err
	}
	return "the host's architecture is " + arch + ", but the package is for amd64", nil
}

func (i *Inspection) inspectInstallation(ctx context.Context, r Root) error {
	out, err := r.Query(ctx, "hostname", "-I")
	if err != nil {
		return err
	}
	for word := range strings.FieldsSeq(out) {
		if ip, err := netip.ParseAddr(word); err == nil && !ip.IsLinkLocalUnicast() {
			i.Addresses = append(i.Addresses, ip)
		}
	}

	if i.Installed, i.Broken, err = r.InstalledPackage(ctx); err != nil {
		return err
	}
	if i.Agent, err = r.UnitState(ctx, AgentService); err != nil {
		return err
	}
	if i.Controller, err = r.UnitState(ctx, ControllerService); err != nil {
		return err
	}

	text, err := r.ReadFile(ctx, AgentConfig)
	if err != nil {
		return err
	}
	// Read only what is needed here. The agent reports other faults of the file.
	if err := yaml.Unmarshal([]byte(text), &i.Config); err != nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "%s on %s: %w; correct it there", AgentConfig, i.Hostname, err)
	}

	if i.Config.Cert != "" {
		file := i.Config.Cert
		if !path.IsAbs(file) {
			file = path.Join(path.Dir(AgentConfig), file)
		}
		pem, err := r.ReadFile(ctx, file)
		if err != nil {
			return err
		}
		i.Cert, i.ID = ParseCertificate(pem)
	}

	if text, err = r.ReadFile(ctx, ControllerConfig); err != nil {
		return err
	}
	var controller struct{ Name, Advertise string }
	if err := yaml.Unmarshal([]byte(text), &controller); err != nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "%s on %s: %w; correct it there", ControllerConfig, i.Hostname, err)
	}
	i.ControllerName = controller.Name
	i.ControllerAddress = controller.Advertise
	return nil
}

// ParseCertificate parses a certificate of an agent or controller. It returns nil if the text has none.
func ParseCertificate(text string) (*x509.Certificate, pki.Identity) {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return nil, pki.Identity{}
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, pki.Identity{}
	}
	id, err := pki.IdentityOf(cert)
	if err != nil {
		return nil, pki.Identity{}
	}
	return cert, id
}
