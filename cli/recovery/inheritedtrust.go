package recovery

import (
	"crypto/x509"
	"maps"
	"slices"
	"time"

	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/link/pki"
)

// revocationNumberLead is how far the number of the new controller's first revocation list is ahead. An agent accepts only a
// higher number than its own, and the old controller may have sent further lists to hosts that do not answer now.
const revocationNumberLead = 1000

// inheritedTrust is the trust that a new controller takes over, gathered from agents and backups.
type inheritedTrust struct {
	roots      []byte
	gossipKeys [][]byte
	list       *pki.Revocations // the newest one
	revoked    map[string]time.Time
	issuingCAs []*x509.Certificate
}

// add merges the trust of one source, and the certificates that it has presented. The first source with gossip keys provides them.
func (h *inheritedTrust) add(t *trustv1.Trust, shown []*x509.Certificate) {
	if len(t.GetRoots()) > 0 && (h.roots == nil || pki.BundleNumber(t.GetRoots()) > pki.BundleNumber(h.roots)) {
		h.roots = t.GetRoots()
	}
	if h.gossipKeys == nil {
		h.gossipKeys = t.GetGossipKeys()
	}

	list, _ := pki.ParseRevocations(t.GetRevocations()) // there may be none
	if list.Number() > h.list.Number() {
		h.list = list
	}
	if h.revoked == nil {
		h.revoked = map[string]time.Time{}
	}
	maps.Copy(h.revoked, list.Serials())

	for _, cert := range slices.Concat(shown, list.Signers()) {
		if cert.IsCA && !pki.IsRoot(cert) {
			h.issuingCAs = append(h.issuingCAs, cert)
		}
	}
}

// revokeEarlierCAs returns a revocation list that also retires the issuing CAs of all earlier controllers.
func (h *inheritedTrust) revokeEarlierCAs(newCA *pki.CA, now time.Time) (*pki.Revocations, error) {
	entries := map[string]time.Time{}
	for _, ca := range h.issuingCAs {
		entries[pki.RetirementEntry(ca)] = now.UTC().Truncate(time.Second)
	}
	maps.Copy(entries, h.revoked)
	return newCA.SignRevocations(h.list.Number()+revocationNumberLead, entries, now)
}
