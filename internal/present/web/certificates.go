package web

import (
	"net/http"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/xslices"
)

// certificateRow is one certificate of the fleet. Holder is the user or daemon that it identifies.
type certificateRow struct {
	Holder, Role, Issuer, Ends, Left, Serial string
	State                                    state
}

// certificatesView lists the CAs, and the latest certificate of each subject.
type certificatesView struct{ Authorities, Holders []certificateRow }

func (s *site) buildCertificatesView(r *http.Request, fleet *report) (any, error) {
	resp, err := s.Client.Trust(r.Context(), &controllerv1.TrustRequest{})
	if err != nil {
		return nil, err
	}
	v := certificatesView{Authorities: newCertificateRows(fleet, resp.GetAuthorities(), s.Now())}
	seen := map[string]bool{}
	latest := xslices.Without(resp.GetCertificates(), func(c *controllerv1.CertificateStatus) bool {
		subject := c.GetRole() + "@" + c.GetName()
		again := seen[subject]
		seen[subject] = true
		return again
	})
	v.Holders = newCertificateRows(fleet, latest, s.Now())
	return v, nil
}

func newCertificateRows(fleet *report, list []*controllerv1.CertificateStatus, now time.Time) []certificateRow {
	rows := make([]certificateRow, 0, len(list))
	for _, c := range list {
		ends := timeOf(c.GetNotAfter())
		row := certificateRow{Holder: c.GetName(), Role: c.GetRole(), Issuer: c.GetIssuer(), Ends: ends.Local().Format(time.DateOnly), Serial: c.GetSerial()}
		problems := fleet.problemsOfSubject(problem.Certificate, c.GetRole()+"@"+c.GetName())
		switch {
		case c.GetRevoked() != nil:
			row.State = state{"revoked", idle}
		case !ends.After(now):
			row.State = state{"ended", fleet.stateOf(problems, "", false).Class}
		default:
			row.State = fleet.stateOf(problems, "valid", true)
			row.Left = formatAgo(now, ends)
		}
		rows = append(rows, row)
	}
	return rows
}
