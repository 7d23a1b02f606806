// Package config reads configuration files strictly: one YAML document without unknown keys. It
// reports all errors at once, each with its line. It also holds the settings that all daemons
// share. Each program checks its own keys. Package spec reads the Spec.
package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/textfile"
	"github.com/homeiac/homelab/internal/text/yamlsyntax"
)

// ErrEmpty is the error for a file without any setting, such as the file that the package installs.
// It replaces the errors about missing keys, because the file has not been filled in yet.
var ErrEmpty = errors.New("the file has no settings yet")

// File is a parsed configuration file and the errors found in it.
type File struct {
	name   string
	dir    string
	root   *yaml.Node // the document's mapping; nil when there is none
	broken bool       // not valid YAML, so missing keys are not reported
	empty  bool       // holds nothing but comments
	errs   []error
}

// Read decodes a file into v, a pointer to a struct with the defaults. It returns an error only
// when the file cannot be read. File.Err returns the errors in the file, together with those that
// the caller adds.
func Read(name string, v any) (*File, error) {
	data, err := textfile.Read(name)
	if unknown, ok := errors.AsType[*textfile.Error](err); ok {
		f := &File{name: name, broken: true}
		f.addFault(unknown.Line, textfile.HowToSave)
		return f, nil
	}
	if err != nil {
		return nil, fmt.Errorf("configuration: %w; name its file with --config FILE", err)
	}
	return Parse(name, data, v), nil
}

// Parse is like Read, but takes the file's content. name appears in errors, and relative paths are
// resolved against its folder.
func Parse(name string, data []byte, v any) *File {
	f := &File{name: name, dir: filepath.Dir(name)}
	if abs, err := filepath.Abs(f.dir); err == nil {
		f.dir = abs
	}

	var doc yaml.Node
	if err := yaml.Unmarshal(data, &doc); err != nil {
		for _, m := range yamlsyntax.Explain(data, err, func(string) bool { return true }) {
			f.addFault(m.Line, m.Message)
		}
		f.broken = true
		return f
	}
	if m := yamlsyntax.SpecialIndent(&doc); m != nil {
		f.addFault(m.Line, m.Message)
		f.broken = true
		return f
	}
	if len(doc.Content) == 1 && doc.Content[0].Kind == yaml.MappingNode {
		f.root = doc.Content[0]
	}

	dec := yaml.NewDecoder(bytes.NewReader(data))
	dec.KnownFields(true)
	err := dec.Decode(v)
	var typed *yaml.TypeError
	switch {
	case errors.Is(err, io.EOF):
		f.empty = true // all required keys are missing
		return f
	case errors.As(err, &typed):
		for _, text := range typed.Errors {
			f.addYAMLError(text)
		}
	case err != nil:
		f.addYAMLError(strings.TrimPrefix(err.Error(), "yaml: "))
		f.broken = true
		return f
	}

	if _, second, err := yamlsyntax.Document(data); second != nil || err != nil {
		f.addFault(0, "the file has a second YAML document: remove the ---")
	}
	return f
}

var (
	atLine     = regexp.MustCompile(`^line (\d+): (.*)$`)
	unknownKey = regexp.MustCompile(`^field (\S+) not found in type \S+$`)
)

// addYAMLError adds an error from the YAML decoder, with Go type names removed.
func (f *File) addYAMLError(text string) {
	line := 0
	if m := atLine.FindStringSubmatch(text); m != nil {
		_, _ = fmt.Sscan(m[1], &line) // the pattern matched only digits
		text = m[2]
	}
	f.addFault(line, unknownKey.ReplaceAllString(text, "unknown key $1"))
}

func (f *File) addFault(line int, text string) {
	where := f.name
	if line > 0 {
		where = fmt.Sprintf("%s:%d", f.name, line)
	}
	f.errs = append(f.errs, fmt.Errorf("%s: %s", where, text))
}

// Errorf adds an error about the value of a key ("port", "etcd.ca"), with its line.
func (f *File) Errorf(key, format string, args ...any) {
	line, _ := f.findLine(key)
	f.addFault(line, key+": "+fmt.Sprintf(format, args...))
}

// Require adds an error when the value of a key is empty. The line is that of the key, or of the
// section that should contain it. A missing top-level key has no line.
func (f *File) Require(key, value string) {
	if value != "" || f.broken {
		return
	}
	line, found := f.findLine(key)
	if found {
		f.addFault(line, key+" is empty")
		return
	}
	f.addFault(line, key+" is missing")
}

// findLine returns the line of a key. If the key is missing, it returns the line of the innermost
// section that exists.
func (f *File) findLine(key string) (line int, found bool) {
	n := f.root
	for part := range strings.SplitSeq(key, ".") {
		var next *yaml.Node
		if n != nil && n.Kind == yaml.MappingNode {
			for i := 0; i+1 < len(n.Content); i += 2 {
				if n.Content[i].Value == part {
					line = n.Content[i].Line
					next = n.Content[i+1]
				}
			}
		}

		if next == nil {
			return line, false
		}
		n = next
	}
	return line, true
}

// ResolvePaths makes relative paths absolute, based on the file's folder. An empty path stays empty.
func (f *File) ResolvePaths(paths ...*string) {
	for _, p := range paths {
		if *p != "" && !filepath.IsAbs(*p) {
			*p = filepath.Join(f.dir, *p)
		}
	}
}

// Err returns all errors, one per line, or nil. For an empty file, ErrEmpty replaces them.
func (f *File) Err() error {
	if f.empty && len(f.errs) > 0 {
		return fmt.Errorf("%s: %w", f.name, ErrEmpty)
	}
	return errors.Join(f.errs...)
}
