// Package dashboard implements hlctl dashboard. It serves the pages of internal/present/web on this machine only, with the
// user's certificate, as kubectl proxy does.
package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/present/web"
)

// SpecReader reads a Spec in the form in which it is sent to a controller.
type SpecReader func(ctx context.Context, term *terminal.Terminal, file string) (name string, text []byte, err error)

type options struct {
	port      uint16
	noBrowser bool
	file      string
	readSpec  SpecReader
	// invite and name are the role and the name for another browser's session.
	invite, name string
}

// Command returns hlctl dashboard.
func Command(env *command.Env, readSpec SpecReader) *cobra.Command {
	o := options{readSpec: readSpec}
	cmd := &cobra.Command{
		Use: "dashboard", Short: "Show the fleet in your browser", Args: cobra.NoArgs,
		Long: `dashboard serves the web UI on this machine and opens it in your browser. It shows
hosts, guests, problems, live runs and the history of each guest. Admins can also plan,
apply, and restart or recreate guests. Press Ctrl-C to stop it.

The dashboard is reachable only from this machine, and only with the printed URL. Like
all commands, it uses your certificate.

Apply uses the last applied Spec, or the Spec in --file. A run that you start there
continues when you stop the dashboard.

--invite gives another browser, such as a phone or a wall tablet, access as a viewer or
admin. It prints a link and a QR code. This requires a controller that serves the
dashboard on your network (the web section of its configuration).`,
		Example: "  hlctl dashboard\n  hlctl dashboard -f homelab.yaml\n  hlctl dashboard --port 8480 --no-browser\n  hlctl dashboard --invite viewer --name tablet",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.invite != "" {
				return printInvitation(cmd.Context(), env, o.invite, o.name)
			}
			return serve(cmd.Context(), env, o)
		},
	}

	f := cmd.Flags()
	f.Uint16Var(&o.port, "port", 0, "the port on this machine (default any free one)")
	f.BoolVar(&o.noBrowser, "no-browser", false, "only print the address")
	f.StringVarP(&o.file, "file", "f", "", "the Spec for plan and apply (default the last applied Spec)")
	f.StringVar(&o.invite, "invite", "", "give another browser access: viewer or admin")
	f.StringVar(&o.name, "name", "browser", "with --invite: a name for the session")
	_ = cmd.MarkFlagFilename("file", "yaml", "yml")
	cmd.AddCommand(sessionsCommand(env), revokeCommand(env))
	return cmd
}

func serve(ctx context.Context, env *command.Env, o options) error {
	_, creds, err := env.Credentials()
	if err != nil {
		return err
	}
	calls := &failoverController{connect: env.Connect}
	if err := calls.open(ctx); err != nil {
		return err
	}
	defer calls.close()

	pages := web.Options{Client: controllerv1.NewControllerServiceClient(calls), Who: creds.Identity().String(), Admin: creds.Identity().Role == pki.RoleAdmin}
	if o.file != "" {
		if _, _, err := o.readSpec(ctx, env.Terminal, o.file); err != nil {
			return err
		}
		pages.SSHKeys = remote.PublicKeys(ctx)
		pages.Spec = func() (string, []byte, error) { return o.readSpec(ctx, env.Terminal, o.file) }
	}

	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(o.port))))
	if err != nil {
		return fmt.Errorf("%w\n  choose another port with --port", err)
	}
	checkAccess := func(ctx context.Context) { _, _ = pages.Client.Version(ctx, &controllerv1.VersionRequest{}) }
	door := newSessionGuard(listener.Addr().String(), calls.access.protect(web.New(ctx, pages), checkAccess))
	server := &http.Server{Handler: door, ReadHeaderTimeout: 10 * time.Second}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()

	if err := env.Print(map[string]string{"url": door.url(door.token)}, func() {
		env.Printf("%s\nOpen this URL on this machine. Press Ctrl-C to stop the dashboard.\n", door.url(door.token))
	}); err != nil {
		return err
	}
	if !o.noBrowser && env.InIsTerm {
		openBrowser(ctx, door.url(door.once))
	}

	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// openBrowser opens a URL if there is a desktop. It ignores failures, because the URL was printed too.
func openBrowser(ctx context.Context, url string) {
	program := "xdg-open"
	switch {
	case runtime.GOOS == "darwin":
		program = "open"
	case os.Getenv("DISPLAY") == "" && os.Getenv("WAYLAND_DISPLAY") == "":
		return
	}
	cmd := exec.CommandContext(ctx, program, url)
	if cmd.Start() == nil {
		go func() { _ = cmd.Wait() }()
	}
}
