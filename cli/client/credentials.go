package client

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// ExpiryWarningPeriod is how long before its expiry a certificate is shown in yellow. Daemons have renewed theirs by then.
const ExpiryWarningPeriod = 14 * 24 * time.Hour

// RenewHint ends an error about the user's certificate with both ways to get a new one.
const RenewHint = "hlctl trust renew (needs the root key), or " + IssueHint

// IssueHint says how to get a certificate without the root's key.
const IssueHint = "as root on a controller's host: hl-controller issue-admin --out DIR"

// AccessKeyFile is the name of the key in a folder from hlctl trust add.
const AccessKeyFile = "access.key"

// Credentials returns the context and the user's credentials in it.
func (cl *Client) Credentials() (Context, *rpc.Credentials, error) {
	c, err := cl.LoadContext()
	if err != nil {
		return c, nil, err
	}
	creds, err := rpc.LoadTLS(c.CA, c.Cert, c.Key)
	if err != nil {
		return c, nil, fmt.Errorf("%w\n  correct ca, cert and key in %s, or recreate them: %s", err, c.Where, RenewHint)
	}

	creds.Log = slog.New(slog.DiscardHandler)
	creds.RenewCommand = c.renewHint(creds.Identity())
	if err := c.PersistRevocations(creds); err != nil {
		return c, nil, err
	}
	cl.warnOfExpiry(creds)
	return c, creds, nil
}

// PersistRevocations makes the credentials load and save their revocation list beside the configuration.
func (c Context) PersistRevocations(creds *rpc.Credentials) error {
	return creds.LoadRevocations(c.RevocationsFile(creds))
}

// RevocationsFile returns the path of the saved revocation list.
func (c Context) RevocationsFile(creds *rpc.Credentials) string {
	return c.SiblingPath("revocations-" + creds.Identity().Fleet + ".pem")
}

// renewHint says how the user gets a new certificate. The user of a folder from hlctl trust add has no root key.
func (c Context) renewHint(id pki.Identity) string {
	if filepath.Base(c.Key) != AccessKeyFile && id.Role == pki.RoleAdmin {
		return RenewHint
	}
	return fmt.Sprintf("hlctl trust add %s --role %s (run by an admin who has the root key)", id.Name, id.Role)
}

// warnOfExpiry warns once if the user's certificate expires soon, while it is still easy to renew.
func (cl *Client) warnOfExpiry(creds *rpc.Credentials) {
	leaf := creds.Leaf()
	left := leaf.NotAfter.Sub(creds.Now())
	if left > 0 && left < ExpiryWarningPeriod && left < leaf.NotAfter.Sub(leaf.NotBefore)/3 && !cl.warned {
		cl.warned = true
		fmt.Fprintf(cl.Warnings, "warning: the certificate of %s expires on %s; to renew it: %s\n", creds.Identity(), terminal.FormatDate(leaf.NotAfter, true), creds.RenewCommand)
	}
}

// adoptRevocations applies a revocation list from a controller. It returns a failure to save the list apart from
// err, because the command can continue.
func adoptRevocations(creds *rpc.Credentials, list []byte) (saveErr, err error) {
	_, err = creds.SetRevocations(list)
	switch errdefs.KindOf(err) {
	case errdefs.ErrRefused:
		return nil, nil // another controller has sent a newer list meanwhile
	case "":
		return err, nil
	}
	return nil, err
}
