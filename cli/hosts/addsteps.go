package hosts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/human"
)

const (
	// degradedTimeout is how long a newly started agent may report that Proxmox does not work.
	degradedTimeout = 15 * time.Second
	// tokenLifetime is the lifetime of the tokens that hosts add creates.
	tokenLifetime = 5 * time.Minute
)

// installPackage installs the package. It leaves a running agent of another version to hosts upgrade, which can roll back.
func (h *addedHost) installPackage(ctx context.Context) (string, bool, error) {
	s := &h.seen
	want := h.wanted.Version
	if !h.needsPackage() {
		if s.Installed != want {
			h.warn("the host runs homelab %s, but this hlctl installs %s; to upgrade: hlctl hosts upgrade %s", s.Installed, want, h.name)
		}
		return "homelab " + s.Installed, false, nil
	}

	pkg, err := h.readPackage(ctx)
	if err != nil {
		return "", false, err
	}
	if err := h.on.PutPackage(ctx, pkg); err != nil {
		return "", false, err
	}
	if _, err := h.on.Dpkg(ctx, "--install", onhost.PackagePath(pkg.Version)); err != nil {
		return "", false, fmt.Errorf("install homelab %s: %w\n  fix the problem on the host, then try again: hlctl hosts add %s", pkg.Version, err, h.target)
	}

	if s.Installed, s.Broken, err = h.on.InstalledPackage(ctx); err != nil {
		return "", false, err
	}
	if s.Installed != pkg.Version || s.Broken {
		return "", false, fmt.Errorf("install homelab %s: dpkg reported success, but %q is installed; on the host: dpkg --audit", pkg.Version, s.Installed)
	}
	return "homelab " + pkg.Version, true, nil
}

// needsPackage reports whether installPackage will send the package to the host. A controller that this command starts must
// have the version of hlctl, whatever runs on its host.
func (h *addedHost) needsPackage() bool {
	s := &h.seen
	idle := !s.Agent.Active && !s.Controller.Active
	startsController := h.replacesController || h.folder != nil || h.wantController || h.hasControllerAtOldAddress()
	replaceable := s.Installed != h.wanted.Version && (idle || startsController)
	return s.Installed == "" || s.Broken || replaceable
}

func (h *addedHost) readPackage(ctx context.Context) (onhost.Package, error) {
	return h.wanted.Read(ctx, func(text string) {
		h.clearProgress()
		fmt.Fprintln(h.env.ErrOut, text)
	})
}

// enrolAgent gets a certificate for the host's agent. It keeps a certificate that is not revoked, because the agent
// renews it, even some time after its expiry.
func (h *addedHost) enrolAgent(ctx context.Context) (string, bool, error) {
	s := &h.seen
	id := pki.Identity{Fleet: h.fleet, Role: pki.RoleAgent, Name: h.name}
	text := fmt.Sprintf("%s of fleet %s, at %s", id, h.fleet, h.address)
	if s.Cert != nil && s.ID == id && !h.replace {
		revoked, err := h.isRevoked(ctx, pki.Serial(s.Cert))
		if err != nil || !revoked {
			return text, false, err
		}
	}

	resp, err := h.createToken(ctx, &controllerv1.CreateTokenRequest{
		Name: h.name, Role: pki.RoleAgent, Addresses: []string{h.address}, Ttl: durationpb.New(tokenLifetime), Replace: h.replace,
	}, func() (bool, error) { return h.wasAgentEnrolmentInterrupted(ctx) })
	if err != nil {
		return "", false, err
	}
	if err := h.on.Enrol(ctx, pki.RoleAgent, resp.GetEnrol(), resp.GetToken()); err != nil {
		return "", false, fmt.Errorf("enrol: %w\n  check that the host can reach the controller at %s, then try again: hlctl hosts add %s", err, resp.GetEnrol(), h.target)
	}

	h.fresh = true
	if resp.GetStatus().GetReplace() {
		text += "; its old certificate is revoked"
	}
	return text, true, nil
}

// isRevoked reports whether a certificate is revoked.
func (h *addedHost) isRevoked(ctx context.Context, serial string) (bool, error) {
	resp, err := client.Ask(ctx, h.conn.Trust, &controllerv1.TrustRequest{})
	return slices.ContainsFunc(resp.GetCertificates(), func(c *controllerv1.CertificateStatus) bool {
		return c.GetSerial() == serial && c.GetRevoked() != nil
	}), err
}

// createToken creates an enrolment token. A name that has a certificate gets a token only with --replace, or to finish an
// interrupted enrolment. wasInterrupted reports whether the host's enrolment seems to have been interrupted.
func (h *addedHost) createToken(ctx context.Context, req *controllerv1.CreateTokenRequest, wasInterrupted func() (bool, error)) (*controllerv1.CreateTokenResponse, error) {
	resp, err := client.Ask(ctx, h.conn.CreateToken, req)
	if !errors.Is(err, errdefs.ErrExists) {
		return resp, err
	}

	was, cerr := wasInterrupted()
	if was && cerr == nil {
		was, cerr = h.wasIssuedForThisAddress(ctx, req)
	}
	if cerr != nil {
		return nil, cerr
	}
	if !was {
		return nil, errdefs.Errorf(errdefs.ErrExists, "%s@%s already has a certificate, but it is not on this host\n  if the host was reinstalled or replaced: hlctl hosts add %s --replace\n  if this is a different host, choose another name with --name",
			req.GetRole(), h.name, h.target)
	}

	req.Replace = true
	return client.Ask(ctx, h.conn.CreateToken, req)
}

