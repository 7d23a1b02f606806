// Package setup implements hlctl init. It creates the keys of a new fleet, the user's certificate, the folder of
// the first controller, and a first Spec.
package setup

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/cli/fromapi"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/cli/trust"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// Command returns hlctl init.
func Command(env *command.Env) *cobra.Command { return initCommand(env, discover.ProbeAPIPort) }

func initCommand(env *command.Env, listening func(context.Context, []netip.Addr) []discover.Answer) *cobra.Command {
	var f fleetSetup
	var controller, passphrase, envFile string
	var login command.SSHFlags
	from := fromHosts{dial: dialRemote, probeAPIPort: listening}
	cmd := &cobra.Command{
		Use: "init FLEET --controller NAME@IP", Short: "Create keys, your certificate and a first Spec", Args: cobra.MaximumNArgs(1),
		Long: `init creates the files for a new fleet on this machine:

  the root certificate and its key, which signs all other certificates
  the fleet key, which proves which VMs belong to homelab
  your certificate, and a context in hlctl's configuration
  a folder controller-NAME for the first controller's host
  a first, short Spec, and its JSON Schema for editors

On a terminal, init prompts for missing arguments. It needs no controller, and running
it again keeps all existing files. Back up the root key and the fleet key. Without a
terminal or --passphrase-file, the root key has no passphrase.

--from-hosts reads the hosts over SSH. The Spec gets the settings that are ambiguous on
those hosts, and their VMs as comments. Nothing is changed on the hosts, and VMs are
only probed on port 6443 (k3s). If any host cannot be read, nothing is created.

` + fromapi.Help + `
The Spec is the same as with --from-hosts. Without --controller, the controller is
on HOST. The exit code is 3 if a host was skipped, or the token cannot see everything.

--from-env writes the Spec from the following keys of a .env file, where n is the
number of a host: NODE_n, STORAGE_n, IMG_STORAGE_n, NETWORK_IFACES_n, CPU_RATIO_n,
MEMORY_RATIO_n, VM_NAME_TEMPLATE, VM_DISK_SIZE, ISO_URL, ISO_NAME, CLOUD_USER,
SSH_PUBKEY_PATH, CLOUD_IP_CONFIG and K3S_EXISTING_NODE_IP. Other keys are neither
shown nor written, and variables are not expanded. The file's storages and first
network take precedence over --from-hosts. List the VMs that already exist under
protect until you adopt them.`,
		Example: `  hlctl init
  hlctl init home --controller pve1@192.0.2.11
  hlctl init --from-api https://192.0.2.11:8006
  hlctl init home --controller pve1@192.0.2.11 --from-hosts root@pve1,root@pve2
  hlctl init home --controller pve1@192.0.2.11 --from-env .env`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				f.fleet = args[0]
			}
			if err := from.api.Check(cmd); err != nil {
				return err
			}
			if err := f.askMissing(cmd, env, controller, &from); err != nil {
				return err
			}

			// An empty value is probably an unset variable of a script. Ignoring it could leave the root key
			// without a passphrase.
			for _, name := range []string{"from-hosts", "from-env", "passphrase-file"} {
				if flag := cmd.Flags().Lookup(name); flag.Changed && strings.Trim(flag.Value.String(), "[]") == "" {
					return fmt.Errorf("--%s is empty; give it a value, or leave it out", name)
				}
			}

			f.config = env.Config
			if f.config == "" {
				var err error
				if f.config, err = client.DefaultConfig(); err != nil {
					return fmt.Errorf("%w; name the client configuration with --config FILE", err)
				}
			}

			if err := from.checkFlags(); err != nil {
				return err
			}
			from.options = env.SSHOptions(login)
			return createFleet(cmd.Context(), env, &f, passphrase, envFile, &from)
		},
	}

	cmd.Flags().StringVar(&controller, "controller", "", "NAME@IP of the first controller: any name, and the address of its host")
	cmd.Flags().StringVar(&f.dir, "dir", "", "the folder for keys and certificates (default next to the configuration)")
	cmd.Flags().StringVar(&f.spec, "out", "homelab.yaml", "the Spec to write")
	cmd.Flags().StringVar(&f.admin, "name", "admin", "your name, for your certificate")
	cmd.Flags().StringVar(&passphrase, "passphrase-file", "", "a file with the passphrase of the root key in its first line")
	cmd.Flags().StringVar(&envFile, "from-env", "", "write the Spec from the settings in this .env file")
	cmd.Flags().StringSliceVar(&from.targets, "from-hosts", nil, "Proxmox VE hosts to read, as root@HOST[:PORT], separated by commas")
	cmd.Flags().StringArrayVar(&from.hostKeys, "host-key", nil, "SHA256:... of an unknown SSH host key; once for each of --from-hosts, or for the host of --from-api")
	from.api.Add(cmd)
	login.AddLogin(cmd)
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}

