package report

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// fileKind is a kind of file that this package writes.
type fileKind struct{ name, example, signature string }

var (
	reportFile = fileKind{"report", "report.md", signature}
	bundleFile = fileKind{"bundle", "bundle.tar.gz", bundleSignature}
)

// CheckPath returns an error unless a report can be written to the file without a loss. The file must be new, empty,
// or an earlier report. CheckPath changes nothing.
func CheckPath(file string) error { return reportFile.checkPath(file) }

// CheckBundlePath is CheckPath for a support bundle.
func CheckBundlePath(file string) error { return bundleFile.checkPath(file) }

func (k fileKind) checkPath(file string) error {
	if file == "" {
		return fmt.Errorf("--%s needs the name of a file, such as %s", k.name, k.example)
	}

	target := file
	_, err := os.Lstat(file)
	if err == nil {
		if target, err = filepath.EvalSymlinks(file); err == nil {
			err = k.checkReplaceable(target)
		}
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}

	if err == nil {
		err = checkFolder(filepath.Dir(target))
	}
	if err != nil {
		return k.unwritableError(file, err)
	}
	return nil
}

// checkReplaceable returns why an existing file must stay.
func (k fileKind) checkReplaceable(file string) error {
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return errors.New("it is not a regular file")
	}

	f, err := os.OpenFile(file, os.O_RDWR, 0) // the rename would also replace a read-only file
	if err != nil {
		return err
	}
	defer f.Close()
	start, err := io.ReadAll(io.LimitReader(f, int64(len(k.signature))))
	if err == nil && len(start) > 0 && string(start) != k.signature {
		return errors.New("the file exists, and is not an earlier " + k.name)
	}
	return err
}

// checkFolder returns why no file can be created in a folder.
func checkFolder(dir string) error {
	f, err := os.CreateTemp(dir, ".tmp-*")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// unwritableError names the user's file in place of a temporary one.
func (k fileKind) unwritableError(file string, err error) error {
	if inPath, ok := errors.AsType[*fs.PathError](err); ok {
		err = inPath.Err
	}
	return fmt.Errorf("cannot write the %s to %s: %w; choose another file", k.name, file, err)
}
