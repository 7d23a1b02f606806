package authority

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/remediation"
)

// revokeAllBut revokes all certificates of a name except one, and returns their serial numbers. It repeats until
// none is left, because a certificate may be renewed at the same moment.
func (a *Authority) revokeAllBut(ctx context.Context, role, name, but string) ([]string, error) {
	var all []string
	for {
		usable, err := a.usableCertificates(ctx, role, name)
		if err != nil {
			return nil, err
		}

		var serials []string
		for _, i := range usable {
			if i.Serial != but {
				serials = append(serials, i.Serial)
			}
		}
		if len(serials) == 0 {
			return all, nil
		}

		added, err := a.revokeSerials(ctx, serials...)
		if err != nil {
			return nil, err
		}
		all = append(all, added...)
	}
}

// revokeSerial revokes the certificate whose serial number begins with typed.
func (a *Authority) revokeSerial(ctx context.Context, typed string, resp *controllerv1.RevokeCertificateResponse) error {
	serial, err := a.resolveSerial(ctx, typed)
	if err != nil {
		return err
	}
	if err := a.checkRevocable(serial); err != nil {
		return err
	}
	if resp.Serials, err = a.revokeSerials(ctx, serial); err != nil {
		return err
	}
	return a.revokeGrantsOfSerial(ctx, serial, resp)
}

// revokeAdmin revokes admin@NAME and its grants. Grants can be left from certificates that were revoked before.
func (a *Authority) revokeAdmin(ctx context.Context, admin string, resp *controllerv1.RevokeCertificateResponse) (err error) {
	resp.Serials, err = a.revokeSubject(ctx, admin)
	if err != nil && !errors.Is(err, errdefs.ErrNotFound) {
		return err
	}
	if err := a.revokeGrants(ctx, admin, resp); err != nil {
		return remediation.Errorf("%s is revoked, but some of their sessions and tokens are still valid: %w; %v", admin, err, remediation.Revoke.To("to revoke them", admin))
	}
	if hasRevokedSessionOrToken(resp) {
		return nil
	}
	return err
}

// revokeSubject revokes all certificates of ROLE@NAME. For a controller, it also revokes the issuing CA, unless a
// subject still depends on it.
func (a *Authority) revokeSubject(ctx context.Context, subject string) ([]string, error) {
	role, name, _ := strings.Cut(subject, "@")
	if own := a.creds.Identity(); role == own.Role && name == own.Name {
		return nil, a.checkRevocable(pki.Serial(a.creds.Leaf()))
	}

	// Delete the tokens first, because the subject could enrol again with one of them.
	if err := a.deleteUnusedTokens(ctx, role, name); err != nil {
		return nil, err
	}

	serials, err := a.revokeAllBut(ctx, role, name, "")
	if err == nil && role == pki.RoleController {
		var ca []string
		var needed string
		ca, needed, err = a.revokeIssuingCA(ctx, name)
		serials = append(serials, ca...)
		if err == nil && len(serials) == 0 && needed != "" {
			return nil, errdefs.Errorf(errdefs.ErrNotFound, "the certificates of %s were already revoked; %s", subject, needed)
		}
	}

	if err == nil && len(serials) == 0 {
		err = errdefs.Errorf(errdefs.ErrNotFound, "%s has no valid certificate; %v", subject, remediation.Trust.See())
	}
	return serials, err
}

// fullSerialDigits is the number of hex digits from which a serial number counts as complete. Ours
// have 128 random bits.
const fullSerialDigits = 24

// resolveSerial returns the full serial number for the prefix that a person typed. It accepts an unknown number
// only if that is complete, because it may belong to a certificate that we have never seen. A typo must not look
// like a successful revocation.
func (a *Authority) resolveSerial(ctx context.Context, typed string) (string, error) {
	serial := pki.NormalizeSerial(typed)
	if serial == "" || strings.Trim(serial, "0123456789abcdef") != "" {
		return "", errdefs.Errorf(errdefs.ErrInvalid, "%q is neither the serial number of a certificate nor ROLE@NAME; %v", typed, remediation.Trust.See())
	}
	known, err := a.subjectsBySerial(ctx)
	if err != nil {
		return "", err
	}

	var meant, names []string
	for k, of := range known {
		if k == serial {
			return serial, nil
		}
		if strings.HasPrefix(k, serial) {
			meant = append(meant, k)
			names = append(names, k+" ("+of+")")
		}
	}

	switch {
	case len(meant) == 1:
		return meant[0], nil
	case len(meant) > 1:
		slices.Sort(names)
		return "", errdefs.Errorf(errdefs.ErrInvalid, "%s is ambiguous, because it matches %d serial numbers: %s", typed, len(meant), strings.Join(names, ", "))
	case len(serial) < fullSerialDigits:
		return "", errdefs.Errorf(errdefs.ErrNotFound, "no certificate with serial number %s is known; %v", typed, remediation.Trust.See())
	}
	return serial, nil
}

// subjectsBySerial returns the subjects of all known certificates, issuing CAs and roots.
func (a *Authority) subjectsBySerial(ctx context.Context) (map[string]string, error) {
	issued, err := a.listAndPruneCertificates(ctx)
	if err != nil {
		return nil, err
	}
	authorities, err := a.allIssuingCAs(ctx)
	if err != nil {
		return nil, err
	}
	roots, err := a.trustedRoots()
	if err != nil {
		return nil, err
	}

	subjects := make(map[string]string)
	for _, i := range issued {
		subjects[i.Serial] = i.Role + "@" + i.Name
	}
	for _, ca := range append(authorities, roots...) {
		subjects[pki.Serial(ca)] = ca.Subject.CommonName
	}
	return subjects, nil
}

