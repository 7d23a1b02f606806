package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/text/textfile"
)

const defaultSpecFile = "homelab.yaml"

// specFile is a Spec as read from disk, with the files it names inlined.
type specFile struct {
	name    string
	written []byte // decoded, and not inlined
	text    []byte
	spec    *spec.Spec
	missing spec.Faults // key files that do not exist
	faults  spec.Faults // all other errors
}

// missingSpecError is the name of a Spec's file that does not exist.
type missingSpecError string

func (e missingSpecError) Error() string {
	file := string(e)
	return fmt.Sprintf("there is no file %s; name your Spec with -f %s\n  %s", file, suggestNearbySpecs(file), recoverSpecAdvice(file))
}

// recoverSpecAdvice says how to write the applied Spec to a file.
func recoverSpecAdvice(file string) string {
	return "to get the applied Spec back: hlctl spec > " + sh.ReadableLine([]string{file})
}

// suggestNearbySpecs suggests the Specs in the folder of a missing file. It returns FILE if there are none.
func suggestNearbySpecs(missing string) string {
	files, _ := filepath.Glob(filepath.Join(filepath.Dir(missing), "*.y*ml"))
	files = slices.DeleteFunc(files, func(file string) bool {
		text, _ := textfile.Read(file)
		return !bytes.Contains(text, []byte("apiVersion: "+spec.APIVersion))
	})
	return cmp.Or(strings.Join(files[:min(3, len(files))], " or -f "), "FILE")
}

// readSpec reads and checks a Spec without a controller. It returns an error only if it cannot read the file. The
// result holds all faults of the Spec.
func readSpec(ctx context.Context, term *terminal.Terminal, path string) (*specFile, error) {
	data, err := term.ReadFile(ctx, path, spec.MaxBytes)
	if err == nil {
		data, err = textfile.Decode(data)
	}

	beside := path // the file in whose folder relative paths start
	if terminal.IsStream(path) {
		beside = defaultSpecFile
	}
	if path == "-" {
		path = "<stdin>"
	}

	f := &specFile{name: path, written: data}
	var unknown *textfile.Error
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, missingSpecError(path)
	case errors.As(err, &unknown):
		f.faults = spec.Faults{{File: path, Line: unknown.Line, Column: unknown.Column, Message: textfile.HowToSave}}
		return f, nil
	case err != nil:
		return nil, err
	}

	readFile := func(name string) ([]byte, error) { return textfile.Read(client.ResolvePath(beside, name)) }
	listFolder := func(name string) ([]string, error) {
		entries, err := os.ReadDir(client.ResolvePath(beside, name))
		names := make([]string, len(entries))
		for i, e := range entries {
			names[i] = filepath.Join(name, e.Name())
		}
		return names, err
	}
	inlined, missing, skipped, faults := spec.InlineFiles(path, data, readFile, listFolder)

	// A file that could not be inlined leaves its name in the text, which Parse then reports as an invalid key.
	// Keep one fault for each position.
	reported := map[[2]int]bool{}
	for _, fault := range append(slices.Clone(faults), missing...) {
		reported[[2]int{fault.Line, fault.Column}] = true
	}
	s, more := spec.Parse(path, inlined)
	for _, fault := range more {
		if !reported[[2]int{fault.Line, fault.Column}] {
			faults = append(faults, fault)
		}
	}
	if s != nil {
		s.Warnings = append(s.Warnings, skipped...)
	}

	f.text = inlined
	f.spec = s
	f.missing = missing
	f.faults = sortFaults(faults)
	return f, nil
}

// sortFaults sorts faults by their position in the file.
func sortFaults(faults spec.Faults) spec.Faults {
	slices.SortStableFunc(faults, func(a, b spec.Fault) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column))
	})
	return faults
}

// specForController reads a Spec that is to be sent to a controller. A missing key file is an error here.
func specForController(ctx context.Context, term *terminal.Terminal, path string) (*specFile, error) {
	f, err := readSpec(ctx, term, path)
	if err != nil {
		return nil, err
	}
	return f, command.FaultsError(sortFaults(append(slices.Clone(f.faults), f.missing...)))
}

// readForController returns the name and the text of specForController.
func readForController(ctx context.Context, term *terminal.Terminal, path string) (name string, text []byte, err error) {
	f, err := specForController(ctx, term, path)
	if err != nil {
		return "", nil, err
	}
	return f.name, f.text, nil
}

// addSpecFlag adds -f for the Spec's file. A command without arguments also accepts the file as its argument.
func addSpecFlag(cmd *cobra.Command, file *string) {
	if none := cmd.Args; none != nil && none(cmd, nil) == nil && none(cmd, []string{"1"}) != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && !cmd.Flags().Changed("file") {
				*file = args[0]
				return nil
			}
			return none(cmd, args)
		}
	}
	cmd.Flags().StringVarP(file, "file", "f", defaultSpecFile, "the Spec; - is standard input")
	_ = cmd.MarkFlagFilename("file", "yaml", "yml")
}

// showWarnings prints what a Spec may contain, but probably does not intend.
func showWarnings(term *terminal.Terminal, warnings []spec.Fault) {
	for _, w := range warnings {
		fmt.Fprintln(term.ErrOut, "warning:", w.String())
	}
}