// wasAgentEnrolmentInterrupted reports whether an enrolment of the agent was interrupted before it wrote the certificate: the host
// has a key but no certificate, and no agent with its name answers.
func (h *addedHost) wasAgentEnrolmentInterrupted(ctx context.Context) (bool, error) {
	if h.seen.Cert != nil {
		return false, nil
	}
	if has, err := h.on.HasAgentKey(ctx); err != nil || !has {
		return false, err
	}
	status, err := client.Ask(ctx, h.conn.Status, &controllerv1.StatusRequest{Fresh: true})
	there := slices.ContainsFunc(status.GetHosts(), func(is *homelabv1.HostStatus) bool {
		return is.GetName() == h.name && (problem.IsReachable(is) || is.GetOtherVersion())
	})
	return err == nil && !there, err
}

// wasIssuedForThisAddress reports whether all valid certificates of the name came from tokens for this address, so
// that no other host can hold them.
func (h *addedHost) wasIssuedForThisAddress(ctx context.Context, req *controllerv1.CreateTokenRequest) (bool, error) {
	tokens, err := client.Ask(ctx, h.conn.ListTokens, &controllerv1.ListTokensRequest{})
	if err != nil {
		return false, err
	}
	trust, err := client.Ask(ctx, h.conn.Trust, &controllerv1.TrustRequest{})
	if err != nil {
		return false, err
	}

	given := make(map[string]bool)
	for _, t := range tokens.GetTokens() {
		sameSubject := t.GetName() == req.GetName() && t.GetRole() == req.GetRole()
		used := t.GetSerial() != ""
		if sameSubject && used && slices.Equal(t.GetAddresses(), req.GetAddresses()) {
			given[t.GetSerial()] = true
		}
	}

	for _, c := range trust.GetCertificates() {
		sameSubject := c.GetName() == req.GetName() && c.GetRole() == req.GetRole()
		valid := c.GetRevoked() == nil && time.Now().Before(terminal.Time(c.GetNotAfter()))
		if sameSubject && valid && !given[c.GetSerial()] {
			return false, nil
		}
	}
	return len(given) > 0, nil
}

// startAgent starts the agent, now and at each boot.
func (h *addedHost) startAgent(ctx context.Context) (string, bool, error) {
	s := h.seen.Agent
	if s.Active && s.Enabled && !h.fresh {
		return "hl-agent", false, nil
	}
	if err := h.startService(ctx, onhost.AgentService, s.Active); err != nil {
		return "", false, err
	}
	if why := h.on.WhyPortsClosed(ctx, h.address); why != "" {
		h.warn("%s", why) // warn before the wait, which a closed port makes long
	}
	return "hl-agent, enabled at boot", true, nil
}

// startService enables and starts a service, or restarts an active one.
func (h *addedHost) startService(ctx context.Context, service string, active bool) error {
	if err := h.on.StartService(ctx, service, active); err != nil {
		return fmt.Errorf("%w\n  on the host: journalctl -u %s\n  then try again: hlctl hosts add %s", err, service, h.target)
	}
	return nil
}

// waitUntilOnline waits until the controller has found the agent by gossip and got an answer.
func (h *addedHost) waitUntilOnline(ctx context.Context) (string, bool, error) {
	began := h.fresh || !h.seen.Agent.Active
	bounded, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()

	last := "the controller has not discovered the host"
	var degraded time.Time
	var running string
	connected := wait.Until(bounded, h.poll, wait.Forever, func() bool {
		resp, err := client.Ask(bounded, h.conn.Status, &controllerv1.StatusRequest{Fresh: true})
		if err != nil && bounded.Err() == nil {
			last = err.Error()
		}
		for _, is := range resp.GetHosts() {
			if is.GetName() != h.name {
				continue
			}
			running = is.GetVersion()
			last = "the controller reports the host as " + human.Join(": ", words.HostState(State(is)), is.GetReason())
			if is.GetOtherVersion() {
				h.unmanaged = true
				return true
			}
			switch State(is) {
			case "online":
				return true
			case "degraded":
				if degraded.IsZero() {
					degraded = time.Now()
				}
				if began && time.Since(degraded) < degradedTimeout {
					break
				}
				h.warn("the host agent reports a problem: %s", is.GetReason())
				return true
			}
		}
		return false
	})
	if connected {
		return "connected to the controller, version " + running, began, nil
	}

	if ctx.Err() != nil {
		return "", false, ctx.Err()
	}
	return "", false, errdefs.Errorf(errdefs.ErrUnavailable, "hl-agent was started, but is not online after %.0f s: %s%s\n  on the host: journalctl -u hl-agent\n  then try again: hlctl hosts add %s\n  add --replace if the host's certificate is refused",
		h.timeout.Seconds(), last, h.on.Journal(ctx, onhost.AgentService), h.target)
}
