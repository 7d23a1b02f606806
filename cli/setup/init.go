// Package setup implements hlctl init. It creates the keys of a new fleet, the user's certificate and the folder of
// the first controller, has the hosts installed, and writes a first Spec.
package setup

import (
	"context"
	"errors"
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

// Installer does the work of hosts add for one host.
type Installer func(ctx context.Context, env *command.Env, target string, login command.SSHFlags) error

// Command returns hlctl init.
func Command(env *command.Env, install Installer) *cobra.Command {
	return initCommand(env, install, fromHosts{dial: dialRemote, probeAPIPort: discover.ProbeAPIPort})
}

func initCommand(env *command.Env, install Installer, from fromHosts) *cobra.Command {
	var f fleetSetup
	var controller, passphrase, envFile string
	var login command.SSHFlags
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use: "init root@HOST...", Short: "Install homelab on your hosts, and write a first Spec",
		Long: `init sets up homelab on each HOST, and on the other hosts of its Proxmox cluster:

  asks      once, after it has listed the hosts; a host that is off is skipped
  creates   the root key, the fleet key and your certificate, on this machine
  installs  the host agent on each host, and the controller on the first
  writes    a Spec with your running k3s cluster, or else with a new cluster

It changes no VM, and never overwrites a Spec. After a failure, run it again. Back up
the root key and the fleet key. Without a terminal or --passphrase-file, the root key
has no passphrase.

init finds k3s through the QEMU guest agent. If it finds none, it asks about the VMs
that it cannot look into. --yes answers no, unless one responds on port 6443. With
--yes, a new cluster uses DHCP.

--from-env also uses these keys of a .env file, where n is the number of a host:
NODE_n, STORAGE_n, IMG_STORAGE_n, NETWORK_IFACES_n, CPU_RATIO_n, MEMORY_RATIO_n,
VM_NAME_TEMPLATE, VM_DISK_SIZE, ISO_URL, ISO_NAME, CLOUD_USER, SSH_PUBKEY_PATH,
CLOUD_IP_CONFIG and K3S_EXISTING_NODE_IP. Other keys are neither shown nor written,
and variables are not expanded. A host without a node gets a server, and each node
gets onUnhealthy: recreate.

With a fleet's name or nothing in place of root@HOST, init installs nothing, and cannot
look into VMs. It creates the keys and a Spec for a new cluster, and hosts add follows.
--from-hosts reads the hosts over SSH for that Spec.

` + fromapi.Help + `
Without --controller, the controller is on HOST. The exit code is 3 if a host was
skipped, or the token cannot see everything.`,
		Example: `  hlctl init root@192.0.2.11
  hlctl init root@192.0.2.11 root@192.0.2.12 --from-env .env
  hlctl init home --controller pve1@192.0.2.11
  hlctl init --from-api https://192.0.2.11:8006`,
		Args: func(cmd *cobra.Command, args []string) error {
			if slices.ContainsFunc(args, isLogin) {
				return checkLogins(cmd, args)
			}
			if dryRun {
				return errors.New("--dry-run needs root@HOST; without it, init changes no host")
			}
			return cobra.MaximumNArgs(1)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := checkNoEmptyFlag(cmd); err != nil {
				return err
			}
			if f.config, err = configPath(env); err != nil {
				return err
			}
			from.options = env.SSHOptions(login)

			if slices.ContainsFunc(args, isLogin) {
				from.targets = args
				in := &installation{env: env, setup: &f, from: &from, install: install, login: login, yes: yes, dryRun: dryRun}
				in.passphraseFile = passphrase
				in.envFile = envFile
				return in.run(cmd.Context())
			}

			if len(args) == 1 {
				f.fleet = args[0]
			}
			if err := from.api.Check(cmd); err != nil {
				return err
			}
			if err := f.askMissing(cmd, env, controller, &from); err != nil {
				return err
			}
			if err := from.checkFlags(); err != nil {
				return err
			}
			return createFleet(cmd.Context(), env, &f, passphrase, envFile, &from)
		},
	}

	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation")
	command.AddDryRunFlag(cmd, &dryRun)
	cmd.Flags().StringVar(&controller, "controller", "", "NAME@IP of the first controller: any name, and the address of its host")
	cmd.Flags().StringVar(&f.dir, "dir", "", "the folder for keys and certificates (default next to the configuration)")
	cmd.Flags().StringVar(&f.spec, "out", "homelab.yaml", "the Spec to write")
	cmd.Flags().StringVar(&f.admin, "name", "admin", "your name, for your certificate")
	cmd.Flags().StringVar(&passphrase, "passphrase-file", "", "a file with the passphrase of the root key in its first line")
	cmd.Flags().StringVar(&envFile, "from-env", "", "write the Spec from the settings in this .env file")
	cmd.Flags().StringSliceVar(&from.targets, "from-hosts", nil, "Proxmox VE hosts to read, as root@HOST[:PORT], separated by commas")
	cmd.Flags().StringArrayVar(&from.hostKeys, "host-key", nil, "SHA256:... of an unknown SSH host key; once for each host, in their order")
	from.api.Add(cmd)
	login.AddLogin(cmd)
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}

