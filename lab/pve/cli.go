package pve

import (
	_ "embed"
	"errors"
	"io"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// The texts that the programs print without a command.
var (
	//go:embed usage/qm.txt
	qmUsage string
	//go:embed usage/pvesm.txt
	pvesmUsage string
	//go:embed usage/pvesh.txt
	pveshUsage string
)

// runSubcommand finds the subcommand in args and runs it. schema.txt has its parameters.
func (r *program) runSubcommand(name, usage string, commands map[string]func(schema.Params) error, args []string) error {
	if len(args) == 0 {
		return fail.With(255, "ERROR: no command specified\n%s", usage)
	}
	if full := aliases[name+" "+args[0]]; full != "" {
		args = append(strings.Fields(full), args[1:]...)
	}

	verb, rest, err := resolveCommand(name, usage, args)
	if err != nil {
		return err
	}
	work := commands[verb]
	if work == nil {
		return fail.NotSimulated("%s %s", name, verb)
	}

	r.synopsis = synopsis(usage, name+" "+verb)
	if name == "qm" {
		r.Verb = verb
	}
	return r.parseAndRun(name+" "+verb, work, rest)
}

func (r *program) parseAndRun(command string, work func(schema.Params) error, args []string) error {
	section := "command " + command
	p, err := r.parseCommand(schema.Of(section), schema.PositionalOf(section), args)
	if err != nil {
		return r.withUsage(err)
	}
	return work(p)
}

// withUsage adds the usage line to a fault of the command line itself.
func (r *program) withUsage(err error) error {
	var b *fail.BadParams
	if errors.As(err, &b) || !strings.Contains(err.Error(), "400 ") {
		return err
	}
	return fail.With(fail.Code(err), "%s\n%s", err, r.synopsis)
}

// parseCommand reads the arguments of a command as Getopt::Long does there: options
// anywhere, one or two dashes, "=" or a space, unique abbreviations, and a
// boolean's value may be missing. names are the positional parameters.
func (r *program) parseCommand(s schema.Schema, names, args []string) (schema.Params, error) {
	p, pos, err := schema.ParseOptions(s, args, r.Verb == "")
	if err != nil {
		return nil, err
	}
	if err := schema.Positional(s, names, pos, p); err != nil {
		return nil, err
	}
	if err := r.readIndirectParams(p); err != nil {
		return nil, err
	}
	return p, schema.CheckParams(s, p)
}

// readInput reads a file named on the command line: one on the host, or the
// program's standard input.
func (r *program) readInput(file string) ([]byte, error) {
	if file == "/dev/stdin" || file == "-" {
		return io.ReadAll(r.Stdin)
	}
	return os.ReadFile(r.Path(file))
}

// aliases are old spellings of commands.
var aliases = map[string]string{
	"qm resize": "disk resize", "qm importdisk": "disk import", "qm move_disk": "disk move",
	"qm move-disk": "disk move", "qm unlink": "disk unlink", "qm rescan": "disk rescan", "qm agent": "guest cmd",
}

var usageCommand = regexp.MustCompile(`(?m)^ +\S+ ([a-z-]+(?: [a-z-]+)?) `)

// resolveCommand finds the command that args begin with. A word may be abbreviated if it stays unambiguous.
func resolveCommand(program, usage string, args []string) (name string, rest []string, err error) {
	var all []string
	for _, m := range usageCommand.FindAllStringSubmatch(usage, -1) {
		all = append(all, m[1])
	}

	said := program
	for i, arg := range args {
		var words []string
		for _, c := range all {
			if left, ok := strings.CutPrefix(c, name); ok {
				word, _, _ := strings.Cut(strings.TrimSpace(left), " ")
				words = append(words, word)
			}
		}
		slices.Sort(words)
		words = slices.Compact(words)

		if !slices.Contains(words, arg) {
			words = slices.DeleteFunc(words, func(w string) bool { return !strings.HasPrefix(w, arg) })
			if len(words) == 1 {
				arg = words[0]
			}
		}

		said += " " + arg
		switch {
		case len(words) == 0:
			return "", nil, fail.With(255, "ERROR: unknown command '%s'\n%s", said, usage)
		case !slices.Contains(words, arg):
			return "", nil, incompleteCommandError(said, usage)
		}

		name += arg
		if slices.Contains(all, name) {
			return name, args[i+1:], nil
		}
		name += " "
	}
	return "", nil, incompleteCommandError(said, usage)
}

// incompleteCommandError returns the error for an incomplete command, with the usage of the commands that it may begin.
func incompleteCommandError(said, usage string) error {
	head, _, _ := strings.Cut(usage, "\n")
	var lines strings.Builder
	for line := range strings.Lines(usage) {
		if strings.HasPrefix(strings.TrimSpace(line), said+" ") {
			lines.WriteString(line)
		}
	}
	return fail.With(255, "ERROR: incomplete command '%s'\n%s\n\n%s", said, head, lines.String())
}

// synopsis returns the line of a program's usage about one command.
func synopsis(usage, command string) string {
	for line := range strings.Lines(usage) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line+" ", command+" ") {
			return line
		}
	}
	return command
}

// readIndirectParams reads the values that the command line only refers to: the file with SSH keys, and a password from standard input.
func (r *program) readIndirectParams(p schema.Params) error {
	for _, key := range []string{"sshkeys", "encryption-key", "keyring", "master-pubkey"} {
		file, given := p[key]
		if !given || file == "autogen" {
			continue
		}
		data, err := r.readInput(file)
		if err != nil {
			return fail.With(2, "can't open '%s' - %s", file, fail.Errno(err))
		}
		p[key] = string(data)
		if key == "sshkeys" {
			p[key] = strings.ReplaceAll(url.QueryEscape(string(data)), "+", "%20")
		}
	}

	if r.Verb != "guest passwd" || p["password"] != "" {
		return nil
	}
	data, err := io.ReadAll(r.Stdin)
	if err != nil {
		return err
	}
	if len(data) == 0 {
		return fail.With(2, "EOF while reading password")
	}

	first, rest, _ := strings.Cut(string(data), "\n")
	if second, _, _ := strings.Cut(rest, "\n"); first != second {
		return fail.With(255, "Passwords do not match.")
	}
	p["password"] = first
	return nil
}
