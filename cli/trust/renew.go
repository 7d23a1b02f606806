package trust

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

func trustRenewCommand(env *command.Env) *cobra.Command {
	var root rootFiles
	var asked pki.Identity
	var life time.Duration
	cmd := &cobra.Command{
		Use: "renew", Short: "Renew your own certificate, with the root key", Args: cobra.NoArgs,
		Long: `renew replaces your key and certificate, even if they are lost or expired. It needs no
controller. It prompts for the passphrase of the root key. Without a terminal, the
passphrase is read from the first line of standard input.

If --name is another user, renew keeps your files and writes the folder ./NAME. That
is the same as: hlctl trust add NAME

Without the root key, run as root on the controller's host: hl-controller issue-admin`,
		Example: "  hlctl trust renew\n  hlctl trust renew --root-key /usb/root-ca.key --root-cert /usb/root-ca.pem",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if life <= 0 {
				// The new key would replace a key that may still work.
				return fmt.Errorf("--life %s: the certificate would already have expired; use for example --life 8760h", life)
			}
			c, err := env.LoadContext()
			if err != nil {
				return err
			}

			id := asked
			own, known := subjectOf(c.Cert)
			switch {
			case known && asked.Name == "":
				id.Name = own.Name
				if !cmd.Flags().Changed("role") {
					id.Role = own.Role
				}
			case known && asked.Name != own.Name:
				fmt.Fprintf(env.ErrOut, "You are still %s. This does the same as: hlctl trust add %s --role %s\n", own, id.Name, id.Role)
				return accessRequest{id: id, lifetime: life, folder: accessFolder(id.Name), root: root}.writeAccessFolder(cmd.Context(), env, c)
			}

			ca, err := root.load(cmd.Context(), env, c)
			if errors.Is(err, os.ErrNotExist) {
				err = fmt.Errorf("%w; name the root's files "+rootHint, err)
			}
			if err != nil {
				return err
			}
			if id.Name == "" {
				return fmt.Errorf("%s cannot be read, so your name is unknown; add --name NAME", c.Cert)
			}

			if err := renewWith(env, ca, id, life, c); err != nil {
				return err
			}
			if own.Role == pki.RoleAdmin && id.Role != own.Role {
				fmt.Fprintln(env.ErrOut, "You are no longer an admin.\n  to become an admin again: hlctl trust renew --role admin\n  to give somebody else access: hlctl trust add NAME")
			}
			return nil
		},
	}

	root.addFlags(cmd)
	cmd.Flags().StringVar(&asked.Name, "name", "", "your name, if your certificate is lost")
	cmd.Flags().StringVar(&asked.Role, "role", pki.RoleAdmin, "admin or viewer; without --name, the default is your current role")
	cmd.Flags().DurationVar(&life, "life", AdminLifetime, "lifetime of the certificate")
	return cmd
}

// subjectOf returns the identity in a certificate's file. It needs neither the key nor the roots, which may be lost.
func subjectOf(file string) (id pki.Identity, known bool) {
	data, err := textfile.ReadRaw(file)
	if err != nil {
		return id, false
	}
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			id, err = pki.IdentityOf(cert)
			return id, err == nil
		}
	}
	return id, false
}

// checkRole refuses the roles that are not for people.
func checkRole(role string) error {
	if role != pki.RoleAdmin && role != pki.RoleViewer {
		return fmt.Errorf("role %q: choose admin or viewer; hosts renew their certificates by themselves", role)
	}
	return nil
}

func renewWith(env *command.Env, ca *pki.CA, id pki.Identity, life time.Duration, c client.Context) error {
	if err := checkRole(id.Role); err != nil {
		return err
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
		env.Printf("%s has a new certificate, valid until %s: %s\n", id, terminal.FormatDate(creds.NotAfter(), false), c.Cert)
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
