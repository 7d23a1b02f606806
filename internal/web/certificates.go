package web

import (
	"net/http"
	"slices"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// certificateRow is one certificate of the fleet.
type certificateRow struct {
	Holder, Role, Issuer, Ends, Left, Serial string
	State                                    state
}

// certificatesView lists the CAs, and the latest certificate of each holder.
type certificatesView struct{ Authorities, Holders []certificateRow }

func (s *site) certificates(r *http.Request) (any, error) {
	resp, err := s.Client.Trust(r.Context(), &controllerv1.TrustRequest{})
	if err != nil {
		return nil, err
	}
	v := certificatesView{Authorities: newCertificateRows(resp.GetAuthorities(), s.Now())}
	seen := map[string]bool{}
	latest := slices.DeleteFunc(slices.Clone(resp.GetCertificates()), func(c *controllerv1.CertificateStatus) bool {
		holder := c.GetRole() + "@" + c.GetName()
		again := seen[holder]
		seen[holder] = true
		return again
	})
	v.Holders = newCertificateRows(latest, s.Now())
	return v, nil
}

func newCertificateRows(list []*controllerv1.CertificateStatus, now time.Time) []certificateRow {
	rows := make([]certificateRow, 0, len(list))
	for _, c := range list {
		ends := timeOf(c.GetNotAfter())
		row := certificateRow{
			Holder: c.GetName(), Role: c.GetRole(), Issuer: c.GetIssuer(), Ends: ends.Local().Format(time.DateOnly), Left: ago(now, ends),
			Serial: c.GetSerial(), State: state{"valid", good},
		}
		switch whole := ends.Sub(timeOf(c.GetNotBefore())); {
		case c.GetRevoked() != nil:
			row.State, row.Left = state{"revoked", bad}, ""
		case !ends.After(now):
			row.State, row.Left = state{"ended", bad}, ""
		case ends.Sub(now) < whole/6:
			row.State = state{"ends soon", warn}
		}
		rows = append(rows, row)
	}
	return rows
}
