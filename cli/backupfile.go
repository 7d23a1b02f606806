package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/cli/trust"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/snapshot"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// backupOrigin is where a command finds backups: in the destination that --from names, or else through a controller.
type backupOrigin struct{ place, credentials string }

func (o *backupOrigin) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&o.place, "from", "", "a folder, or a bucket as https://HOST/BUCKET/FOLDER (default: ask the controller)")
	c.Flags().StringVar(&o.credentials, "credentials", "", "the file with the bucket's keys")
}

func (o backupOrigin) list(ctx context.Context, env *command.Env) (*controllerv1.ListBackupsResponse, error) {
	if o.place == "" {
		return command.Ask(ctx, env, client.Controller.ListBackups, &controllerv1.ListBackupsRequest{})
	}

	source, err := backup.Open(o.place, o.credentials)
	if err != nil {
		return nil, err
	}

	files, err := source.List(ctx)
	kind := controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_FOLDER
	if strings.Contains(o.place, "://") {
		kind = controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_S3
	}

	resp := new(controllerv1.ListBackupsResponse)
	for _, f := range files {
		resp.Copies = append(resp.Copies, &controllerv1.BackupCopy{File: f.Proto(), Kind: kind, Place: o.place})
	}
	return resp, err
}

// chooseBackupName returns the name in args, or else the name of the newest backup.
func (o backupOrigin) chooseBackupName(ctx context.Context, env *command.Env, args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	resp, err := o.list(ctx, env)
	if err != nil {
		return "", err
	}
	if len(resp.GetCopies()) == 0 {
		return "", fmt.Errorf("no backup was found; to write one: hlctl backup create")
	}
	return resp.GetCopies()[0].GetFile().GetName(), nil
}

func (o backupOrigin) open(ctx context.Context, env *command.Env, name string) (io.ReadCloser, error) {
	if o.place != "" {
		source, err := backup.Open(o.place, o.credentials)
		if err != nil {
			return nil, err
		}
		return source.Get(ctx, name)
	}

	c, err := env.Connect(ctx)
	if err != nil {
		return nil, err
	}

	stream, err := c.GetBackup(ctx, &controllerv1.GetBackupRequest{Name: name})
	if err != nil {
		c.Close()
		return nil, err
	}
	return rpc.ReadChunks(stream.Recv, c.Close), nil
}

// savedBackupDoc is a downloaded backup in JSON.
type savedBackupDoc struct {
	Name  string `json:"name"`
	Path  string `json:"path"`
	Bytes int64  `json:"bytes"`
}

func backupGetCommand(env *command.Env) *cobra.Command {
	var from backupOrigin
	var dir string
	c := &cobra.Command{
		Use: "get [NAME]", Short: "Download a backup", Args: cobra.MaximumNArgs(1),
		Long:    "get saves a backup under its name, still encrypted. The default is the newest backup.",
		Example: "  hlctl backup get\n  hlctl backup get --dir /media/usb",
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := from.chooseBackupName(cmd.Context(), env, args)
			if err != nil {
				return err
			}
			if st, err := os.Stat(dir); err != nil || !st.IsDir() {
				return fmt.Errorf("--dir %s is not a folder", dir)
			}

			data, err := from.open(cmd.Context(), env, name)
			if err != nil {
				return err
			}
			defer data.Close()

			doc := savedBackupDoc{Name: name, Path: filepath.Join(dir, filepath.Base(name))}
			if err := durable.WriteFrom(doc.Path, ".tmp-*", func(w io.Writer) (err error) {
				doc.Bytes, err = io.Copy(w, data)
				return err
			}); err != nil {
				return err
			}
			return env.Print(doc, func() { env.Printf("Saved %s (%s).\n", doc.Path, human.Size(doc.Bytes)) })
		},
	}

	from.addFlags(c)
	c.Flags().StringVar(&dir, "dir", ".", "the folder to save the backup in")
	return c
}

