package trust

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/durable"
	"github.com/homeiac/homelab/internal/pki"
	"github.com/homeiac/homelab/internal/rpc"
	"github.com/homeiac/homelab/internal/textfile"
)

func trustRenewCommand(env *command.Env) *cobra.Command {
	var root, key, name, role string
	var life time.Duration
	cmd := &cobra.Command{
		Use: "renew", Short: "Renew your certificate, with the root key", Args: cobra.NoArgs,
		Long: `renew creates a new key and certificate for you, signed with the root key. It needs no
controller, and also works when the old ones are lost or expired. It asks for the
passphrase of the root key; without a terminal, it reads it from the first line of
standard input.

Without the root key, run hl-controller issue-admin as root on the controller's host.`,
		Example: "  hlctl trust renew\n  hlctl trust renew --root-key /media/usb/root-ca.key --root-cert /media/usb/root-ca.pem",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if life <= 0 {
				// The new key would replace a key that may still work.
				return fmt.Errorf("--life %s: the certificate would already have expired; use for example --life 8760h", life)
			}
			c, err := env.LoadContext()
			if err != nil {
				return err
			}
			ca, err := LoadRoot(cmd.Context(), env, cmp.Or(root, c.Beside(RootCertFile)), cmp.Or(key, c.Beside(RootKeyFile)), "")
			if errors.Is(err, os.ErrNotExist) {
				err = fmt.Errorf("%w; name the root's files "+rootHint, err)
			}
			if err != nil {
				return err
			}
			id := pki.Identity{Role: role, Name: name}
			if old, err := rpc.LoadTLS(c.CA, c.Cert, c.Key); err == nil && name == "" {
				id = old.Identity()
				if cmd.Flags().Changed("role") {
					id.Role = role
				}
			}
			if id.Name == "" {
				return fmt.Errorf("%s cannot be read, so your name is unknown; add --name NAME", c.Cert)
			}
			return renewWith(env, ca, id, life, c)
		},
	}
	cmd.Flags().StringVar(&root, "root-cert", "", "the root certificate (default "+RootCertFile+" next to the configuration)")
	cmd.Flags().StringVar(&key, "root-key", "", "the root key (default "+RootKeyFile+" next to the configuration)")
	cmd.Flags().StringVar(&name, "name", "", "the name in the certificate (default as before)")
	cmd.Flags().StringVar(&role, "role", pki.RoleAdmin, "admin or viewer (default as before, unless you give a name)")
	cmd.Flags().DurationVar(&life, "life", 365*24*time.Hour, "how long it is valid")
	return cmd
}

func renewWith(env *command.Env, ca *pki.CA, id pki.Identity, life time.Duration, c client.Context) error {
	if id.Role != pki.RoleAdmin && id.Role != pki.RoleViewer {
		return fmt.Errorf("role %q: choose admin or viewer; hosts renew their certificates by themselves", id.Role)
	}
	if err := trustRoot(c.CA, ca); err != nil {
		return err
	}
	pair, err := ca.Issue(pki.Identity{Role: id.Role, Name: id.Name}, life, time.Now())
	if err != nil {
		return err
	}
	if err := pair.Write(c.Cert, c.Key); err != nil {
		return err
	}
	creds, err := rpc.LoadTLS(c.CA, c.Cert, c.Key)
	if err != nil {
		return err
	}
	until := terminal.TimeOrNull(creds.NotAfter())
	return env.Print(map[string]any{"cert": c.Cert, "key": c.Key, "notAfter": until}, func() {
		fmt.Fprintf(env.Out, "%s has a new certificate until %s: %s\n", id, terminal.Day(creds.NotAfter(), false), c.Cert)
	})
}

// trustRoot makes sure that the bundle trusts a root. The bundle may have been lost with the certificate, or may be
// older than a rotation.
func trustRoot(bundle string, ca *pki.CA) error {
	if !ca.IsRoot() {
		return nil
	}
	have, err := textfile.ReadRaw(bundle)
	if errors.Is(err, os.ErrNotExist) {
		return os.WriteFile(bundle, ca.Cert(), 0o600)
	}
	if err != nil {
		return err
	}
	roots, err := pki.ParseRoots(have, ca.Fleet())
	if err != nil {
		return fmt.Errorf("%s: %w", bundle, err)
	}
	if slices.ContainsFunc(roots, ca.Certificate().Equal) {
		return nil
	}
	// No peer trusts a root that was replaced, and its key may be stolen.
	for _, root := range roots {
		if ca.Certificate().NotBefore.Before(root.NotBefore) {
			return fmt.Errorf("the root %q was replaced by %q, and is no longer trusted; name the files of the new root "+rootHint+" (if the new one was never used, remove %s first)",
				ca.Certificate().Subject.CommonName, root.Subject.CommonName, bundle)
		}
	}
	// Replace the old roots, because their keys may be stolen. Controllers chain to the new root as soon as the
	// fleet trusts it.
	return durable.Write(bundle, pki.EncodeBundle(pki.BundleNumber(have), []*x509.Certificate{ca.Certificate()}))
}
