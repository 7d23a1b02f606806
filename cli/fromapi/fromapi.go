// Package fromapi implements the flag --from-api of init and import. It gets the token, reads a Proxmox cluster
// through its API, and falls back to pvesh over SSH if the API is broken.
package fromapi

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/pveapi"
	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/textfile"
)

const (
	// TokenVariable is the environment variable with the token.
	TokenVariable = "HOMELAB_PVE_TOKEN"
	// pinFile is the name of the file of accepted certificates, beside hlctl's configuration.
	pinFile = "known_certificates"
)

// Help describes the flags, for a command's help.
const Help = `--from-api https://HOST:8006 reads all hosts of a Proxmox cluster with a read-only API
token, and needs nothing installed. The token (USER@REALM!NAME=SECRET) is read from
--token-file, from ` + TokenVariable + `, or from a prompt. An unknown certificate is
shown, and remembered if you accept it. If the certificate is invalid or the port is
closed, hlctl falls back to SSH as root.`

const createToken = `to create a read-only token, run on a host:
    pveum user add homelab@pve
    pveum acl modify / --users homelab@pve --roles PVEAuditor
    pveum user token add homelab@pve look --privsep 0`

// Flags are the options of --from-api.
type Flags struct{ URL, tokenFile, fingerprint string }

// Add adds the flags to a command.
func (f *Flags) Add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.URL, "from-api", "", "read a Proxmox cluster through its API, at https://HOST:8006")
	cmd.Flags().StringVar(&f.tokenFile, "token-file", "", "a file with the API token, or - for standard input (default $"+TokenVariable+")")
	cmd.Flags().StringVar(&f.fingerprint, "api-fingerprint", "", "accept an unknown certificate of the API with this SHA-256 fingerprint")
	_ = cmd.MarkFlagFilename("token-file")
}

// Check refuses flags that are empty, or that have no effect.
func (f *Flags) Check(cmd *cobra.Command) error {
	for _, name := range []string{"from-api", "token-file", "api-fingerprint"} {
		switch flag := cmd.Flags().Lookup(name); {
		case !flag.Changed:
		case flag.Value.String() == "":
			return fmt.Errorf("--%s is empty; give it a value, or leave it out", name)
		case f.URL == "":
			return fmt.Errorf("--%s needs --from-api https://HOST:8006", name)
		}
	}
	if _, err := pveapi.ParseToken(f.tokenFile); err == nil {
		return errors.New("--token-file takes the name of a file; other users can read a token in an argument")
	}
	return nil
}

// Result is a cluster that was read.
type Result struct {
	*discover.Cluster
	// Host is the name or address that the user gave, and IP is where it answered.
	Host string
	IP   netip.Addr
}

// IsPartial reports whether a node was skipped, or the token cannot see everything.
func (r *Result) IsPartial() bool { return len(r.Skipped) > 0 || r.Hidden != discover.Hidden{} }

// Read reads the cluster, and prints what it could not read. login is for the fallback.
func (f *Flags) Read(ctx context.Context, env *command.Env, login remote.Options) (*Result, error) {
	at, err := pveapi.ParseAddress(f.URL)
	if err != nil {
		return nil, fmt.Errorf("--from-api: %w", err)
	}

	got, err := f.inspectOverAPI(ctx, env, at, login)
	if broken := firstBrokenAPI(got, err); broken != nil {
		fmt.Fprintf(env.ErrOut, "warning: %s\n  %s\nreading over SSH instead, as root@%s (nothing is changed there)\n", broken.Cause, broken.Repair, at.Host)
		switch second, sshErr := inspectOverSSH(ctx, at, login); {
		case sshErr == nil:
			got = second
			err = nil
		case got == nil || ctx.Err() != nil:
			err = fmt.Errorf("%w\nneither the API nor SSH works; repair one, then run this command again", sshErr)
		default:
			fmt.Fprintf(env.ErrOut, "warning: %v\n", sshErr)
		}
	}
	if err != nil {
		return nil, err
	}

	for _, s := range got.Skipped {
		fmt.Fprintf(env.ErrOut, "skipped %s: %v\n", s.Node, s.Cause)
	}
	return got, nil
}

// firstBrokenAPI returns why the API of the host or of another node cannot be used, or nil.
func firstBrokenAPI(got *Result, err error) (broken *pveapi.BrokenError) {
	if errors.As(err, &broken) || err != nil {
		return broken
	}
	if i := slices.IndexFunc(got.Skipped, func(s discover.Skipped) bool { return errors.As(s.Cause, &broken) }); i >= 0 {
		return &pveapi.BrokenError{Cause: got.Skipped[i].Node + ": " + broken.Cause, Repair: broken.Repair}
	}
	return nil
}

