package shell

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/guest/tree"
)

// search is the expression of a find: tests that must all hold, and one action.
type search struct {
	tests              []func(name string, fi *tree.Info) bool
	minDepth, maxDepth int
	deletes            bool
	format             string
	command            []string // of -exec COMMAND {} +
}

func (c *Call) parseSearch(args []string) (s search, err error) {
	s.maxDepth = 1 << 30
	s.format = `%p\n`
	negated := false
	for len(args) > 0 {
		word := args[0]
		value := ""
		args = args[1:]
		if slices.Contains([]string{"-name", "-path", "-type", "-maxdepth", "-mindepth", "-printf", "-cnewer"}, word) && len(args) > 0 {
			value, args = args[0], args[1:]
		}

		want := !negated
		negated = word == "!"
		switch word {
		case "!", "-print", "-ignore_readdir_race", "-xdev": // the product searches no folder with mounts below it
		case "-name":
			s.tests = append(s.tests, func(name string, _ *tree.Info) bool {
				matches, _ := path.Match(value, path.Base(name))
				return matches == want
			})
		case "-path":
			folder, ok := strings.CutSuffix(value, "/*")
			if !ok || strings.ContainsAny(folder, `*?[\`) {
				return s, fmt.Errorf("pattern %s", value)
			}
			s.tests = append(s.tests, func(name string, _ *tree.Info) bool { return strings.HasPrefix(name, folder+"/") == want })
		case "-type":
			s.tests = append(s.tests, func(_ string, fi *tree.Info) bool { return (typeLetter(fi) == value) == want })
		case "-cnewer": // the lab's files have only one time
			than, err := c.FS().Stat(c.Abs(value))
			if err != nil {
				return s, err
			}
			s.tests = append(s.tests, func(_ string, fi *tree.Info) bool { return fi.ModTime().After(than.ModTime()) == want })
		case "-maxdepth":
			s.maxDepth, _ = strconv.Atoi(value)
		case "-mindepth":
			s.minDepth, _ = strconv.Atoi(value)
		case "-delete":
			s.deletes = true
		case "-printf":
			s.format = value
		case "-exec":
			if n := len(args) - 2; n > 0 && args[n] == "{}" && args[n+1] == "+" {
				s.command = args[:n]
				return s, nil
			}
			fallthrough
		default:
			return s, fmt.Errorf("expression %s", word)
		}
	}
	return s, nil
}

func typeLetter(fi *tree.Info) string {
	switch {
	case fi.IsDir():
		return "d"
	case fi.Mode()&fs.ModeSymlink != 0:
		return "l"
	}
	return "f"
}

func find(ctx context.Context, c *Call) int {
	args := c.Argv[1:]
	var dirs, found []string
	for len(args) > 0 && !strings.HasPrefix(args[0], "-") && args[0] != "!" {
		dirs = append(dirs, args[0])
		args = args[1:]
	}
	if len(dirs) == 0 {
		dirs = []string{"."}
	}
	s, err := c.parseSearch(args)
	if err != nil {
		return c.Refuse(err.Error())
	}

	code := 0
	var visit func(name string, depth int)
	visit = func(name string, depth int) {
		fi, err := c.FS().Lstat(c.Abs(name))
		if err != nil {
			code = c.Fail("'%s': %s", name, errorText(err))
			return
		}

		fails := func(test func(string, *tree.Info) bool) bool { return !test(name, fi) }
		matches := depth >= s.minDepth && !slices.ContainsFunc(s.tests, fails)
		switch {
		case !matches, s.deletes:
		case s.command != nil:
			found = append(found, name)
		default:
			c.Printf("%s", c.formatPrintf(s.format, name, fi))
		}

		if fi.IsDir() && depth < s.maxDepth {
			entries, err := c.FS().ReadDir(c.Abs(name))
			if err != nil {
				code = c.Fail("'%s': %s", name, errorText(err))
			}
			for _, e := range entries {
				visit(strings.TrimSuffix(name, "/")+"/"+e.Name(), depth+1)
			}
		}
		if matches && s.deletes {
			if err := c.FS().Remove(c.Abs(name)); err != nil {
				code = c.Fail("cannot delete '%s': %s", name, errorText(err))
			}
		}
	}

	for _, d := range dirs {
		visit(d, 0)
	}
	if len(found) > 0 && c.sh.Exec(ctx, c.Proc, slices.Concat(s.command, found)) != 0 {
		return 1
	}
	return code
}

// formatPrintf fills in a format of -printf.
func (c *Call) formatPrintf(format, name string, fi *tree.Info) string {
	target, _ := c.FS().Readlink(c.Abs(name)) // empty for anything but a link
	return strings.NewReplacer(`\n`, "\n", `\0`, "\x00", "%Cs", strconv.FormatInt(fi.ModTime().Unix(), 10), "%p", name, "%y", typeLetter(fi), "%m",
		octalMode(fi.Mode()), "%U", strconv.Itoa(fi.UID), "%G", strconv.Itoa(fi.GID),
		"%s", strconv.FormatInt(fi.Size(), 10), "%Ts", strconv.FormatInt(fi.ModTime().Unix(), 10), "%l", target,
		"%D", strconv.Itoa(fi.Device()), "%i", strconv.FormatUint(fi.Inode(), 10)).Replace(format)
}
