package trust

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// proofPurpose is the label from which the key for the proofs is derived. Controllers use the same label.
const proofPurpose = "introduction of a root"

// rotation is the state of one replacement of the root.
type rotation struct {
	env   *command.Env
	c     client.Context
	files rootFiles
	// fleetKey and passphrase are paths. passphrase may be empty.
	fleetKey, passphrase string
	finish               bool

	me     string // ROLE@NAME of the context's certificate
	secret []byte // the root's passphrase
	doc    rotationDoc
}

// rotationDoc is the result in JSON.
type rotationDoc struct {
	Root        rootDoc      `json:"root"`
	Archived    []string     `json:"kept"`
	Controllers []string     `json:"controllers"`
	Users       []subjectDoc `json:"holders"`
	Certificate *certFile    `json:"certificate"`
	// Dropped means that only the new root is trusted. WaitsFor names the subjects that still need the old root.
	Dropped  bool     `json:"dropped"`
	WaitsFor []string `json:"waitsFor"`
}

type rootDoc struct {
	Name     string  `json:"name"`
	SHA256   string  `json:"sha256"`
	NotAfter *string `json:"notAfter"`
	Cert     string  `json:"cert"`
	Key      string  `json:"key"`
}

type subjectDoc struct {
	User     string  `json:"holder"`
	State    string  `json:"state"`
	NotAfter *string `json:"notAfter"`
}

type certFile struct {
	Cert     string  `json:"cert"`
	NotAfter *string `json:"notAfter"`
}

func rotateCACommand(env *command.Env) *cobra.Command {
	r := rotation{env: env}
	cmd := &cobra.Command{
		Use: "rotate-ca", Short: "Replace the root certificate", Args: cobra.NoArgs,
		Long: `rotate-ca replaces the root certificate. Use it if the root key is lost or may have been
stolen, or before the root expires. If it is interrupted, run it again.

  1. A new root is created next to the old root, with the same passphrase.
  2. The new root signs the issuing CA of each controller. All must be reachable.
  3. Both roots are trusted. Host agents and controllers renew their certificates.
  4. You get a new certificate. The files of the old root are renamed.
  5. The old root is no longer trusted.

Offline hosts get a new certificate when they return. Step 5 waits until all online
hosts and all other users have new certificates (hlctl trust add, or hl-controller
issue-admin). Until then, the exit code is 3. --finish does not wait, and locks out
anybody without a new certificate. Your VMs stay managed.

rotate-ca requires your copy of the fleet key, so a stolen root key alone is not enough.
If the root key is lost, rotate-ca prints an extra step. Certificates that an attacker
issued stay valid. Review hlctl trust and hlctl audit, and revoke any unknown ones.`,
		Example: "  hlctl trust rotate-ca\n  hlctl trust rotate-ca --finish",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if r.c, err = env.LoadContext(); err != nil {
				return err
			}
			for flag, name := range map[*string]string{&r.files.cert: RootCertFile, &r.files.key: RootKeyFile, &r.fleetKey: FleetKeyFile} {
				*flag = cmp.Or(*flag, r.c.SiblingPath(name))
			}
			return r.run(cmd.Context())
		},
	}

	f := cmd.Flags()
	r.files.addFlags(cmd)
	f.StringVar(&r.fleetKey, "fleet-key", "", "the fleet key (default "+FleetKeyFile+" next to the configuration)")
	f.StringVar(&r.passphrase, "passphrase-file", "", "a file with the passphrase of the root key in its first line")
	f.BoolVar(&r.finish, "finish", false, "stop trusting the old root, even if somebody still needs it")
	return cmd
}

