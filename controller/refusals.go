package controller

import (
	"strings"

	"github.com/homeiac/homelab/controller/authority"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/errdefs"
)

// refused writes refused calls that need no certificate into audit and log: the first of
// each source and reason at once, and then once a minute how many more there were.
func (c *Controller) refused(r authority.Refusal) {
	key := r.Source + " " + r.Call
	if r.Call == "Enrol" {
		// Of few kinds. What is wrong with a certificate is in words that a stranger
		// chooses, who could fill the audit with them.
		key += " " + r.Reason
	}
	write := func(a store.AuditEntry) func(int) {
		return func(count int) {
			a.Time, a.Result, a.Count = c.Now().UTC(), string(errdefs.ErrDenied), count
			a.Ended = a.Time
			c.appendAct(a)
		}
	}
	a := store.AuditEntry{Who: "stranger at " + word(r.Source), Method: strings.ToLower(r.Call), Text: cut(r.Reason, auditText)}
	if r.Who != "" {
		a.What, a.On = "as "+word(r.Who), holders(r.Who)
	}
	c.refusals.Report(key, write(a), write(store.AuditEntry{Who: "strangers", Method: a.Method, Text: "from too many addresses to name them"}))
}