// deleteUnusedTokens deletes the tokens for a name that nobody has used yet.
func (a *Authority) deleteUnusedTokens(ctx context.Context, role, name string) error {
	all, err := a.listAndPruneTokens(ctx)
	if err != nil {
		return err
	}
	for _, t := range all {
		if t.Role == role && t.Name == name && t.UsedBy == "" {
			if err := a.store.Tokens.Delete(ctx, t.ID); err != nil {
				return err
			}
			a.log.Info("token dropped: its holder was revoked", "token", t.ID, "name", name, "role", role)
		}
	}
	return nil
}

// revokeIssuingCA revokes the issuing CA of a removed controller, whose key could issue certificates for anybody.
// That also invalidates every certificate that the CA signed. So the CA stays valid while it has signed some
// subject's latest certificate; needed then names that subject.
func (a *Authority) revokeIssuingCA(ctx context.Context, name string) (serials []string, needed string, err error) {
	cas, err := a.allIssuingCAs(ctx)
	if err != nil {
		return nil, "", err
	}
	title := pki.IssuingName(name, a.fleet)
	i := slices.IndexFunc(cas, func(ca *x509.Certificate) bool { return ca.Subject.CommonName == title })
	if i < 0 || a.creds.Revocations().Has(pki.Serial(cas[i])) {
		return nil, "", nil
	}

	notRevoked, err := a.unrevokedCertificates(ctx)
	if err != nil {
		return nil, "", err
	}
	last := ""
	for _, cert := range notRevoked {
		subject := cert.Role + "@" + cert.Name
		if subject == last {
			continue
		}
		last = subject
		if cert.Issuer == title {
			return nil, fmt.Sprintf("its issuing CA stays valid, because it signed the certificate of %s; %v",
				subject, remediation.Revoke.To("try again after that certificate is renewed, or revoke the CA and everything it signed", pki.Serial(cas[i]))), nil
		}
	}

	// This also revokes the CA's certificates from other roots, which have the same serial number.
	serials, err = a.revokeSerials(ctx, pki.Serial(cas[i]))
	return serials, "", err
}

// revocationTimeout bounds a revocation, whose caller may be gone.
const revocationTimeout = 10 * time.Second

// RevokeCertificate revokes one certificate, or all of a subject. It continues if the caller disconnects, because
// the caller's own certificate may be among them.
func (a *Authority) RevokeCertificate(ctx context.Context, req *controllerv1.RevokeCertificateRequest) (*controllerv1.RevokeCertificateResponse, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), revocationTimeout)
	defer cancel()

	resp := new(controllerv1.RevokeCertificateResponse)
	var err error
	switch subject := req.GetHolder(); {
	case subject == "":
		err = a.revokeSerial(ctx, req.GetSerial(), resp)
	case req.GetSerial() != "" || !strings.Contains(subject, "@"):
		err = errdefs.Errorf(errdefs.ErrInvalid, "%q: give either a serial number or ROLE@NAME", subject)
	case strings.HasPrefix(subject, pki.RoleAdmin+"@"):
		err = a.revokeAdmin(ctx, subject, resp)
	case req.GetRemovesHost() && strings.HasPrefix(subject, pki.RoleAgent+"@"):
		resp.Serials, err = a.revokeHost(ctx, strings.TrimPrefix(subject, pki.RoleAgent+"@"))
	default:
		resp.Serials, err = a.revokeSubject(ctx, subject)
	}
	if err != nil {
		return nil, err
	}

	resp.Number = a.creds.Revocations().Number()
	return resp, nil
}

// checkRevocable refuses to revoke a root, or our own certificate or issuing CA. No peer accepts a CRL that a
// revoked CA signed, nor any later CRL.
func (a *Authority) checkRevocable(serial string) error {
	roots, err := a.trustedRoots()
	if err != nil {
		return err
	}
	for _, root := range roots {
		if pki.Serial(root) == serial {
			return errdefs.Errorf(errdefs.ErrRefused, "%s is the root %q, on which all certificates depend; %v",
				serial, root.Subject.CommonName, remediation.RotateCA.To("to replace it"))
		}
	}

	ca := a.issuing.currentCA()
	ownCertificate := pki.Serial(a.creds.Leaf()) == serial
	ownCA := ca != nil && pki.Serial(ca.Certificate()) == serial
	if !ownCertificate && !ownCA {
		return nil
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%s belongs to %s, which you are connected to; a controller cannot revoke itself, and the only controller cannot be removed; %v",
		serial, a.creds.Identity(), remediation.RemoveHost.To("to remove it through another controller", "HOST"))
}

// RevokeOtherControllers revokes the certificates of all other controllers. A controller that was set up from a backup
// calls it, because a change of roots would wait for the others.
func (a *Authority) RevokeOtherControllers(ctx context.Context) error {
	all, err := a.unrevokedCertificates(ctx)
	if err != nil {
		return err
	}
	var serials []string
	for _, cert := range all {
		if cert.Role == pki.RoleController && cert.Serial != pki.Serial(a.creds.Leaf()) {
			serials = append(serials, cert.Serial)
		}
	}
	_, err = a.revokeSerials(ctx, serials...)
	return err
}
