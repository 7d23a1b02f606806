package authority

import (
	"context"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pki"
)

// revokeAllBut revokes all certificates of a name but one, and returns their serial numbers.
// It looks again until no other is left, since one may be renewed at the same moment.
func (a *Authority) revokeAllBut(ctx context.Context, role, name, but string) ([]string, error) {
	var all []string
	for {
		held, err := a.validOf(ctx, role, name)
		if err != nil {
			return nil, err
		}
		var serials []string
		for _, i := range held {
			if i.Serial != but {
				serials = append(serials, i.Serial)
			}
		}
		if len(serials) == 0 {
			return all, nil
		}
		added, err := a.revoke(ctx, serials...)
		if err != nil {
			return nil, err
		}
		all = append(all, added...)
	}
}

// revokeSerial revokes the certificate with a serial number, of which the beginning is enough.
func (a *Authority) revokeSerial(ctx context.Context, typed string) ([]string, error) {
	serial, err := a.resolveSerial(ctx, typed)
	if err != nil {
		return nil, err
	}
	if err := a.checkRevocable(serial); err != nil {
		return nil, err
	}
	return a.revoke(ctx, serial)
}

// revokeHolder revokes all certificates of ROLE@NAME, and a controller's issuing CA as soon as
// nobody needs it.
func (a *Authority) revokeHolder(ctx context.Context, holder string) ([]string, error) {
	role, name, _ := strings.Cut(holder, "@")
	if own := a.creds.Identity(); role == own.Role && name == own.Name {
		return nil, a.checkRevocable(pki.Serial(a.creds.Leaf()))
	}
	// The tokens first: with one of them the holder would get in again.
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
			return nil, errdefs.Errorf(errdefs.ErrNotFound, "the certificates of %s were already revoked; %s", holder, needed)
		}
	}
	if err == nil && len(serials) == 0 {
		err = errdefs.Errorf(errdefs.ErrNotFound, "%s has no valid certificate; see: hlctl trust", holder)
	}
	return serials, err
}

// fullSerial is the number of hex digits from which a serial number counts as complete. Ours
// have 128 random bits.
const fullSerial = 24

// resolveSerial returns the serial number that a person typed, or the beginning of. An
// unknown one is accepted only when it is complete: it may be of a certificate that we have
// never seen. A mistyped one must not look like a successful revocation.
func (a *Authority) resolveSerial(ctx context.Context, typed string) (string, error) {
	serial := pki.NormalizeSerial(typed)
	if serial == "" || strings.Trim(serial, "0123456789abcdef") != "" {
		return "", errdefs.Errorf(errdefs.ErrInvalid, "%q is neither the serial number of a certificate nor ROLE@NAME; see: hlctl trust", typed)
	}
	issued, err := a.issued(ctx)
	if err != nil {
		return "", err
	}
	authorities, err := a.allIssuingCAs(ctx)
	if err != nil {
		return "", err
	}
	roots, err := a.roots()
	if err != nil {
		return "", err
	}
	known := make(map[string]string) // who it is of
	for _, i := range issued {
		known[i.Serial] = i.Role + "@" + i.Name
	}
	for _, ca := range append(authorities, roots...) {
		known[pki.Serial(ca)] = ca.Subject.CommonName
	}
	var meant, names []string
	for k, of := range known {
		if k == serial {
			return serial, nil
		}
		if strings.HasPrefix(k, serial) {
			meant, names = append(meant, k), append(names, k+" ("+of+")")
		}
	}
	switch {
	case len(meant) == 1:
		return meant[0], nil
	case len(meant) > 1:
		slices.Sort(names)
		return "", errdefs.Errorf(errdefs.ErrInvalid, "%s is the beginning of %d serial numbers: %s", typed, len(meant), strings.Join(names, ", "))
	case len(serial) < fullSerial:
		return "", errdefs.Errorf(errdefs.ErrNotFound, "no certificate with serial number %s is known; see: hlctl trust", typed)
	}
	return serial, nil
}

// deleteUnusedTokens deletes the tokens for a name that nobody has used yet.
func (a *Authority) deleteUnusedTokens(ctx context.Context, role, name string) error {
	all, err := a.tokens(ctx)
	if err != nil {
		return err
	}
	for _, t := range all {
		if t.Role == role && t.Name == name && t.UsedBy == "" {
			if err := a.store.Tokens.Forget(ctx, t.ID); err != nil {
				return err
			}
			a.log.Info("token dropped: its holder was revoked", "token", t.ID, "name", name, "role", role)
		}
	}
	return nil
}

// allIssuingCAs returns the certificates of the issuing CAs of all controllers, ours first.
func (a *Authority) allIssuingCAs(ctx context.Context) ([]*x509.Certificate, error) {
	return a.issuingCAs(ctx, a.issuing.current())
}

// issuingCAs returns the certificates of our issuing CA, and those of the other controllers'.
func (a *Authority) issuingCAs(ctx context.Context, own *pki.CA) ([]*x509.Certificate, error) {
	var all []*x509.Certificate
	if own != nil {
		all = append(all, own.Certificates()...)
	}
	told, err := a.store.Trust.IssuingCAs(ctx)
	if err != nil {
		return nil, err
	}
	roots, err := a.roots()
	if err != nil {
		return nil, err
	}
	for _, i := range told {
		for _, cert := range parseCertificates(i.Certificates) {
			// Those of roots that are gone count for nothing.
			if !slices.ContainsFunc(all, cert.Equal) && issuerOf(cert, roots) >= 0 {
				all = append(all, cert)
			}
		}
	}
	return all, nil
}

// revokeIssuingCA revokes the issuing CA of a removed controller: its key can issue
// certificates for anybody. All certificates that it has signed become invalid too. So it
// stays while somebody's latest certificate is one of those; needed names that holder, and is
// empty otherwise.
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
	notRevoked, err := a.notRevoked(ctx)
	if err != nil {
		return nil, "", err
	}
	last := ""
	for _, cert := range notRevoked {
		holder := cert.Role + "@" + cert.Name
		if holder == last {
			continue
		}
		if last = holder; cert.Issuer == title {
			return nil, fmt.Sprintf("its issuing CA stays valid, because it signed the certificate of %s; run this again when that is renewed, or revoke the CA and everything it signed: hlctl trust revoke %s", holder, pki.Serial(cas[i])), nil
		}
	}
	// Another one of its name and serial number is below another root.
	serials, err = a.revoke(ctx, pki.Serial(cas[i]))
	return serials, "", err
}

// Removed returns the hosts whose agents have only revoked certificates. The controller
// observes them no more. A host without a known certificate is not among them: the store may
// have been lost, and an agent with a revoked certificate is denied anyway.
func (a *Authority) Removed(ctx context.Context) map[string]bool {
	list := a.creds.Revocations()
	if list.Number() == 0 {
		return nil
	}
	issued, err := a.store.Certificates.All(ctx)
	if err != nil {
		a.log.Debug("certificates not read", "error", err)
		return nil
	}
	hosts := make(map[string]bool)
	for _, i := range issued {
		if i.Role != pki.RoleAgent {
			continue
		}
		if gone, known := hosts[i.Name]; gone || !known {
			hosts[i.Name] = list.Has(i.Serial)
		}
	}
	maps.DeleteFunc(hosts, func(_ string, gone bool) bool { return !gone })
	return hosts
}
