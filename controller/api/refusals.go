package api

import (
	"strings"

	"github.com/homeiac/homelab/controller/authority"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/errdefs"
)

// AuditRefusal records a refused call that needs no certificate. The first refusal of each source and reason is
// recorded at once. After that, a count is recorded once a minute.
func (s *Service) AuditRefusal(r authority.Refusal) {
	key := r.Source + " " + r.Call
	if r.Call == "Enrol" {
		// Enrol has only a few reasons. The reasons of other calls quote a stranger's certificate, so as keys they
		// would let the stranger fill the audit log.
		key += " " + r.Reason
	}

	write := func(a store.AuditEntry) func(int) {
		return func(count int) {
			a.Time = s.Fleet.Now().UTC()
			a.Result = string(errdefs.ErrDenied)
			a.Count = count
			a.Ended = a.Time
			s.appendAudit(a)
		}
	}

	a := store.AuditEntry{Who: "stranger at " + truncateName(r.Source), Method: strings.ToLower(r.Call), Text: truncateText(r.Reason, maxAuditText)}
	if r.Who != "" {
		a.What = "as " + truncateName(r.Who)
		a.On = subjectTargets(r.Who)
	}
	s.refusals.Report(key, write(a), write(store.AuditEntry{Who: "strangers", Method: a.Method, Text: "from too many addresses to list"}))
}
