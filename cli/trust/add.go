package trust

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// accessRequest is a request for a folder with which another person or machine runs hlctl.
type accessRequest struct {
	id       pki.Identity
	lifetime time.Duration
	folder   accessFolder
	root     rootFiles // empty for the files beside the configuration
}

// accessDoc is the result in JSON.
type accessDoc struct {
	Name     string  `json:"name"`
	Role     string  `json:"role"`
	Serial   string  `json:"serial"`
	NotAfter *string `json:"notAfter"`
	Folder   string  `json:"folder"`
	Config   string  `json:"config"`
	Cert     string  `json:"cert"`
	Key      string  `json:"key"`
	// Revoke is the argument of hlctl trust revoke that revokes the access.
	Revoke string `json:"revoke"`
}

func trustAddCommand(env *command.Env) *cobra.Command {
	var a accessRequest
	var valid, out string
	cmd := &cobra.Command{
		Use: "add NAME", Short: "Create credentials for another user or for CI", Args: cobra.ExactArgs(1),
		Long: `add writes a folder to hand over, with hlctl.yaml, a certificate, its key and the
trusted roots. The folder works in any location, even read-only. Your own files do not
change.

A viewer can run status and plan, but cannot change anything or see secrets. An admin
can do everything that does not require the root key.

add needs a running controller and the root key. Without a terminal, the key's
passphrase is read from the first line of standard input. Before the certificate
expires, and when you replace the root, run add again and hand over the new folder.

To revoke all certificates of a user: hlctl trust revoke viewer@NAME`,
		Example: "  hlctl trust add ci\n  hlctl trust add kim --role admin --valid 365d\n  hlctl --config ci/hlctl.yaml status",
		RunE: func(cmd *cobra.Command, args []string) error {
			var err error
			if a.lifetime, err = parseValid(valid); err != nil {
				return err
			}
			c, err := env.LoadContext()
			if err != nil {
				return err
			}

			a.id.Name = args[0]
			a.folder = accessFolder(cmp.Or(out, args[0]))
			return a.writeAccessFolder(cmd.Context(), env, c)
		},
	}

	cmd.Flags().StringVar(&a.id.Role, "role", pki.RoleViewer, "viewer or admin")
	cmd.Flags().StringVar(&valid, "valid", "90d", "lifetime of the certificate, such as 12h or 365d")
	cmd.Flags().StringVar(&out, "out", "", "a new or empty folder to write into (default ./NAME)")
	_ = cmd.MarkFlagDirname("out")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions([]string{pki.RoleViewer, pki.RoleAdmin}, cobra.ShellCompDirectiveNoFileComp))
	a.root.addFlags(cmd)
	return cmd
}

// parseValid parses the value of --valid: a number of days, or a duration.
func parseValid(s string) (time.Duration, error) {
	life, err := time.ParseDuration(s)
	if number, ok := strings.CutSuffix(s, "d"); ok {
		var days uint64
		days, err = strconv.ParseUint(number, 10, 16) // more days would overflow a Duration
		life = time.Duration(days) * 24 * time.Hour
	}
	if err != nil || life < time.Minute {
		return 0, fmt.Errorf("--valid %s: must be a duration of at least one minute, such as 12h or 90d", s)
	}
	return life, nil
}

// writeAccessFolder writes the folder, and says what to do with it. It leaves no files unless a controller accepts them.
func (a accessRequest) writeAccessFolder(ctx context.Context, env *command.Env, c client.Context) error {
	if err := a.checkRequest(c); err != nil {
		return err
	}

	ca, err := a.root.load(ctx, env, c)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w\n  this needs the root key: run it where you ran hlctl init, or name the files with --root-cert and --root-key\n  an admin's certificate needs no root key, %s", err, client.IssueHint)
	}
	if err != nil {
		return err
	}

	roots, err := rootsToHandOver(c.CA, ca)
	if err != nil {
		return err
	}
	pair, err := ca.Issue(a.id, a.lifetime, time.Now())
	if err != nil {
		return err
	}

	undo, err := a.folder.write(ca.Fleet(), c.Controllers, roots, pair)
	if err != nil {
		return fmt.Errorf("no access was given: %w", errors.Join(err, undo()))
	}
	doc, until, err := a.callController(ctx, env, c)
	if err != nil {
		return fmt.Errorf("no access was given: %w", errors.Join(err, undo()))
	}
	return env.Print(doc, func() { a.show(env, doc, until) })
}