func (f *Flags) inspectOverAPI(ctx context.Context, env *command.Env, at pveapi.Address, login remote.Options) (*Result, error) {
	trust, err := f.trust(env, login)
	if err != nil {
		return nil, err
	}
	server, err := pveapi.Verify(ctx, at, trust)
	if err != nil {
		return nil, err
	}

	token, err := f.readToken(ctx, env)
	if err != nil {
		return nil, err
	}
	api, err := server.Login(token)
	if err != nil {
		return nil, err
	}
	defer api.Close()

	fmt.Fprintf(env.ErrOut, "reading %s as %s (nothing is changed there)\n", at, token)
	cluster, err := discover.ClusterByAPI(ctx, api)
	switch {
	case errors.Is(err, discover.ErrNoRights):
		return nil, fmt.Errorf("token %s: %w\n  %s", token, err, grantCommand(token))
	case errors.Is(err, errdefs.ErrDenied):
		return nil, fmt.Errorf("token %s is wrong, expired or deleted: %w\n  %s", token, err, createToken)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", at, err)
	}

	if lists := cluster.Hidden.Lists(); len(lists) > 0 {
		fmt.Fprintf(env.ErrOut, "warning: token %s cannot see all %s\n  %s\n  to find narrower roles that override it: pveum acl list\n", token, strings.Join(lists, ", "), grantCommand(token))
	}
	return &Result{cluster, at.Host, server.IP}, nil
}

// grantCommand returns the command that lets a token read everything. A token never has more rights than its user.
func grantCommand(token pveapi.Token) string {
	user, _, _ := strings.CutLast(token.ID, "!")
	return fmt.Sprintf("to give the token full read access, run on a host:\n    pveum acl modify / --users %s --tokens '%s' --roles PVEAuditor", user, token.ID)
}

func inspectOverSSH(ctx context.Context, at pveapi.Address, login remote.Options) (*Result, error) {
	shell, err := remote.Dial(ctx, remote.Target{User: "root", Address: at.Host}, login)
	if err != nil {
		return nil, err
	}
	defer shell.Close()
	cluster, err := discover.ClusterByShell(ctx, shell)
	if err != nil {
		return nil, fmt.Errorf("root@%s: %w", at.Host, err)
	}
	return &Result{cluster, at.Host, shell.IP()}, nil
}

func (f *Flags) trust(env *command.Env, login remote.Options) (trust pveapi.Trust, err error) {
	config := env.Config
	if config == "" {
		if config, err = client.DefaultConfig(); err != nil {
			return trust, fmt.Errorf("%w; name the client configuration with --config FILE", err)
		}
	}
	trust = pveapi.Trust{PinFile: filepath.Join(filepath.Dir(config), pinFile), Confirm: login.Confirm}
	if f.fingerprint != "" {
		if trust.Fingerprint, err = pveapi.ParseFingerprint(f.fingerprint); err != nil {
			return trust, fmt.Errorf("--api-fingerprint: %w", err)
		}
	}
	return trust, nil
}

// readToken returns the token from the file, else from the variable, else from the user.
func (f *Flags) readToken(ctx context.Context, env *command.Env) (pveapi.Token, error) {
	text := os.Getenv(TokenVariable)
	origin := TokenVariable
	switch ask := env.SecretPrompt(); {
	case f.tokenFile != "":
		data, err := env.ReadFile(ctx, f.tokenFile, textfile.MaxBytes)
		if err != nil {
			// The error's text would show a secret that was given in place of the name.
			return pveapi.Token{}, fmt.Errorf("--token-file: %w", withoutPath(err))
		}
		if data, err = textfile.Decode(data); err != nil {
			return pveapi.Token{}, fmt.Errorf("--token-file: %w", err)
		}
		text = string(data)
		origin = "--token-file"
	case text != "":
	case ask == nil:
		return pveapi.Token{}, fmt.Errorf("there is no API token: use --token-file FILE, or set %s\n  %s", TokenVariable, createToken)
	default:
		var err error
		if text, err = ask(ctx, "hlctl needs an API token; "+createToken+"\nToken (homelab@pve!look=SECRET, not shown): "); err != nil {
			return pveapi.Token{}, err
		}
		origin = "your answer"
	}

	token, err := pveapi.ParseToken(text)
	if err != nil {
		return token, fmt.Errorf("%s: %w", origin, err)
	}
	return token, nil
}

func withoutPath(err error) error {
	if path := new(os.PathError); errors.As(err, &path) {
		return path.Err
	}
	return err
}
