package authority

import (
	"cmp"
	"context"
	"crypto/x509"
	"slices"
	"strings"

	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// Trust returns all roots, issuing CAs and certificates.
func (a *Authority) Trust(ctx context.Context, _ *controllerv1.TrustRequest) (*controllerv1.TrustResponse, error) {
	if err := a.recordCertificates(ctx); err != nil {
		return nil, err
	}
	roots, err := a.trustedRoots()
	if err != nil {
		return nil, err
	}

	list := a.creds.Revocations()
	revoked := list.Serials()
	resp := &controllerv1.TrustResponse{Revocations: list.Number()}
	add := func(to *[]*controllerv1.CertificateStatus, s *controllerv1.CertificateStatus) {
		if at, ok := revoked[s.GetSerial()]; ok {
			s.Revoked = timestamppb.New(at)
		}
		*to = append(*to, s)
	}

	for _, root := range roots {
		add(&resp.Authorities, authorityStatus(root, "root"))
	}

	issuing, err := a.allIssuingCAs(ctx)
	if err != nil {
		return nil, err
	}
	for _, cert := range issuing {
		add(&resp.Authorities, authorityStatus(cert, "issuing"))
	}

	issued, err := a.listAndPruneCertificates(ctx)
	if err != nil {
		return nil, err
	}
	for _, i := range issued {
		add(&resp.Certificates, certificateStatus(i, roots))
	}
	return resp, nil
}

func certificateStatus(i store.Certificate, roots []*x509.Certificate) *controllerv1.CertificateStatus {
	s := &controllerv1.CertificateStatus{
		Serial: i.Serial, Name: i.Name, Role: i.Role, Issuer: i.Issuer, How: i.How,
		NotBefore: timestamppb.New(i.NotBefore), NotAfter: timestamppb.New(i.NotAfter),
	}
	for _, root := range roots {
		if slices.Contains(i.Roots, pki.RootHash(root)) {
			s.Roots = append(s.Roots, pki.RootHash(root))
		}
	}
	return s
}

func authorityStatus(ca *x509.Certificate, role string) *controllerv1.CertificateStatus {
	return &controllerv1.CertificateStatus{
		Serial: pki.Serial(ca), Name: ca.Subject.CommonName, Role: role, Issuer: ca.Issuer.CommonName, Sha256: pki.RootHash(ca),
		NotBefore: timestamppb.New(ca.NotBefore), NotAfter: timestamppb.New(ca.NotAfter),
	}
}

// recordCertificates records the certificates of the caller and of this controller. The store lacks them if the
// root issued them.
func (a *Authority) recordCertificates(ctx context.Context) error {
	if err := a.store.Certificates.Put(ctx, a.issuedRecord(a.creds.PresentedChain(), a.creds.Identity(), "own")); err != nil {
		return err
	}
	p, ok := peer.FromContext(ctx)
	if !ok || rpc.CertificateOf(p) == nil {
		return nil // a call within the process
	}
	id, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return err
	}
	return a.store.Certificates.Put(ctx, a.issuedRecord(rpc.PeerCertificates(p), id, "seen"))
}

// RecordCaller records the certificate of a caller, once and in the background.
func (a *Authority) RecordCaller(ctx context.Context) {
	p, ok := peer.FromContext(ctx)
	if !ok || rpc.CertificateOf(p) == nil {
		return
	}
	id, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return
	}

	seen := a.issuedRecord(rpc.PeerCertificates(p), id, "seen")
	key := seen.Serial + " " + strings.Join(seen.Roots, " ")
	a.mu.Lock()
	known := a.callers[key]
	a.callers[key] = true
	a.mu.Unlock()
	if known {
		return
	}

	a.controller.Go(func(life context.Context) {
		if err := a.store.Certificates.Put(life, seen); err != nil {
			a.log.Debug("caller not stored", "error", err)
			a.mu.Lock()
			delete(a.callers, key)
			a.mu.Unlock()
		}
	})
}

// issuedRecord returns the record of a certificate that was presented with its chain.
func (a *Authority) issuedRecord(shown []*x509.Certificate, id pki.Identity, how string) store.Certificate {
	return newCertificateRecord(a.creds.RootsOf(shown), shown[0], id, how)
}

// newCertificateRecord returns the record of a certificate that chains to the roots with these hashes.
func newCertificateRecord(roots []string, cert *x509.Certificate, id pki.Identity, how string) store.Certificate {
	return store.Certificate{
		Roots:  roots,
		Serial: pki.Serial(cert), Name: id.Name, Role: id.Role, Issuer: cert.Issuer.CommonName,
		NotBefore: cert.NotBefore.UTC(), NotAfter: cert.NotAfter.UTC(), How: how,
	}
}

// listAndPruneCertificates returns the recorded certificates, sorted by role and name and then newest first. It deletes the records
// of certificates that can no longer be renewed.
func (a *Authority) listAndPruneCertificates(ctx context.Context) ([]store.Certificate, error) {
	all, err := a.store.Certificates.All(ctx)
	if err != nil {
		return nil, err
	}

	var kept []store.Certificate
	for _, i := range all {
		if a.now().Sub(i.NotAfter) <= renewalGrace {
			kept = append(kept, i)
			continue
		}
		if err := a.store.Certificates.Delete(ctx, i.Serial); err != nil {
			return nil, err
		}
	}

	slices.SortFunc(kept, func(a, b store.Certificate) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name), b.NotBefore.Compare(a.NotBefore), cmp.Compare(a.Serial, b.Serial))
	})
	return kept, nil
}

// unrevokedCertificates returns the recorded certificates that are not revoked.
func (a *Authority) unrevokedCertificates(ctx context.Context) ([]store.Certificate, error) {
	all, err := a.listAndPruneCertificates(ctx)
	if err != nil {
		return nil, err
	}
	list := a.creds.Revocations()
	return slices.DeleteFunc(all, func(i store.Certificate) bool { return list.Has(i.Serial) }), nil
}

// usableCertificates returns the certificates of a subject that are not revoked. It includes expired ones, because
// they can be renewed.
func (a *Authority) usableCertificates(ctx context.Context, role, name string) ([]store.Certificate, error) {
	all, err := a.unrevokedCertificates(ctx)
	return slices.DeleteFunc(all, func(i store.Certificate) bool { return i.Role != role || i.Name != name }), err
}
