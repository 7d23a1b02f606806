package system

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/guest/shell"
)

// additions stands in for the product's additions.py, whose comments describe the verbs and the lists.
type additions struct{ *shell.Call }

var journalSuffixes = []string{"-wal", "-shm", "-journal"}

func runAdditions(ctx context.Context, c *shell.Call, verb string, args []string) int {
	a := additions{c}
	var err error
	switch verb {
	case "measure":
		err = a.measure(args[0])
	case "prepare":
		err = a.prepare(ctx, args[0], args[1])
	case "verify": // the lab's cp makes no mistake
	case "add":
		err = a.add(args[0], args[1])
	case "set-aside":
		err = a.setAside(args[0], args[1])
	default:
		return c.Refuse(verb)
	}
	if err != nil {
		return c.Fail("%v", err)
	}
	return 0
}

func (a additions) readList(name string) ([]string, error) {
	data, err := a.FS().ReadFile(name)
	return strings.FieldsFunc(string(data), func(r rune) bool { return r == 0 }), err
}

func (a additions) writeList(name string, paths []string) error {
	var list []byte
	for _, one := range paths {
		list = append(append(list, one...), 0)
	}
	return a.FS().WriteFile(name, list, 0o600)
}

func (a additions) exists(name string) bool {
	_, err := a.FS().Lstat(a.Abs(name))
	return err == nil
}

// selectPaths returns the wanted paths that the backup has, with their journals, and the paths to leave out.
func (a additions) selectPaths(wanted string) (paths, leftOut []string, err error) {
	entries, err := a.readList(wanted)
	for _, entry := range entries {
		name := entry[1:]
		if entry[0] == '-' {
			leftOut = append(leftOut, name)
			continue
		}
		if !a.exists(name) {
			continue
		}

		paths = append(paths, name)
		for _, suffix := range journalSuffixes {
			if info, err := a.FS().Lstat(a.Abs(name)); err == nil && !info.IsDir() && a.exists(name+suffix) {
				paths = append(paths, name+suffix)
			}
		}
	}
	return paths, leftOut, err
}

func (a additions) measure(wanted string) error {
	paths, leftOut, err := a.selectPaths(wanted)
	if err != nil {
		return err
	}

	var kib int64
	for i := 0; i < len(paths); i++ {
		info, err := a.FS().Lstat(a.Abs(paths[i]))
		switch {
		case err != nil:
			return err
		case info.IsDir():
			entries, err := a.FS().ReadDir(a.Abs(paths[i]))
			if err != nil {
				return err
			}
			for _, entry := range entries {
				paths = append(paths, path.Join(paths[i], entry.Name()))
			}
		case !slices.Contains(leftOut, paths[i]):
			kib += (info.Size() + 1023) >> 10
		}
	}
	a.Printf("%d %d\n", kib, len(paths))
	return nil
}

func (a additions) prepare(ctx context.Context, wanted, part string) error {
	paths, leftOut, err := a.selectPaths(wanted)
	if err != nil {
		return err
	}
	for _, name := range paths {
		if a.Shell().Exec(ctx, a.Proc, []string{"cp", "-a", "--parents", "./" + name, part}) != 0 {
			return errors.New("cp has failed")
		}
	}

	for _, name := range leftOut {
		for name != "." && a.FS().Remove(path.Join(part, name)) == nil { // a folder goes only if it is empty
			name = path.Dir(name)
		}
	}
	return a.writeList(part+".paths", slices.DeleteFunc(paths, func(name string) bool { return !a.exists(path.Join(part, name)) }))
}

// renameWithoutReplacing does nothing if the source or the new place's folder is gone, or if that place is taken.
func (a additions) renameWithoutReplacing(from, to string) error {
	if a.exists(to) {
		return nil
	}
	if err := a.FS().Rename(from, to); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (a additions) add(entry, folder string) error {
	if a.exists(entry + "/added") {
		return nil
	}
	parts, err := a.FS().ReadDir(entry + "/adding")
	if err != nil {
		return err
	}

	var added []string
	for _, part := range slices.DeleteFunc(parts, func(e os.DirEntry) bool { return !e.IsDir() }) {
		copies := path.Join(entry, "adding", part.Name())
		paths, err := a.readList(copies + ".paths")
		if err != nil {
			return err
		}
		for _, name := range paths {
			if err := a.renameWithoutReplacing(path.Join(copies, name), path.Join(a.Dir, folder, name)); err != nil {
				return err
			}
			if !a.exists(path.Join(copies, name)) {
				added = append(added, name)
			}
		}
	}
	return a.writeList(entry+"/added", added)
}

func (a additions) setAside(entry, folder string) error {
	paths, err := a.readList(entry + "/added")
	for _, name := range paths {
		aside := path.Join(entry, "undoing", name)
		err = errors.Join(err, a.FS().MkdirAll(path.Dir(aside), 0o700), a.renameWithoutReplacing(path.Join(a.Dir, folder, name), aside))
	}
	return err
}
