// Package trust implements the commands about certificates: listing, revoking, renewing and rotating them, tokens
// for new hosts, and the audit log. It also reads the root key for other commands that sign. That key stays on the
// admin's machine; a controller never has it.
package trust

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// trustDoc is the JSON output of hlctl trust.
type trustDoc struct {
	Authorities  []CertificateDoc `json:"authorities"`
	Certificates []CertificateDoc `json:"certificates"`
	Revocations  int64            `json:"revocations"`
}

// CertificateDoc is a certificate in JSON.
type CertificateDoc struct {
	Serial    string  `json:"serial"`
	Name      string  `json:"name"`
	Role      string  `json:"role"`
	Issuer    string  `json:"issuer"`
	NotBefore *string `json:"notBefore"`
	NotAfter  *string `json:"notAfter"`
	Revoked   *string `json:"revoked"`
	How       string  `json:"how"`
	SHA256    string  `json:"sha256"`
	// Roots are the SHA-256 hashes of the trusted roots that the certificate is known to chain to.
	Roots []string `json:"roots"`
}

// CertificatesJSON converts certificates for JSON.
func CertificatesJSON(all []*controllerv1.CertificateStatus) []CertificateDoc {
	docs := []CertificateDoc{}
	for _, s := range all {
		docs = append(docs, CertificateDoc{
			Serial: s.GetSerial(), Name: s.GetName(), Role: s.GetRole(), Issuer: s.GetIssuer(), How: s.GetHow(), SHA256: s.GetSha256(), Roots: append([]string{}, s.GetRoots()...),
			NotBefore: terminal.TimestampOrNull(s.GetNotBefore()), NotAfter: terminal.TimestampOrNull(s.GetNotAfter()), Revoked: terminal.TimestampOrNull(s.GetRevoked()),
		})
	}
	return docs
}

// Command returns hlctl trust.
func Command(env *command.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "trust", Short: "Give, show and revoke access", Args: cobra.NoArgs,
		Long: `trust lists all certificates that were issued or seen, with their serial numbers and
expiry dates. Host agents and controllers renew their certificates automatically.

SOURCE is how the controller learned of a certificate: "own" is its own certificate, and
"seen" means that a peer presented it. A token or a renewal means that the controller
issued it.`,
		Example: "  hlctl trust\n  hlctl trust add ci\n  hlctl trust revoke viewer@ci",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := command.AskAnyVersion(cmd.Context(), env, client.Controller.Trust, &controllerv1.TrustRequest{})
			if err != nil {
				return err
			}
			doc := trustDoc{CertificatesJSON(resp.GetAuthorities()), CertificatesJSON(resp.GetCertificates()), resp.GetRevocations()}
			return env.Print(doc, func() { showTrust(env, resp) })
		},
	}

	cmd.AddCommand(trustAddCommand(env), trustRevokeCommand(env), trustRenewCommand(env), rotateGossipCommand(env), rotateCACommand(env))
	return cmd
}

func showTrust(env *command.Env, resp *controllerv1.TrustResponse) {
	var rows [][]terminal.Cell
	for _, s := range append(resp.GetAuthorities(), resp.GetCertificates()...) {
		rows = append(rows, []terminal.Cell{terminal.Plain(s.GetRole()), terminal.Plain(shortName(s)), terminal.Plain(shortSerial(s.GetSerial())), expiryCell(env, s), terminal.Plain(s.GetHow())})
	}
	env.PrintTable([]string{"ROLE", "NAME", "SERIAL", "EXPIRES", "SOURCE"}, rows)
	if n := resp.GetRevocations(); n > 0 {
		env.Printf("\nThe revocation list is at version %d.\n", n)
	}
}

// shortName returns the name of a subject or CA. It drops the fleet from a CA's name, so that the table fits 80
// columns.
func shortName(s *controllerv1.CertificateStatus) string {
	if s.GetRole() == "root" || s.GetRole() == "issuing" {
		name, _, _ := strings.Cut(strings.TrimPrefix(s.GetName(), "homelab "), " of fleet ")
		return name
	}
	return s.GetName()
}

// shownDigits is how many digits of a serial number a table shows. revoke accepts that prefix, and JSON has all
// digits.
const shownDigits = 12

func shortSerial(serial string) string { return serial[:min(len(serial), shownDigits)] }

func expiryCell(env *command.Env, s *controllerv1.CertificateStatus) terminal.Cell {
	end := terminal.Time(s.GetNotAfter())
	switch left := end.Sub(env.Now()); {
	case s.GetRevoked() != nil:
		return terminal.Cell{Text: "revoked " + terminal.FormatDate(terminal.Time(s.GetRevoked()), false), Colour: terminal.Red}
	case left <= 0:
		return terminal.Cell{Text: "expired " + terminal.FormatDate(end, false), Colour: terminal.Red}
	case left < client.ExpiryWarningPeriod && left < end.Sub(terminal.Time(s.GetNotBefore()))/3:
		return terminal.Cell{Text: terminal.FormatDate(end, true), Colour: terminal.Yellow}
	}
	return terminal.Plain(terminal.FormatDate(end, false))
}

func rotateGossipCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rotate-gossip", Short: "Replace the gossip key", Args: cobra.NoArgs,
		Long: `rotate-gossip replaces the key that host agents and controllers use to discover each
other. Online hosts stay connected, and offline hosts receive the new key when they
return. Revoked hosts do not receive it.`,
		Example: "  hlctl trust rotate-gossip",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := command.Ask(cmd.Context(), env, client.Controller.RotateGossip, &controllerv1.RotateGossipRequest{})
			if err != nil {
				return err
			}
			return env.Print(map[string][]string{"late": append([]string{}, resp.GetLate()...)}, func() {
				env.Println("The gossip key was replaced.")
				if len(resp.GetLate()) > 0 {
					env.Printf("These hosts will receive the new key later: %s\n", strings.Join(resp.GetLate(), ", "))
				}
			})
		},
	}
}
