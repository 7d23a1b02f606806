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

// beyondRevocation lists what an admin may have, and no revocation ends.
const beyondRevocation = `This does not end:
  - a kubeconfig, a k3s token or a backup that it has fetched: see SECURITY.md
  - its key in sshKeys: remove that from the Spec, then: hlctl apply
  - the hosts and people that it has added; to see them: hlctl trust
  - what it has changed in guests and on hosts; to see its commands: hlctl audit
`

// printGrants says what has ended with an admin, and what has not. It prints nothing for other roles.
func printGrants(out io.Writer, resp *controllerv1.RevokeCertificateResponse) {
	if admin := resp.GetRemainingAdmin(); admin != "" {
		fmt.Fprintf(out, "%s has another certificate, so its sessions and tokens stay.\nTo end them all: hlctl trust revoke %[1]s\n", admin)
	}
	if resp.GetAdmin() == "" {
		return
	}
	for _, g := range grantsOf(resp) {
		if g.Ended {
			fmt.Fprintf(out, "Ended: the %s %s for %s (%s).\n", g.Kind, g.ID, g.Name, g.Role)
		} else {
			fmt.Fprintf(out, "Already used: the token %s for %s (%s).\n", g.ID, g.Name, g.Role)
		}
	}
	fmt.Fprint(out, beyondRevocation)
}