func (r *rotation) run(ctx context.Context) error {
	if same, err := sameFile(r.c.CA, r.files.cert); err != nil {
		return err
	} else if same {
		return fmt.Errorf("the context's ca and the root's certificate are the same file, %s: copy it, and name the copy as ca in %s", r.c.CA, r.c.Where)
	}

	if err := r.finishInterruptedSwap(); err != nil {
		return err
	}
	begun, err := FileExists(r.files.nextPaths().cert)
	if err != nil {
		return err
	}
	creds, err := rpc.LoadTLS(r.c.CA, r.c.Cert, r.c.Key)
	if err != nil {
		return err
	}
	r.me = creds.Identity().String()

	c, err := r.env.Connect(ctx)
	if err != nil {
		return err
	}
	defer func() { c.Close() }()
	trusted, err := client.Ask(ctx, c.Trust, &controllerv1.TrustRequest{})
	if err != nil {
		return err
	}
	root, ending, err := r.rootIfOnlyDropIsLeft(trusted)
	if err != nil {
		return err
	}

	r.doc.Controllers = []string{}
	r.doc.Archived = []string{}
	r.doc.Users = []subjectDoc{}
	if ending && !begun && len(pki.RootsOf(creds.Leaf(), creds.PresentedChain()[1:], []*x509.Certificate{root})) == 0 {
		return fmt.Errorf("%s was not signed by the new root, so the last step would lock you out; first run: hlctl trust renew", r.c.Cert)
	}

	// A repeated --finish must not begin another rotation, which would at once lock out every subject of a
	// certificate from this root.
	idle := r.finish && !begun && !ending
	if !idle && (begun || !ending) {
		next, err := r.introduceRoot(ctx, c, root)
		if err != nil {
			return err
		}
		root = next
		c.Close()
		if c, err = r.env.Connect(ctx); err != nil {
			return err
		}
	}

	r.doc.Root = rootDoc{root.Subject.CommonName, pki.RootHash(root), terminal.TimeOrNull(root.NotAfter), r.files.cert, r.files.key}
	if err := r.dropOldRoot(ctx, c, root); err != nil {
		return err
	}

	if idle {
		r.printLine("There is nothing to finish: %q is the only trusted root. To replace it: hlctl trust rotate-ca", root.Subject.CommonName)
	}
	if err := r.env.Print(r.doc, func() {}); err != nil {
		return err
	}
	if !r.doc.Dropped {
		return &exit.Error{Code: exit.Partial}
	}
	return nil
}

// printLine prints a line, unless the output is JSON or YAML.
func (r *rotation) printLine(format string, args ...any) {
	if r.env.Format == "table" {
		r.env.Printf(format+"\n", args...)
	}
}

// rootIfOnlyDropIsLeft returns our root, and reports whether only the last step is left: our root is the latest of several
// trusted roots.
func (r *rotation) rootIfOnlyDropIsLeft(trusted *controllerv1.TrustResponse) (*x509.Certificate, bool, error) {
	root, err := readCert(r.files.cert)
	if err != nil {
		return nil, false, err
	}
	var roots []string
	for _, s := range trusted.GetAuthorities() {
		if s.GetRole() == "root" {
			roots = append(roots, s.GetSha256())
		}
	}
	if !slices.Contains(roots, pki.RootHash(root)) {
		return nil, false, fmt.Errorf("%s is not a trusted root; compare it with: hlctl trust", r.files.cert)
	}
	return root, len(roots) > 1 && roots[len(roots)-1] == pki.RootHash(root), nil
}

// introduceRoot runs all steps but the last. Afterwards, this machine and the controllers no longer need the old
// root.
func (r *rotation) introduceRoot(ctx context.Context, c *client.Controller, old *x509.Certificate) (*x509.Certificate, error) {
	next, voucher, err := r.newRoot(ctx, old)
	if err != nil {
		return nil, err
	}
	root := next.Certificate()
	r.printLine("1. The new root is %q, valid until %s: %s", root.Subject.CommonName, terminal.FormatDate(root.NotAfter, false), r.files.nextPaths().cert)

	issuing, err := r.offerRoot(ctx, c, root, voucher)
	if err != nil {
		return nil, err
	}
	r.printLine("2. All controllers are reachable: %s", strings.Join(r.doc.Controllers, ", "))

	req := &controllerv1.AddRootRequest{Sha256: pki.RootHash(root)}
	for _, i := range issuing {
		cert, err := parseCert(i.GetCertificate())
		if err == nil {
			cert, err = next.CrossSign(cert, IssuingLifetime, time.Now())
		}
		if err != nil {
			return nil, fmt.Errorf("the issuing CA of controller %s: %w", i.GetController(), err)
		}
		req.Issuing = append(req.Issuing, &controllerv1.IssuingCertificate{
			Controller: i.GetController(), Certificate: pki.EncodeCertificates([]*x509.Certificate{cert}),
		})
	}

	added, err := client.Ask(ctx, c.AddRoot, req)
	if err != nil {
		return nil, err
	}
	r.printLine("3. Both roots are trusted.")
	others := slices.DeleteFunc(added.GetHolders(), func(h *controllerv1.TrustHolder) bool { return h.GetHolder() == r.me })
	r.reportSubjects(others)

	if err := r.renewUserCertificate(ctx, next, added.GetRoots()); err != nil {
		return nil, err
	}
	archivedFiles, err := r.swapRootFiles(old)
	if err != nil {
		return nil, err
	}
	r.printLine("   The new root is in %s and %s. The old root is in %s", r.files.cert, r.files.key, strings.Join(archivedFiles, " and "))
	r.doc.Archived = archivedFiles
	return root, nil
}

