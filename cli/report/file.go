package report

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// CheckPath returns an error unless a report can be written to the file without a loss. The file must be new, empty,
// or an earlier report. CheckPath changes nothing.
func CheckPath(file string) error {
	if file == "" {
		return errors.New("--report needs the name of a file, such as report.md")
	}

	target := file
	_, err := os.Lstat(file)
	if err == nil {
		if target, err = filepath.EvalSymlinks(file); err == nil {
			err = checkReplaceable(target)
		}
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}

	if err == nil {
		err = checkFolder(filepath.Dir(target))
	}
	if err != nil {
		return unwritableError(file, err)
	}
	return nil
}

// checkReplaceable returns why an existing file must stay.
func checkReplaceable(file string) error {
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
	start, err := io.ReadAll(io.LimitReader(f, int64(len(signature))))
	if err == nil && len(start) > 0 && string(start) != signature {
		return errors.New("the file exists, and is not an earlier report")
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
func unwritableError(file string, err error) error {
	var inPath *fs.PathError
	if errors.As(err, &inPath) {
		err = inPath.Err
	}
	return fmt.Errorf("cannot write the report to %s: %w; choose another file", file, err)
}
