package trust

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/text/human"
)

func trustRevokeCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "revoke SERIAL|ROLE@NAME", Short: "Revoke certificates permanently", Args: cobra.ExactArgs(1),
		Long: `revoke revokes one certificate by a prefix of its serial number, or all certificates and
unused tokens of a user or host (agent@pve4). Within seconds, all hosts reject those
certificates and close their connections. Offline hosts receive the revocation before
they accept a call. You cannot undo this. To add a host again: hlctl token create HOST

Revoking an admin's last certificate also revokes the browser sessions, links and unused
tokens that the admin created. revoke lists them, and lists what it cannot revoke, such
as a kubeconfig.

Revoking a controller also revokes its issuing CA, unless other certificates depend on
that CA. In that case, revoke prints the next steps. You cannot revoke the only
controller or a root. To replace the root: hlctl trust rotate-ca`,
		Example: "  hlctl trust revoke viewer@ci\n  hlctl trust revoke agent@pve4\n  hlctl trust revoke 3f2a9c41d07e",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := env.ConnectToAnyVersion(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()

			req := &controllerv1.RevokeCertificateRequest{Serial: args[0]}
			if strings.Contains(args[0], "@") {
				req = &controllerv1.RevokeCertificateRequest{Holder: args[0]}
			}
			resp, err := client.Ask(cmd.Context(), c.RevokeCertificate, req)
			if err != nil {
				own, gone := ownRevokedCertificate(cmd.Context(), env, c, args[0], err)
				if !gone {
					return err
				}
				return env.Print(map[string]any{"serials": []string{own}, "number": nil}, func() {
					env.Printf("Revoked, including your own certificate: %s. To get a new certificate: %s\n", own, client.RenewHint)
					fmt.Fprint(env.Out, beyondRevocation)
				})
			}

			doc := map[string]any{"serials": append([]string{}, resp.GetSerials()...), "number": resp.GetNumber()}
			if resp.GetAdmin() != "" {
				doc["grants"] = grantsOf(resp)
			}
			var needed string
			if name, ok := strings.CutPrefix(args[0], pki.RoleController+"@"); ok {
				trust, err := client.Ask(cmd.Context(), c.Trust, &controllerv1.TrustRequest{})
				if err != nil {
					return err
				}
				needed = IssuingCAHint(trust, name)
			}

			return env.Print(doc, func() {
				if needed != "" {
					defer env.Println(needed)
				}
				if len(resp.GetSerials()) == 0 {
					env.Println("It was already revoked.")
				} else {
					env.Printf("Revoked: %s. The revocation list is now at version %d.\n", strings.Join(resp.GetSerials(), ", "), resp.GetNumber())
				}
				printGrants(env.Out, resp)
			})
		},
	}
}

// ownRevokedCertificate reports whether a failed call has revoked the user's own certificate, which cuts the connection before
// the answer. own is that certificate's serial number.
func ownRevokedCertificate(ctx context.Context, env *command.Env, c *client.Controller, asked string, err error) (own string, gone bool) {
	_, creds, load := env.Credentials()
	if load != nil || !errors.Is(err, errdefs.ErrUnavailable) {
		return "", false
	}
	own = pki.Serial(creds.Leaf())
	id := creds.Identity()
	if asked != id.Role+"@"+id.Name && !strings.HasPrefix(own, pki.NormalizeSerial(asked)) {
		return own, false
	}
	// Ask the same controller, because another may not know of the revocation.
	ctx, cancel := context.WithTimeout(ctx, client.ProbeTimeout)
	defer cancel()
	_, err = c.Version(ctx, &controllerv1.VersionRequest{Revocations: creds.Revocations().Number()})
	return own, errors.Is(err, errdefs.ErrDenied)
}

// IssuingCAHint says what to do if a removed controller's issuing CA stays valid, because it signed certificates of
// other subjects. Otherwise it returns "".
func IssuingCAHint(trust *controllerv1.TrustResponse, controller string) string {
	for _, ca := range trust.GetAuthorities() {
		if ca.GetRevoked() != nil || !strings.HasPrefix(ca.GetName(), pki.IssuingName(controller, "")) {
			continue
		}

		var subjects []string
		last := ""
		for _, s := range trust.GetCertificates() { // sorted by subject, newest first
			subject := s.GetRole() + "@" + s.GetName()
			if subject == last || s.GetRevoked() != nil {
				continue
			}
			last = subject
			if s.GetIssuer() == ca.GetName() {
				subjects = append(subjects, subject)
			}
		}

		return fmt.Sprintf("The controller's issuing CA stays valid, because it signed the certificates of %s. If its key may be compromised: hlctl trust rotate-ca\nOtherwise, after those certificates are renewed: hlctl trust revoke controller@%s",
			human.Enumerate(subjects), controller)
	}
	return ""
}