// newRoot creates the new root, or loads the one from an interrupted rotation. It also returns the old root's
// endorsement, which is nil if the old key is lost.
func (r *rotation) newRoot(ctx context.Context, old *x509.Certificate) (*pki.CA, []byte, error) {
	var was *pki.CA
	there, err := FileExists(r.files.key)
	if err != nil {
		return nil, nil, err
	}
	switch {
	case r.passphrase != "":
		if r.secret, err = readPassphrase(r.passphrase); err == nil && there {
			was, err = pki.LoadCA(r.files.cert, r.files.key, r.secret)
		}
	case there:
		was, r.secret, err = unsealRoot(ctx, r.env, r.files.cert, r.files.key)
	default:
		r.printLine("The root key %s does not exist.", r.files.key)
		r.secret, err = NewPassphrase(ctx, r.env, old.Subject.Organization[0], "")
	}
	if err != nil {
		return nil, nil, err
	}

	files := r.files.nextPaths()
	begun, err := FileExists(files.cert)
	if err != nil {
		return nil, nil, err
	}
	var next *pki.CA
	if begun {
		next, err = pki.LoadCA(files.cert, files.key, r.secret)
	} else if next, err = pki.NextCA(old, RootLifetime, time.Now()); err == nil {
		if len(r.secret) > 0 {
			err = next.WriteEncrypted(files.cert, files.key, r.secret)
		} else {
			err = next.Write(files.cert, files.key)
		}
	}
	if err != nil || was == nil {
		return next, nil, err
	}

	voucher, err := was.Endorse(next.Certificate())
	return next, voucher, err
}

// offerRoot sends the new root to the controllers, and returns their issuing CAs. A proof with the fleet key shows that
// those CAs are genuine.
func (r *rotation) offerRoot(ctx context.Context, c *client.Controller, root *x509.Certificate, voucher []byte) ([]*controllerv1.IssuingCertificate, error) {
	text, err := textfile.ReadRaw(r.fleetKey)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("your copy of the fleet key %s does not exist; copy it from a controller (%s/%s), and name it with --fleet-key", r.fleetKey, onhost.ControllerState, FleetKeyFile)
	}
	if err != nil {
		return nil, err
	}
	fleet, err := mark.ParseKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.fleetKey, err)
	}

	key := fleet.Derive(proofPurpose)
	resp, err := client.Ask(ctx, c.OfferRoot, &controllerv1.OfferRootRequest{
		Root: pki.EncodeCertificates([]*x509.Certificate{root}), Voucher: voucher, Proof: pki.OfferProof(key, root),
	})
	if err != nil {
		return nil, err
	}

	issuing := make(map[string][]byte)
	for _, i := range resp.GetIssuing() {
		issuing[i.GetController()] = i.GetCertificate()
		r.doc.Controllers = append(r.doc.Controllers, i.GetController())
	}
	if !hmac.Equal(resp.GetProof(), pki.IssuingProof(key, root, issuing)) {
		return nil, errors.New("the controller has a different fleet key, so nothing was signed; to see which controller responded: hlctl version")
	}
	return resp.GetIssuing(), nil
}

var stateWords = map[controllerv1.TrustState]string{
	controllerv1.TrustState_TRUST_STATE_RENEWED: "renewed",
	controllerv1.TrustState_TRUST_STATE_LATE:    "late",
	controllerv1.TrustState_TRUST_STATE_OFF:     "off",
	controllerv1.TrustState_TRUST_STATE_PERSON:  "person",
}

// reportSubjects prints the state of each subject, and records it for the result.
func (r *rotation) reportSubjects(subjects []*controllerv1.TrustHolder) {
	by := make(map[string][]string)
	r.doc.Users = []subjectDoc{}
	r.doc.WaitsFor = []string{}
	for _, h := range subjects {
		state := stateWords[h.GetState()]
		by[state] = append(by[state], h.GetHolder())
		r.doc.Users = append(r.doc.Users, subjectDoc{h.GetHolder(), state, terminal.TimestampOrNull(h.GetNotAfter())})
		if state == "late" || state == "person" {
			r.doc.WaitsFor = append(r.doc.WaitsFor, h.GetHolder())
		}
	}

	for _, line := range []struct{ state, label string }{
		{"renewed", "renewed with the new root"}, {"late", "online, but not renewed yet"},
		{"off", "offline, will be renewed on return"}, {"person", "waiting for a new certificate from you"},
	} {
		if names := by[line.state]; len(names) > 0 {
			r.printLine("   %s: %s", line.label, r.env.Wrap(strings.Join(names, ", "), len(line.label)+5))
		}
	}
}