// checkRequest refuses a request that cannot succeed, before the user types a passphrase.
func (a accessRequest) checkRequest(c client.Context) error {
	if err := checkRole(a.id.Role); err != nil {
		return err
	}
	if err := (pki.Identity{Fleet: "any", Role: a.id.Role, Name: a.id.Name}).Check(); err != nil {
		return err
	}
	if own, ok := subjectOf(c.Cert); ok && own.String() == a.id.String() {
		return fmt.Errorf("%s is your own identity, so revoking it would lock you out\n  choose another name, or renew your own certificate: hlctl trust renew", a.id)
	}
	return a.folder.checkFree(a.id)
}

// callController calls a controller with the new folder. That proves that the folder works, and makes the controller
// record the certificate: only then can it be revoked by name, and does a rotation of the root wait for it.
func (a accessRequest) callController(ctx context.Context, env *command.Env, c client.Context) (doc accessDoc, until time.Time, err error) {
	handed := &client.Client{Config: a.folder.config(), Warnings: env.ErrOut}
	theirs, err := handed.LoadContext()
	if err != nil {
		return doc, until, err
	}
	creds, err := rpc.LoadTLS(theirs.CA, theirs.Cert, theirs.Key)
	if err != nil {
		return doc, until, err
	}
	creds.Log = slog.New(slog.DiscardHandler)

	controller, err := c.ConnectAs(ctx, creds)
	if err != nil {
		return doc, until, err
	}
	defer controller.Close()
	if list := creds.Revocations(); list.Number() > 0 {
		// With the list, hlctl has nothing to save in a read-only folder.
		if err := durable.Write(theirs.RevocationsFile(creds), list.PEM()); err != nil {
			return doc, until, err
		}
	}

	doc = accessDoc{
		Name: a.id.Name, Role: a.id.Role, Serial: pki.Serial(creds.Leaf()), NotAfter: terminal.TimeOrNull(creds.NotAfter()),
		Folder: string(a.folder), Config: theirs.Where, Cert: theirs.Cert, Key: theirs.Key,
	}
	doc.Revoke = doc.Serial // a whole serial number can be revoked without a record
	if a.id.Role != pki.RoleAdmin {
		// Only admins see the records. If the user's own certificate fails, the serial number must do.
		if own, err := env.Connect(ctx); err == nil {
			defer own.Close()
			controller = own
		}
	}
	if awaitRecord(ctx, controller, doc.Serial) {
		doc.Revoke = a.id.String()
	}
	return doc, creds.NotAfter(), nil
}

// awaitRecord reports whether the controller lists a certificate. It waits briefly, because a controller records its
// callers in the background.
func awaitRecord(ctx context.Context, c *client.Controller, serial string) bool {
	ctx, cancel := context.WithTimeout(ctx, client.ProbeTimeout)
	defer cancel()

	var listed bool
	wait.Until(ctx, 50*time.Millisecond, wait.Forever, func() bool {
		resp, err := c.Trust(ctx, &controllerv1.TrustRequest{})
		listed = slices.ContainsFunc(resp.GetCertificates(), func(s *controllerv1.CertificateStatus) bool { return s.GetSerial() == serial })
		return listed || err != nil
	})
	return listed
}

func (a accessRequest) show(env *command.Env, doc accessDoc, until time.Time) {
	may := "can view and plan"
	if doc.Role == pki.RoleAdmin {
		may = "can change and delete everything"
	}
	env.Println(env.Wrap(fmt.Sprintf("%s %s until %s.", a.id, may, terminal.FormatDate(until, true)), 0))
	env.Println(env.Wrap("Hand over the folder "+doc.Folder+" as carefully as a password, because it contains a private key.", 0))
	env.Printf("  to use it: hlctl --config %s status\n  to revoke it: hlctl trust revoke %s\n", sh.ReadableLine([]string{doc.Config}), doc.Revoke)
}
