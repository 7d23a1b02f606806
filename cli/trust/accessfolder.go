package trust

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// The files of an access folder. Their names do not depend on the user, who might be named "ca".
const (
	accessConfig = "hlctl.yaml"
	accessRoots  = "ca.pem"
	accessCert   = "access.pem"
	accessKey    = client.AccessKeyFile
)

// accessFolder is the path of a folder with all that hlctl needs to reach the controllers.
type accessFolder string

func (f accessFolder) path(name string) string { return filepath.Join(string(f), name) }

func (f accessFolder) config() string { return f.path(accessConfig) }

// checkFree returns an error unless the folder is absent or empty. People hand over all of it, so it must hold
// nothing else.
func (f accessFolder) checkFree(id pki.Identity) error {
	entries, err := os.ReadDir(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && len(entries) > 0 {
		err = fmt.Errorf("the folder %s is not empty", f)
	}
	if err != nil {
		return fmt.Errorf("%w; nothing was written\n  to use another folder: hlctl trust add %s --role %s --out %s", err, id.Name, id.Role, sh.ReadableLine([]string{filepath.Clean(string(f)) + "-new"}))
	}
	return nil
}

// write creates the files, and never replaces one. undo removes what write created, also after an error.
func (f accessFolder) write(fleet string, controllers []string, roots []byte, pair *pki.Pair) (undo func() error, err error) {
	var created []string
	undo = func() error {
		var errs []error
		for _, path := range slices.Backward(created) {
			errs = append(errs, os.Remove(path))
		}
		return errors.Join(errs...)
	}

	config, err := yaml.Marshal(client.Config{Current: fleet, Contexts: map[string]client.Context{
		fleet: {Controllers: controllers, CA: accessRoots, Cert: accessCert, Key: accessKey},
	}})
	if err != nil {
		return undo, err
	}

	existed, err := FileExists(string(f))
	if err != nil {
		return undo, err
	}
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return undo, err
	}
	if !existed {
		created = append(created, string(f))
	}

	files := map[string][]byte{
		accessConfig: config, accessRoots: roots, accessCert: pair.Cert, accessKey: pair.Key,
		".gitignore": []byte("*\n"), // people run hlctl in the repository of their Spec
	}
	for name, data := range files {
		file, err := os.OpenFile(f.path(name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return undo, err
		}
		created = append(created, file.Name())
		_, err = file.Write(data)
		if err := errors.Join(err, file.Close()); err != nil {
			return undo, err
		}
	}
	return undo, nil
}

// rootsToHandOver returns the roots in the user's bundle, and nothing else of that file. It refuses a root that the
// bundle does not trust.
func rootsToHandOver(bundle string, ca *pki.CA) ([]byte, error) {
	have, err := textfile.ReadRaw(bundle)
	if err != nil {
		return nil, fmt.Errorf("%w; to write it again: hlctl trust renew", err)
	}
	roots, err := pki.ParseRoots(have, ca.Fleet())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", bundle, err)
	}
	if ca.IsRoot() && !slices.ContainsFunc(roots, ca.Certificate().Equal) {
		return nil, fmt.Errorf("%s does not trust the root %q; name the files of the current root with --root-cert and --root-key\n  if this root is the current one, first run: hlctl trust renew", bundle, ca.Certificate().Subject.CommonName)
	}
	return pki.EncodeBundle(pki.BundleNumber(have), roots), nil
}