// checkFleet validates the name of a fleet.
func checkFleet(name string) error {
	if !spec.IsName(name) {
		return fmt.Errorf("%q is not a valid name: use lower-case letters, digits and hyphens, 63 at most", name)
	}
	return nil
}

// parseController parses NAME@IP.
func (f *fleetSetup) parseController(controller string) error {
	name, address, ok := strings.Cut(controller, "@")
	ip, err := netip.ParseAddr(address)
	isAddress := err == nil && !ip.IsUnspecified() && ip.Zone() == ""
	if !ok || !spec.IsName(name) || !isAddress {
		return fmt.Errorf("--controller %q is not NAME@IP (pve1@192.0.2.11): any name, and the address of the host", controller)
	}
	f.controller = name
	f.address = ip
	return nil
}

func createFleet(ctx context.Context, env *command.Env, f *fleetSetup, passphraseFile, envFile string, from *fromHosts) error {
	d := &firstspec.Dotenv{}
	if envFile != "" {
		data, err := textfile.Read(envFile)
		if err != nil {
			return fmt.Errorf("--from-env: %w", err)
		}
		d = firstspec.ParseDotenv(data)
		if !d.HasKnownKey() {
			return fmt.Errorf("%s has no key that hlctl init knows, so nothing was created%s\n"+
				"  it needs lines such as NODE_1=pve1; hlctl help init lists all keys\n"+
				"  to continue without the file, omit --from-env", envFile, unreadableLineText(d.Unread))
		}
	}

	there, err := trust.FileExists(f.spec)
	if err != nil {
		return err
	}
	if err := f.inspectFilesAndHosts(ctx, env, d, from, there); err != nil {
		return err
	}
	text := firstspec.Make(f.fleet, d, from.found)
	if _, faults := spec.Parse(f.spec, text); len(faults) > 0 {
		return fmt.Errorf("the Spec that would be written has errors, so nothing was created: %w", command.FaultsError(faults))
	}

	if !f.done {
		newPassphrase := func() ([]byte, error) { return trust.NewPassphrase(ctx, env, f.fleet, passphraseFile) }
		loadRoot := func(cert, key string) (*pki.CA, error) { return trust.LoadRoot(ctx, env, cert, key, passphraseFile) }
		if err := f.createKeys(newPassphrase, loadRoot); err != nil {
			return err
		}
	}
	if !there {
		if err := f.writeIfMissing("its JSON Schema", filepath.Join(filepath.Dir(f.spec), firstspec.SchemaFile), spec.JSONSchema()); err != nil {
			return err
		}
	}
	if err := f.writeIfMissing("the Spec", f.spec, text); err != nil {
		return err
	}

	doc := f.doc()
	doc.Hosts, doc.Skipped = from.doc()
	err = env.Print(doc, func() { showFleetSetup(env, f, ignoredEnvNotes(d, envFile, f.spec, there), from) })
	if err == nil && from.cluster != nil && from.cluster.IsPartial() {
		fmt.Fprintln(env.ErrOut, "\nPartial: see the messages at the top. For a complete Spec, fix those problems\nand run this command again with --out FILE.")
		return &exit.Error{Code: exit.Partial}
	}
	return err
}

// inspectFilesAndHosts inspects the files of an earlier init, and then the hosts, unless the Spec exists. If the controller's place
// is not known, the hosts come first.
func (f *fleetSetup) inspectFilesAndHosts(ctx context.Context, env *command.Env, d *firstspec.Dotenv, from *fromHosts, specExists bool) error {
	if f.controller == "" {
		if err := from.readHosts(ctx, env, d); err != nil {
			return err
		}
		if err := f.placeController(from); err != nil {
			return err
		}
		return f.inspectFiles()
	}

	if err := f.inspectFiles(); err != nil {
		return err
	}
	from.unasked = specExists && (len(from.targets) > 0 || from.api.URL != "")
	if from.unasked {
		return nil
	}
	return from.readHosts(ctx, env, d)
}

// unreadableLineText names the first line of a .env file that could not be read.
func unreadableLineText(unread []int) string {
	if len(unread) == 0 {
		return ""
	}
	return fmt.Sprintf(" (line %d is not KEY=VALUE)", unread[0])
}

