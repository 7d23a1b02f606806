package store

import (
	"context"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/xslices"
)

// Certificate is the record of an issued certificate.
type Certificate struct {
	// Serial is in hex. Name and Role identify the certificate's user.
	Serial string `json:"serial"`
	Name   string `json:"name"`
	Role   string `json:"role"`
	// Issuer is the name of the signing CA.
	Issuer    string    `json:"issuer"`
	NotBefore time.Time `json:"notBefore"`
	NotAfter  time.Time `json:"notAfter"`
	// How tells people how the controller learned of the certificate.
	How string `json:"how"`
	// Roots are the hashes of the roots that the certificate is known to chain to. It is empty if that was not
	// checked.
	Roots []string `json:"roots,omitempty"`
}

// CertificateTable holds a record for each known certificate.
type CertificateTable struct{ db *db }

// Put stores a certificate. If the certificate is stored already, Put only adds to its roots.
func (t CertificateTable) Put(ctx context.Context, i Certificate) error {
	key := issuedPrefix + i.Serial
	for range 3 {
		old, err := t.db.get(ctx, key)
		if err != nil {
			return err
		}

		if old.rev != 0 {
			was, err := decode[Certificate](old)
			if err != nil {
				return err
			}

			more := xslices.Without(i.Roots, func(r string) bool { return slices.Contains(was.Roots, r) })
			if len(more) == 0 {
				return nil
			}
			was.Roots = append(was.Roots, more...)
			i = was
		}

		if ok, err := t.db.replaceJSON(ctx, "write a certificate", old, i); ok || err != nil {
			return err
		}
	}
	return nil // other controllers are storing the same certificate
}

// Delete removes the record of a certificate.
func (t CertificateTable) Delete(ctx context.Context, serial string) error {
	return t.db.deleteKeys(ctx, nil, "forget a certificate", issuedPrefix+serial)
}

// All returns the records of all certificates.
func (t CertificateTable) All(ctx context.Context) ([]Certificate, error) {
	return t.db.listRecords(ctx, issuedPrefix, decode[Certificate])
}
