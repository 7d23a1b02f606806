package trust

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// rootFiles are the paths of the root's certificate and key.
type rootFiles struct{ cert, key string }

// nextPaths returns the paths for the root that will replace this one.
func (f rootFiles) nextPaths() rootFiles {
	return rootFiles{insertBeforeExtension(f.cert, "next"), insertBeforeExtension(f.key, "next")}
}

// archivedPaths returns the paths that a root gets after it is replaced.
func (f rootFiles) archivedPaths(root *x509.Certificate) rootFiles {
	return rootFiles{insertBeforeExtension(f.cert, pki.RootHash(root)[:8]), insertBeforeExtension(f.key, pki.RootHash(root)[:8])}
}

// insertBeforeExtension inserts a word before a file's extension.
func insertBeforeExtension(file, word string) string {
	ext := filepath.Ext(file)
	return strings.TrimSuffix(file, ext) + "-" + word + ext
}

// swapRootFiles copies the old root's files to names with a part of its hash, and moves the new root's files into their
// place. It moves the certificate last, so that finishInterruptedSwap can detect an interrupted swap.
func (r *rotation) swapRootFiles(old *x509.Certificate) ([]string, error) {
	archivedFiles := r.files.archivedPaths(old)
	files := []string{}
	for from, to := range map[string]string{r.files.cert: archivedFiles.cert, r.files.key: archivedFiles.key} {
		data, err := textfile.ReadRaw(from)
		if errors.Is(err, os.ErrNotExist) {
			continue // the key may be lost
		}
		if err == nil {
			err = durable.Write(to, data)
		}
		if err != nil {
			return nil, err
		}
		files = append(files, to)
	}
	slices.Sort(files)

	if err := os.Rename(r.files.nextPaths().key, r.files.key); err != nil {
		return nil, err
	}
	return files, os.Rename(r.files.nextPaths().cert, r.files.cert)
}

// finishInterruptedSwap finishes an interrupted swap. It also removes a new key without a certificate, which has signed nothing.
func (r *rotation) finishInterruptedSwap() error {
	next := r.files.nextPaths()
	cert, err := FileExists(next.cert)
	if err != nil {
		return err
	}
	key, err := FileExists(next.key)
	switch {
	case err != nil || cert == key:
		return err
	case cert:
		return os.Rename(next.cert, r.files.cert)
	}
	return os.Remove(next.key)
}

func readCert(file string) (*x509.Certificate, error) {
	data, err := textfile.ReadRaw(file)
	if err != nil {
		return nil, err
	}
	cert, err := parseCert(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return cert, nil
}

func parseCert(data []byte) (*x509.Certificate, error) {
	block, rest := pem.Decode(data)
	if block == nil || len(bytes.TrimSpace(rest)) > 0 {
		return nil, errors.New("expected exactly one certificate")
	}
	return x509.ParseCertificate(block.Bytes)
}

func sameFile(one, two string) (bool, error) {
	a, err := os.Stat(one)
	if err != nil {
		return false, err
	}
	b, err := os.Stat(two)
	if errors.Is(err, os.ErrNotExist) {
		return false, fmt.Errorf("the root certificate %s does not exist; name it with --root-cert", two)
	}
	return err == nil && os.SameFile(a, b), err
}
