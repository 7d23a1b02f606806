package spec

import (
	"bytes"
	"cmp"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/yamlsyntax"
)

// InlineFiles replaces the file names in a Spec's text with the files' contents, without changing
// any line number. It covers cloudInit, k3s.manifests, and sshKeys entries that are
// paths. read receives each path as written, and must resolve ~ and relative paths. list returns
// the files in a folder, and must fail for a file.
//
// A file that does not exist is reported in missing, and its name stays in the text. validate
// treats that as a warning, plan and apply as an error. Any other problem with a file, above all a
// private key, is reported in faults, and that file is never inlined. Invalid YAML is returned
// unchanged, for Parse to report. warnings name the files in manifest folders that were skipped.
func InlineFiles(name string, data []byte, read func(path string) ([]byte, error), list func(path string) ([]string, error)) (inlined []byte, missing, warnings []Fault, faults Faults) {
	root, _, bad := parseDocument(name, data, newText)
	if len(bad) > 0 {
		return data, nil, nil, nil
	}

	in := inliner{name: name, list: list, texts: map[string]string{}, errs: map[string]error{}, done: map[*yaml.Node]bool{}}
	bytesRead := 0
	in.read = func(path string) ([]byte, error) {
		if bytesRead > MaxBytes {
			return nil, fs.ErrClosed // never shown: the size is the only fault then
		}
		text, err := read(path)
		bytesRead += len(text)
		return text, err
	}

	if _, n := child(root, "defaults"); n != nil {
		in.inlineSSHKeys(n, "defaults")
		in.inlineCloudInit(n, "defaults")
	}
	if _, n := child(root, "guests"); n != nil && n.Kind == yaml.MappingNode {
		for _, e := range entries(n) {
			in.inlineSSHKeys(e.value, joinPath("guests", e.key.Value))
			in.inlineCloudInit(e.value, joinPath("guests", e.key.Value))
		}
	}
	in.inlineManifests(root)

	size := len(data)
	for _, e := range in.edits {
		size += len(e.text)
	}
	if max(size, bytesRead) > MaxBytes {
		return data, nil, nil, tooLargeFault(name, " with the files that it names")
	}

	in.missing.sort()
	in.faults.sort()
	if len(in.edits) == 0 {
		return data, in.missing, in.warnings, in.faults
	}
	out, unplaced := in.applyEdits(data)
	in.faults = append(in.faults, unplaced...)
	in.faults.sort()
	return out, in.missing, in.warnings, in.faults
}

type edit struct {
	node *yaml.Node
	path string
	text string // replacement, quoted
}

type inliner struct {
	name        string
	read        func(string) ([]byte, error)
	list        func(string) ([]string, error)
	texts       map[string]string // cache by path, so that each file is read once
	errs        map[string]error
	done        map[*yaml.Node]bool // nodes already handled; an alias repeats a node
	objectCount int                 // in the manifests that were read
	edits       []edit
	missing     Faults
	warnings    []Fault
	faults      Faults
}

// applyEdits makes the edits from last to first, so that the columns of the remaining edits stay valid.
func (in *inliner) applyEdits(data []byte) ([]byte, Faults) {
	slices.SortFunc(in.edits, func(a, b edit) int {
		return cmp.Or(b.node.Line-a.node.Line, b.node.Column-a.node.Column)
	})

	var unplaced Faults
	lines := yamlsyntax.Lines(data)
	for _, e := range in.edits {
		start, length, ok := scalarRange(lines, e.node)
		if !ok {
			unplaced = append(unplaced, Fault{File: in.name, Line: e.node.Line, Column: e.node.Column, Path: e.path,
				Message: "write the name of the file plainly or in quotes, on one line"})
			continue
		}
		line := lines[e.node.Line-1]
		lines[e.node.Line-1] = slices.Concat(line[:start], []byte(e.text), line[start+length:])
	}
	return bytes.Join(lines, nil), unplaced
}

// scalarRange finds a scalar's byte range in its line. The YAML parser counts columns in characters, and
// a quoted scalar starts at its quote.
func scalarRange(lines [][]byte, n *yaml.Node) (start, length int, ok bool) {
	if n.Line < 1 || n.Line > len(lines) {
		return 0, 0, false
	}

	line := string(lines[n.Line-1])
	column := 1
	start = -1
	for at := range line {
		if column == n.Column {
			start = at
			break
		}
		column++
	}
	if start < 0 {
		return 0, 0, false
	}

	// Skip an anchor or tag before the value, so that it is kept.
	forms := []string{n.Value, strconv.Quote(n.Value), "'" + strings.ReplaceAll(n.Value, "'", "''") + "'"}
	for strings.HasPrefix(line[start:], "&") || strings.HasPrefix(line[start:], "!") {
		blank := strings.IndexAny(line[start:], " \t")
		if blank < 0 {
			return 0, 0, false
		}
		start += blank
		start += len(line[start:]) - len(strings.TrimLeft(line[start:], " \t"))
	}

	for _, form := range forms {
		if strings.HasPrefix(line[start:], form) {
			return start, len(form), true
		}
	}
	return 0, 0, false
}
