package cluster

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"net/netip"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	"github.com/homeiac/homelab/internal/k3s"
)

// vipLimit is the timeout for probing the virtual IP.
const vipLimit = 2 * time.Second

// answersAt reports whether the guest reaches this cluster's API at vip. It identifies the cluster
// by its CA.
func (j *joining) answersAt(ctx context.Context, vip netip.Addr) bool {
	conn := j.sh.Conn()
	if conn == nil || j.k3s.GetCaHash() == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, vipLimit)
	defer cancel()
	transport := &http.Transport{
		DialContext:     conn.DialContext,
		TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}, //nolint:gosec // its CA is compared
	}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, k3s.ServerURL(vip)+"/cacerts", nil)
	if err != nil {
		return false
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	ca, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	return err == nil && resp.StatusCode == http.StatusOK && k3s.CAHash(ca) == j.k3s.GetCaHash()
}

// releaseVIP removes the virtual IP from a server whose k3s is stopped. kube-vip still runs there,
// and would leave the address on the interface when k3s's uninstall script kills it.
func releaseVIP(ctx context.Context, sh *guest.Shell, e step.Emit) error {
	res, err := sh.Run(ctx, k3s.VIPManifestScript, nil)
	vip := k3s.VIPIn(string(res.Stdout))
	if err != nil || !vip.IsValid() {
		return err
	}
	if err := change(ctx, sh, e, k3s.EndVIPScript, "stop kube-vip", "stop", "kube-vip"); err != nil {
		return err
	}
	p, err := k3s.ParseProbe(check(ctx, sh, k3s.IdentityScript, time.Minute))
	if err != nil {
		return err
	}
	for _, a := range p.Addresses.Value {
		if a.Prefix.Addr() == vip && a.Prefix.IsSingleIP() { // an address with a subnet is the guest's own
			return change(ctx, sh, e, k3s.DropAddressScript(a), "give up "+vip.String(), "change", "address")
		}
	}
	return nil
}
