package trust

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/pki"
)

// tokenDoc is a token in JSON, without its secret.
type tokenDoc struct {
	ID        string   `json:"id"`
	Name      string   `json:"name"`
	Role      string   `json:"role"`
	Addresses []string `json:"addresses"`
	By        string   `json:"by"`
	Created   *string  `json:"created"`
	Expires   *string  `json:"expires"`
	Replace   bool     `json:"replace"`
	Used      *string  `json:"used"`
	Serial    string   `json:"serial"`
}

func tokenJSON(s *controllerv1.TokenStatus) tokenDoc {
	return tokenDoc{
		ID: s.GetId(), Name: s.GetName(), Role: s.GetRole(), Addresses: append([]string{}, s.GetAddresses()...), By: s.GetBy(),
		Created: terminal.TimestampOrNull(s.GetCreated()), Expires: terminal.TimestampOrNull(s.GetExpires()), Replace: s.GetReplace(),
		Used: terminal.TimestampOrNull(s.GetUsed()), Serial: s.GetSerial(),
	}
}

// TokenCommand returns hlctl token.
func TokenCommand(env *command.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "token", Short: "Add hosts without SSH, with tokens",
		Long: `A token lets one host get its certificate. It works once, for one host name, and expires
after 15 minutes by default. A token is shown only when it is created.`,
		Example: "  hlctl token create pve4\n  hlctl token ls\n  hlctl token revoke 1a2b3c4d5e6f",
	}
	cmd.AddCommand(tokenCreateCommand(env), tokenListCommand(env), tokenRevokeCommand(env))
	return cmd
}

func tokenCreateCommand(env *command.Env) *cobra.Command {
	var req controllerv1.CreateTokenRequest
	var ttl time.Duration
	cmd := &cobra.Command{
		Use: "create HOST", Short: "Create a token for a host", Args: cobra.ExactArgs(1),
		Long: `create prints a command that contains the token. Run that command on the host, as root.
HOST is the host's name in the Spec. If the host already has a certificate, add
--replace to revoke it.`,
		Example: "  hlctl token create pve4\n  hlctl token create pve4 --replace --ttl 1h",
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name = args[0]
			req.Ttl = durationpb.New(ttl)
			resp, err := command.Ask(cmd.Context(), env, client.Controller.CreateToken, &req)
			if err != nil {
				return err
			}

			line := fmt.Sprintf("echo %s | hl-agent enrol --controller %s --token -", resp.GetToken(), resp.GetEnrol())
			before := ""
			start := " && systemctl enable --now hl-agent"
			if req.GetRole() == pki.RoleController {
				line = fmt.Sprintf("echo %s | hl-controller enrol --controller %s --token - --etcd-endpoints https://IP:PORT", resp.GetToken(), resp.GetEnrol())
				start = " && systemctl enable --now hl-controller"
				before = "\nFirst copy the controller's keys to the host (hl-controller enrol --help). hlctl hosts add --controller does all of this.\n"
			}

			doc := struct {
				tokenDoc
				Token   string `json:"token"`
				Enrol   string `json:"enrol"`
				Command string `json:"command"`
			}{tokenJSON(resp.GetStatus()), resp.GetToken(), resp.GetEnrol(), line}
			return env.Print(doc, func() {
				env.Printf("Run this on %s as root. The token expires on %s.\n\n  %s\n%s", args[0], terminal.FormatDate(terminal.Time(resp.GetStatus().GetExpires()), true), line+start, before)
			})
		},
	}

	cmd.Flags().DurationVar(&ttl, "ttl", 15*time.Minute, "lifetime of the token")
	cmd.Flags().BoolVar(&req.Replace, "replace", false, "revoke the host's current certificate")
	cmd.Flags().StringSliceVar(&req.Addresses, "address", nil, "IP address at which others reach the host")
	cmd.Flags().StringVar(&req.Role, "role", "agent", "agent or controller")
	return cmd
}

func tokenListCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List tokens", Args: cobra.NoArgs,
		Long:    "ls lists the tokens without their secrets. Expired tokens are listed for one more day.",
		Example: "  hlctl token ls",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := command.Ask(cmd.Context(), env, client.Controller.ListTokens, &controllerv1.ListTokensRequest{})
			if err != nil {
				return err
			}

			docs := []tokenDoc{}
			for _, t := range resp.GetTokens() {
				docs = append(docs, tokenJSON(t))
			}
			return env.Print(docs, func() { showTokens(env, resp.GetTokens()) })
		},
	}
}

func showTokens(env *command.Env, tokens []*controllerv1.TokenStatus) {
	if len(tokens) == 0 {
		env.Println("There are no tokens.  hlctl token create HOST")
		return
	}

	var rows [][]terminal.Cell
	for _, t := range tokens {
		state := terminal.Cell{Text: "open", Colour: terminal.Green}
		switch {
		case t.GetUsed() != nil:
			state = terminal.Plain("used")
		case !env.Now().Before(terminal.Time(t.GetExpires())):
			state = terminal.Cell{Text: "expired", Colour: terminal.Yellow}
		}
		rows = append(rows, []terminal.Cell{
			terminal.Plain(t.GetId()), terminal.Plain(t.GetRole() + "@" + t.GetName()), state, terminal.Plain(terminal.FormatDate(terminal.Time(t.GetExpires()), true)), terminal.Plain(t.GetBy()),
			terminal.Plain(strings.Join(t.GetAddresses(), " ")),
		})
	}
	env.PrintTable([]string{"ID", "FOR", "STATE", "EXPIRES", "BY", "ADDRESSES"}, rows)
}

func tokenRevokeCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke a token", Args: cobra.ExactArgs(1),
		Long: `revoke invalidates a token. A certificate that was already issued for the token stays
valid. To revoke the certificate: hlctl trust revoke`,
		Example: "  hlctl token revoke 1a2b3c4d5e6f",
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := command.Ask(cmd.Context(), env, client.Controller.RevokeToken, &controllerv1.RevokeTokenRequest{Id: args[0]}); err != nil {
				return err
			}
			return env.Print(map[string]string{"revoked": args[0]}, func() { env.Printf("Token %s is revoked.\n", args[0]) })
		},
	}
}
