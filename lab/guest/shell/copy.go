package shell

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"strings"

	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/lab/guest/tree"
)

func cp(_ context.Context, c *Call) int {
	// The lab's files have no extended attributes, and no order on a disk in which their contents would be copied later.
	args := xslices.Without(c.Argv[1:], func(a string) bool { return a == "--preserve=xattr" || a == "--attributes-only" })
	o, err := parseOptions(args, "r R a p f v d P n T archive preserve recursive parents")
	if err != nil {
		return c.Refuse(err.Error())
	}
	if len(o.args) < 2 {
		return c.Fail("missing file operand")
	}

	code := 0
	to := o.args[len(o.args)-1]
	for _, from := range o.args[:len(o.args)-1] {
		dst := c.targetPath(from, to)
		if o.has("T") {
			dst = c.Abs(to)
		}
		if o.has("parents") {
			err = c.copyWithParents(o, c.Abs("."), c.Abs(to), from)
		} else {
			err = c.copy(o, c.Abs(from), dst)
		}
		if err != nil {
			code = c.Fail("cannot copy '%s' to '%s': %s", from, to, errorText(err))
		}
	}
	return code
}

func (c *Call) copy(o options, from, to string) error {
	v := c.FS()
	archive := o.has("a", "archive")
	stat := v.Stat
	if archive || o.has("d", "P") {
		stat = v.Lstat
	}
	fi, err := stat(from)
	if err != nil {
		return err
	}

	switch {
	case fi.Mode()&fs.ModeSymlink != 0:
		text, err := v.Readlink(from)
		if err != nil {
			return err
		}
		_ = v.Remove(to)
		if err := v.Symlink(text, to); err != nil || !archive {
			return err
		}
		return v.CopyLinkAttributes(to, fi)
	case fi.IsDir():
		if !archive && !o.has("r", "R", "recursive") {
			return errors.New("omitting directory (-r not specified)")
		}
		if strings.HasPrefix(path.Clean(to)+"/", path.Clean(from)+"/") {
			return errors.New("cannot copy a directory into itself")
		}

		if err := v.Mkdir(to, fi.Mode()); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		es, err := v.ReadDir(from)
		if err != nil {
			return err
		}
		for _, e := range es {
			if err := c.copy(o, path.Join(from, e.Name()), path.Join(to, e.Name())); err != nil {
				return err
			}
		}
		return c.keepAttributes(o, to, fi)
	}

	b, err := v.ReadFile(from)
	if err != nil {
		return err
	}
	if err := v.WriteFile(to, b, fi.Mode()); err != nil {
		return err
	}
	return c.keepAttributes(o, to, fi)
}

// copyWithParents copies the path name from the folder from into the folder to, with the folders on its way.
func (c *Call) copyWithParents(o options, from, to, name string) error {
	if path.IsAbs(name) {
		from = "/"
	}
	first, rest, isParent := strings.Cut(strings.TrimPrefix(path.Clean(name), "/"), "/")
	from = path.Join(from, first)
	to = path.Join(to, first)
	if !isParent {
		return c.copy(o, from, to)
	}

	fi, err := c.FS().Stat(from)
	if err != nil {
		return err
	}
	if err := c.FS().Mkdir(to, fi.Mode()); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := c.copyWithParents(o, from, to, rest); err != nil {
		return err
	}
	return c.keepAttributes(o, to, fi)
}

// keepAttributes gives a copy the owner, the mode and the time of its original, if the options ask for that.
func (c *Call) keepAttributes(o options, to string, original *tree.Info) error {
	if !o.has("a", "archive", "p", "preserve") {
		return nil
	}

	v := c.FS()
	if c.User.UID == 0 {
		if err := v.Chown(to, original.UID, original.GID); err != nil {
			return err
		}
	}
	if err := v.Chmod(to, original.Mode()); err != nil {
		return err
	}
	return v.Chtimes(to, original.ModTime())
}