func isLogin(arg string) bool { return strings.Contains(arg, "@") }

// checkLogins validates the arguments of init root@HOST.
func checkLogins(cmd *cobra.Command, args []string) error {
	if i := slices.IndexFunc(args, func(arg string) bool { return !isLogin(arg) }); i >= 0 {
		return fmt.Errorf("%q is not root@HOST; name either hosts or a fleet", args[i])
	}
	for _, name := range []string{"controller", "from-hosts", "from-api"} {
		if cmd.Flags().Changed(name) {
			return fmt.Errorf("--%s does not go with root@HOST; init reads those hosts, and installs the controller on the first", name)
		}
	}
	return nil
}

// checkNoEmptyFlag refuses an empty value, which is probably an unset variable of a script. Ignoring it could leave the root key
// without a passphrase.
func checkNoEmptyFlag(cmd *cobra.Command) error {
	for _, name := range []string{"from-hosts", "from-env", "passphrase-file"} {
		if flag := cmd.Flags().Lookup(name); flag.Changed && strings.Trim(flag.Value.String(), "[]") == "" {
			return fmt.Errorf("--%s is empty; give it a value, or leave it out", name)
		}
	}
	return nil
}

func configPath(env *command.Env) (string, error) {
	if env.Config != "" {
		return env.Config, nil
	}
	path, err := client.DefaultConfig()
	if err != nil {
		return "", fmt.Errorf("%w; name the client configuration with --config FILE", err)
	}
	return path, nil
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

// readDotenv reads the file of --from-env, if there is one.
func readDotenv(file string) (*firstspec.Dotenv, error) {
	if file == "" {
		return &firstspec.Dotenv{}, nil
	}
	data, err := textfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("--from-env: %w", err)
	}

	d := firstspec.ParseDotenv(data)
	if !d.HasKnownKey() {
		return nil, fmt.Errorf("%s has no key that hlctl init knows, so nothing was created%s\n"+
			"  it needs lines such as NODE_1=pve1; hlctl help init lists all keys\n"+
			"  to continue without the file, omit --from-env", file, unreadableLineText(d.Unread))
	}
	return d, nil
}

// ensureKeys creates the keys, unless an earlier init has completed that.
func (f *fleetSetup) ensureKeys(ctx context.Context, env *command.Env, passphraseFile string) error {
	if f.done {
		return nil
	}
	newPassphrase := func() ([]byte, error) { return trust.NewPassphrase(ctx, env, f.fleet, passphraseFile) }
	loadRoot := func(cert, key string) (*pki.CA, error) { return trust.LoadRoot(ctx, env, cert, key, passphraseFile) }
	return f.createKeys(newPassphrase, loadRoot)
}

func (f *fleetSetup) writeSchema() error {
	return f.writeIfMissing("its JSON Schema", filepath.Join(filepath.Dir(f.spec), firstspec.SchemaFile), spec.JSONSchema())
}

// createFleet is the init that installs nothing.
func createFleet(ctx context.Context, env *command.Env, f *fleetSetup, passphraseFile, envFile string, from *fromHosts) error {
	d, err := readDotenv(envFile)
	if err != nil {
		return err
	}

	there, err := trust.FileExists(f.spec)
	if err != nil {
		return err
	}
	if err := f.inspectFilesAndHosts(ctx, env, d, from, there); err != nil {
		return err
	}
	text, _, err := firstspec.Complete(f.spec, f.fleet, d, from.found)
	if err != nil {
		return err
	}

	if err := f.ensureKeys(ctx, env, passphraseFile); err != nil {
		return err
	}
	if !there {
		if err := f.writeSchema(); err != nil {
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

	f.showKeysToSave(env)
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
	if slices.ContainsFunc(f.made, func(p fileDoc) bool { return p.Path == f.spec }) {
		env.Printf("If k3s runs already, delete %s, and run: hlctl init root@%s\n", f.spec, f.address)
	}
}

func (f *fleetSetup) showKeysToSave(env *command.Env) {
	if f.rootExists {
		with := "has no passphrase: anybody who reads the file can sign\ncertificates for your hosts"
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
}

func (f *fleetSetup) path(name string) string { return filepath.Join(f.dir, name) }

// controllerFolder returns the folder with the files for the controller's host.
func (f *fleetSetup) controllerFolder() string { return f.path("controller-" + f.controller) }