// fleetSetupDoc lists in JSON the files that init created, kept or missed.
type fleetSetupDoc struct {
	Fleet      string          `json:"fleet"`
	Dir        string          `json:"dir"`
	Context    string          `json:"context"`
	Current    string          `json:"current"`
	Passphrase bool            `json:"passphrase"`
	Made       []fileDoc       `json:"made"`
	Kept       []fileDoc       `json:"kept"`
	Missing    []fileDoc       `json:"missing"`
	Hosts      []discoveredDoc `json:"hosts"`
	Skipped    []skippedDoc    `json:"skipped"`
}

type fileDoc struct {
	What string `json:"what"`
	Path string `json:"path"`
}

func (f *fleetSetup) doc() fleetSetupDoc {
	return fleetSetupDoc{
		Fleet: f.fleet, Dir: f.dir, Context: f.fleet, Current: f.current, Passphrase: f.rootEncrypted,
		Made: append([]fileDoc{}, f.made...), Kept: append([]fileDoc{}, f.kept...), Missing: append([]fileDoc{}, f.missing...),
	}
}

// ignoredEnvNotes says what of a .env file is not in the Spec. It shows no value and no unknown key: they may be secrets.
func ignoredEnvNotes(d *firstspec.Dotenv, envFile, specFile string, specKept bool) []string {
	if envFile != "" && specKept {
		return []string{fmt.Sprintf("Ignored %s, because %s exists. To write another Spec, add --out FILE.", envFile, specFile)}
	}
	var lines []string
	for _, line := range d.Unread {
		lines = append(lines, fmt.Sprintf("%s:%d ignored: not KEY=VALUE", envFile, line))
	}
	if n := d.CountUnknownKeys(); n > 0 {
		lines = append(lines, fmt.Sprintf("Ignored %s in %s.", terminal.Plural(n, "unknown key", "unknown keys"), envFile))
	}
	if keys := d.UnusedKeys(); len(keys) > 0 {
		lines = append(lines, fmt.Sprintf("Not imported from %s, or only in part: %s.\nSee the comments in %s.", envFile, strings.Join(keys, ", "), specFile))
	}
	return lines
}

func showFleetSetup(env *command.Env, f *fleetSetup, ignored []string, from *fromHosts) {
	showDiscovered(env, from, f)
	for _, list := range []struct {
		title  string
		pieces []fileDoc
	}{{"Created for fleet " + f.fleet + ":", f.made}, {"Already present, not changed:", f.kept}, {"Missing, and not created again:", f.missing}} {
		if len(list.pieces) == 0 {
			continue
		}
		env.Println(list.title)
		for _, p := range list.pieces {
			env.Printf("  %-24s %s\n", p.What, p.Path)
		}
		env.Println()
	}
	if len(ignored) > 0 {
		env.Printf("%s\n\n", strings.Join(ignored, "\n"))
	}

	if f.rootExists {
		with := "has no passphrase: anybody who reads the file can sign certificates for your hosts"
		if f.rootEncrypted {
			with = "has a passphrase"
		}
		env.Printf("The root key %s.\n", with)
	}
	env.Printf(`Back up these two files on another machine. The root key signs certificates.
The fleet key proves which VMs are yours, and cannot be replaced:
  %s
  %s
`, f.path(trust.RootKeyFile), f.path(trust.FleetKeyFile))
	if f.current != f.fleet {
		env.Printf("The current context is still %s. Use --context %s, or write current: %s into %s.\n", f.current, f.fleet, f.fleet, f.config)
	}

	fmt.Fprint(env.Out, "\nNext (docs/guide/quick-start.md explains each command):\n")
	switch hosts := from.hostsAddArgs(f.address); {
	case hosts != "":
		env.Printf("  hlctl hosts add %s\n", hosts)
	case slices.ContainsFunc(f.missing, func(p fileDoc) bool { return p.Path == f.controllerFolder() }):
		env.Println("  hlctl hosts add root@HOST   for each host")
		env.Println("  hlctl recover root@HOST     if the controller is lost")
	default:
		env.Printf("  hlctl hosts add root@%s   installs the controller and the host agent\n", f.address)
		env.Println("  hlctl hosts add root@HOST   for each other host")
	}
	env.Printf("  fill in %s, then: hlctl plan -f %s\n", f.spec, f.spec)
}

func (f *fleetSetup) path(name string) string { return filepath.Join(f.dir, name) }

// controllerFolder returns the folder with the files for the controller's host.
func (f *fleetSetup) controllerFolder() string { return f.path("controller-" + f.controller) }