// renewUserCertificate signs a certificate for the user's key with the new root. Before that certificate replaces the old one,
// it is tested at every controller, with only the new root trusted.
func (r *rotation) renewUserCertificate(ctx context.Context, next *pki.CA, bundle []byte) error {
	creds, err := rpc.LoadTLS(r.c.CA, r.c.Cert, r.c.Key)
	if err != nil {
		return err
	}
	if len(pki.RootsOf(creds.Leaf(), nil, []*x509.Certificate{next.Certificate()})) > 0 {
		r.doc.Certificate = &certFile{r.c.Cert, terminal.TimeOrNull(creds.NotAfter())}
		return durable.Write(r.c.CA, bundle)
	}

	id := creds.Identity()
	cert, err := next.Sign(creds.PublicKey(), pki.Identity{Role: id.Role, Name: id.Name}, nil, AdminLifetime, time.Now())
	if err != nil {
		return err
	}
	tried := insertBeforeExtension(r.c.Cert, "next")
	root := insertBeforeExtension(r.c.CA, "next")
	if err := errors.Join(durable.Write(tried, cert), durable.Write(root, next.Cert())); err != nil {
		return err
	}

	fresh, err := rpc.LoadTLS(root, tried, r.c.Key)
	if err != nil {
		return err
	}
	fresh.Log = slog.New(slog.DiscardHandler)
	// The revocation list still chains to the old root, which these credentials do not trust. Use the saved list,
	// which the old credentials have verified.
	if err := r.c.PersistRevocations(fresh); err != nil {
		return err
	}

	for _, address := range r.c.Controllers {
		c, err := client.Probe(ctx, fresh, address)
		if err != nil {
			how := ""
			if errors.Is(err, errdefs.ErrUnavailable) {
				// A controller that was revoked, but not removed, is still in the configuration.
				how = fmt.Sprintf("; if that controller no longer exists, remove its address from %s", r.c.Where)
			}
			return fmt.Errorf("connect to the controller at %s with a certificate of the new root: %w\n  your files were not changed%s; to try again: hlctl trust rotate-ca", address, err, how)
		}
		c.Close()
	}

	was, err := textfile.ReadRaw(r.c.Cert)
	if err != nil {
		return err
	}
	// Write the bundle before the certificate, because it has both roots.
	if err := errors.Join(durable.Write(insertBeforeExtension(r.c.Cert, "old"), was), durable.Write(r.c.CA, bundle), durable.Write(r.c.Cert, cert)); err != nil {
		return err
	}
	r.doc.Certificate = &certFile{r.c.Cert, terminal.TimeOrNull(fresh.NotAfter())}
	r.printLine("4. You have a new certificate, valid until %s: %s", terminal.FormatDate(fresh.NotAfter(), false), r.c.Cert)
	return errors.Join(os.Remove(tried), os.Remove(root))
}

// dropOldRoot runs the last step, which ends the trust in the old root.
func (r *rotation) dropOldRoot(ctx context.Context, c *client.Controller, root *x509.Certificate) error {
	resp, err := client.Ask(ctx, c.DropRoots, &controllerv1.DropRootsRequest{Sha256: pki.RootHash(root), Force: r.finish})
	if err != nil {
		return err
	}

	r.doc.Dropped = resp.GetDropped()
	if !r.doc.Dropped {
		r.printLine("5. The old root is still trusted, because some users or hosts depend on it.")
		r.reportSubjects(resp.GetHolders())
		for _, h := range resp.GetHolders() {
			if h.GetState() == controllerv1.TrustState_TRUST_STATE_PERSON {
				role, name, _ := strings.Cut(h.GetHolder(), "@")
				r.printLine("   To create new credentials for %s: hlctl trust add %s --role %s", name, name, role)
			}
		}
		r.printLine("   When they have new certificates: hlctl trust rotate-ca. To lock them out: hlctl trust rotate-ca --finish")
		return nil
	}

	if err := durable.Write(r.c.CA, resp.GetRoots()); err != nil {
		return err
	}
	r.printLine("5. The old root is no longer trusted.")
	r.reportSubjects(resp.GetHolders())
	r.doc.WaitsFor = []string{}
	return nil
}