// verifiedBackupDoc is the content of an intact backup in JSON. It holds no secret.
type verifiedBackupDoc struct {
	Name          string  `json:"name"`
	Fleet         string  `json:"fleet"`
	Controller    string  `json:"controller"`
	Written       *string `json:"written"`
	Spec          string  `json:"spec"`
	Hosts         int     `json:"hosts"`
	Records       int     `json:"records"`
	Snapshot      string  `json:"snapshot"`
	SnapshotTaken *string `json:"snapshotTaken"`
	// Specs are the names of all Specs; none if the backup does not list them. Snapshots are all etcd snapshots.
	Specs     []string `json:"specs"`
	Snapshots []string `json:"snapshots"`
}

func backupVerifyCommand(env *command.Env) *cobra.Command {
	var origin backupOrigin
	var keyFile string
	c := &cobra.Command{
		Use: "verify [FILE|NAME]", Short: "Check that a backup is intact, and that your fleet key decrypts it", Args: cobra.MaximumNArgs(1),
		Long: `verify decrypts a whole backup with your copy of the fleet key, and shows its contents.
The default is the newest backup. With a FILE or --from, no controller is needed.

Exit codes: 0 intact, 1 damaged, from another fleet, or not found.`,
		Example: "  hlctl backup verify\n  hlctl backup verify --from /media/usb --fleet-key fleet.key",
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := readFleetKey(env, keyFile)
			if err != nil {
				return err
			}

			from := origin
			if len(args) > 0 && from.place == "" && isLocalBackup(args[0]) {
				from.place = args[0]
				args = nil
			}
			name, err := from.chooseBackupName(cmd.Context(), env, args)
			if err != nil {
				return err
			}

			data, err := from.open(cmd.Context(), env, name)
			if err != nil {
				return err
			}
			defer data.Close()
			c, err := backup.Read(data, key)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}

			doc := verifiedBackupDoc{
				name, c.Fleet, c.Controller, terminal.TimeOrNull(c.Written), c.Spec.Name, len(c.Agents), len(c.Records),
				c.Snapshot.GetName(), terminal.TimestampOrNull(c.Snapshot.GetAt()), terminal.EmptyIfNil(c.SpecNames), []string{},
			}
			for _, snap := range c.Snapshots() {
				doc.Snapshots = append(doc.Snapshots, snap.GetName())
			}
			return env.Print(doc, func() { showVerifiedBackup(env.Terminal, name, c) })
		},
	}

	origin.addFlags(c)
	c.Flags().StringVar(&keyFile, "fleet-key", "", "the fleet key (default "+trust.FleetKeyFile+" next to the configuration)")
	return c
}

// isLocalBackup reports whether an argument is a path on this machine, and not a name from hlctl backup ls.
func isLocalBackup(arg string) bool {
	_, named := backup.ParseName(arg)
	_, err := os.Stat(arg)
	return err == nil || !named
}

func showVerifiedBackup(term *terminal.Terminal, name string, c backup.Contents) {
	specs := "Spec      " + c.Spec.Name
	if len(c.SpecNames) > 1 {
		specs = "Specs     " + strings.Join(c.SpecNames, ", ")
	}
	term.Printf("%s is intact.\n  fleet     %s, with %s\n  written   %s ago, by %s\n  %s\n",
		name, c.Fleet, terminal.Plural(len(c.Agents), "host", "hosts"), human.Span(term.Now().Sub(c.Written)), c.Controller, specs)
	all := c.Snapshots()
	if len(all) == 0 {
		term.Println("  snapshot  none")
	}
	for _, snap := range all {
		term.Printf("  snapshot  %s, with its token\n", snapshot.NameAmong(snap.Snapshot, len(all)))
	}
}

// readFleetKey reads the user's copy of the fleet key. Without a path, it looks next to the configuration, which need
// not exist.
func readFleetKey(env *command.Env, path string) (mark.Key, error) {
	if path == "" {
		config := env.Config
		if config == "" {
			config, _ = client.DefaultConfig() // without a home folder, the path is relative
		}
		path = filepath.Join(filepath.Dir(config), trust.FleetKeyFile)
	}

	text, err := textfile.ReadRaw(path)
	if err != nil {
		return mark.Key{}, fmt.Errorf("%w\n  specify your saved fleet key with --fleet-key FILE", err)
	}
	key, err := mark.ParseKey(text)
	if err != nil {
		return key, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}
