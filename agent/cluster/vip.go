package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec"
)

// vipTimeout is the timeout for probing the virtual IP.
const vipTimeout = 2 * time.Second

// vipConnectTimeout is the least time that an inspection waits for a connection to the virtual IP. Nothing refuses a
// connection to an address that no machine has, so each observation then takes this long.
const vipConnectTimeout = 500 * time.Millisecond

// checkAPIReachable returns an error unless the guest reaches its cluster's API at vip. It identifies the cluster by its CA.
func checkAPIReachable(ctx context.Context, sh *guest.Shell, vip netip.Addr, caHash string, connectTimeout time.Duration) error {
	conn := sh.Conn()
	if conn == nil {
		return fmt.Errorf("the virtual IP can only be checked over SSH: %w", sh.SSHError())
	}

	ctx, cancel := context.WithTimeout(ctx, max(vipTimeout, connectTimeout))
	defer cancel()
	transport := &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, connectTimeout)
			defer cancel()
			return conn.DialContext(ctx, network, address)
		},
		TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}, // its CA is compared
	}
	defer transport.CloseIdleConnections()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, k3s.ServerURL(vip)+"/cacerts", nil)
	if err != nil {
		return err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	switch ca, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20)); {
	case err != nil:
		return err
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("the response has HTTP status %d", resp.StatusCode)
	case k3s.CAHash(ca) != caHash:
		return errors.New("another cluster responds at this address")
	}
	return nil
}

// vipFact returns whether a server reaches the API at the request's virtual IP, or nil if the request has none.
// slowest is the duration of the guest's slowest recent check, so that a busy guest gets more time.
func vipFact(ctx context.Context, sh *guest.Shell, req *agentv1.LookRequest, slowest time.Duration) *homelabv1.Fact {
	vip, err := netip.ParseAddr(req.GetVip())
	if err != nil || req.GetCaHash() == "" {
		return nil
	}

	var rejected *ssh.OpenChannelError
	switch err := checkAPIReachable(ctx, sh, vip, req.GetCaHash(), max(vipConnectTimeout, slowest)); {
	case err == nil:
		return fact.Yes("")
	case ctx.Err() != nil:
		return fact.Unknown("the check was interrupted")
	case errors.Is(err, context.DeadlineExceeded):
		return fact.No("no response")
	case errors.As(err, &rejected) && rejected.Reason == ssh.ConnectionFailed:
		return fact.No("the connection failed")
	case rejected != nil: // sshd forbids tunnels
		return fact.Unknown(err.Error())
	default:
		return fact.No(sshexec.Cause(err).Error())
	}
}

// fillVIP records whether a server holds the virtual IP, and whether it reaches the API there. The owner reaches its
// own address even if no other machine does, so only its failure counts.
func fillVIP(l *homelabv1.K3SLook, vip string, answers *homelabv1.Fact, has k3s.Reading[[]k3s.Address]) {
	l.HoldsVip = slices.ContainsFunc(has.Value, func(a k3s.Address) bool { return a.Prefix.Addr().String() == vip })
	l.VipAnswers = answers
	switch {
	case !fact.IsYes(answers):
	case !has.Known:
		l.VipAnswers = fact.Unknown(has.Reason)
	case l.GetHoldsVip():
		l.VipAnswers = fact.Unknown("this server has the virtual IP, and no other server has tested it")
	}
}

// HandOverVIP moves the virtual IP to another server before a step stops its owner. A failure is only a warning, because the
// address fails over by itself.
func (s *Steps) HandOverVIP(ctx context.Context, req *agentv1.RunRequest, e step.Emit) {
	vip := req.GetHandOverVip()
	e.Progress(action.Of(req.GetStep().GetAction()).Phase, "moving the virtual IP to another server")

	api := &serverAPI{guests: s.Guests, server: req.GetWant(), emit: e}
	defer api.close()
	if err := api.run(ctx, "hand-over", vip, k3s.HandOverVIPScript(vip)); err != nil {
		e.Warn("the virtual IP may be unreachable for a few seconds: " + err.Error())
	}
}

// releaseVIP removes the virtual IP from a server whose k3s is stopped. kube-vip still runs there,
// and would leave the address on the interface when k3s's uninstall script kills it. That also applies to the user's
// own kube-vip, whose pod ends with all others on this server.
func releaseVIP(ctx context.Context, sh *guest.Shell, e step.Emit) error {
	res, err := sh.Run(ctx, k3s.FindVIPsScript, nil)
	vips := k3s.VIPsIn(string(res.Stdout))
	if err != nil || len(vips) == 0 {
		return err
	}
	if err := runChangeScript(ctx, sh, e, k3s.KillKubeVIPScript, "stop kube-vip", "stop", "kube-vip"); err != nil {
		return err
	}

	p, err := k3s.ParseProbe(runCheckScript(ctx, sh, k3s.IdentityScript, time.Minute))
	if err != nil {
		return err
	}
	for _, a := range p.Addresses.Value {
		if vip := a.Prefix.Addr(); slices.Contains(vips, vip) && a.Prefix.IsSingleIP() { // an address with a subnet is the guest's own
			err = errors.Join(err, runChangeScript(ctx, sh, e, k3s.DropAddressScript(a), "release "+vip.String(), "change", "address"))
		}
	}
	return err
}

// findKubeVIPs asks a server for the user's own kube-vips.
func findKubeVIPs(ctx context.Context, sh *guest.Shell, timeout time.Duration) (map[string]string, error) {
	sets, err := listDaemonSets(ctx, sh, timeout)
	return k3s.ForeignKubeVIPs(sets), err
}

func listDaemonSets(ctx context.Context, sh *guest.Shell, timeout time.Duration) ([]k3s.DaemonSet, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return list[k3s.DaemonSet](ctx, &apiReader{sh: sh}, k3s.AllDaemonSets)
}

// keepSharedVIPObjects counts the RBAC objects of an earlier release's kube-vip as moved, and not as gone, if the
// user's own kube-vip may need them.
func keepSharedVIPObjects(ctx context.Context, u *k3sUnit, placed k3s.DeployedManifests, l k3s.Losses) (k3s.Losses, error) {
	ours := placed.Manifests()[k3s.VIPPath]
	var shared, gone []k3s.ObjectID
	for _, id := range l.Gone {
		if id.IsSharedVIPObject() && slices.Contains(ours, id) {
			shared = append(shared, id)
		} else {
			gone = append(gone, id)
		}
	}
	if len(shared) == 0 {
		return l, nil
	}

	theirs, err := findKubeVIPs(ctx, u.sh, serverCallTimeout)
	if len(theirs) > 0 {
		u.e.Inform("keeping the ServiceAccount and the role of kube-vip, because your own kube-vip may use them")
		l.Gone = gone
		l.Moved = append(l.Moved, shared...)
	}
	return l, err
}
