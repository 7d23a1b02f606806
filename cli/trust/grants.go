package trust

import (
	"fmt"
	"io"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// grant is access that a revoked admin had given.
type grant struct {
	Kind string `json:"kind"` // session, link or token
	ID   string `json:"id"`
	Name string `json:"name"`
	Role string `json:"role"`
	// Ended is false for a token that a host has used.
	Ended bool `json:"ended"`
}

func grantsOf(resp *controllerv1.RevokeCertificateResponse) []grant {
	all := []grant{}
	for _, s := range resp.GetSessions() {
		kind := "session"
		if s.GetOpened() == nil {
			kind = "link"
		}
		all = append(all, grant{Kind: kind, ID: s.GetId(), Name: s.GetName(), Role: s.GetRole(), Ended: true})
	}
	for _, t := range resp.GetTokens() {
		all = append(all, grant{Kind: "token", ID: t.GetId(), Name: t.GetName(), Role: t.GetRole(), Ended: t.GetUsed() == nil})
	}
	return all
}

// beyondRevocation lists the access that an admin may still have after a revocation.
const beyondRevocation = `The revocation does not affect:
  - kubeconfigs, k3s tokens or backups that this admin fetched (see SECURITY.md)
  - the admin's key in sshKeys; remove it from the Spec, then run: hlctl apply
  - hosts and users that the admin added; to list them: hlctl trust
  - the admin's changes to guests and hosts; to list the commands: hlctl audit
`

// printGrants says what was revoked together with an admin, and what was not. It prints nothing for other roles.
func printGrants(out io.Writer, resp *controllerv1.RevokeCertificateResponse) {
	if admin := resp.GetRemainingAdmin(); admin != "" {
		fmt.Fprintf(out, "%s has another certificate, so their sessions and tokens remain valid.\nTo revoke them all: hlctl trust revoke %[1]s\n", admin)
	}
	if resp.GetAdmin() == "" {
		return
	}
	for _, g := range grantsOf(resp) {
		if g.Ended {
			fmt.Fprintf(out, "Also revoked: the %s %s for %s (%s).\n", g.Kind, g.ID, g.Name, g.Role)
		} else {
			fmt.Fprintf(out, "Already used: the token %s for %s (%s).\n", g.ID, g.Name, g.Role)
		}
	}
	fmt.Fprint(out, beyondRevocation)
}
