package spec

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/ssh"
)

// keyFile matches what begins like a path, and the name of a public key's file.
var keyFile = regexp.MustCompile(`^(~|\$HOME\b|\$\{HOME\}|\.{0,2}[/\\]|[A-Za-z]:[/\\]|\S+\.pub$)`)

// isKeyFile reports whether an sshKeys entry is a path rather than a key.
func isKeyFile(s string) bool { return keyFile.MatchString(s) }

const copyFromPuTTYgen = `load the key in PuTTYgen and copy the text under "Public key for pasting into OpenSSH authorized_keys file"`

// PublicKeys validates and returns public keys, one per line, and skips empty lines and comments.
// Its errors never quote the text, which may be a private key given by mistake.
func PublicKeys(text string) (keys []string, err error) {
	switch {
	case strings.Contains(text, "PRIVATE KEY"):
		return nil, errors.New("is a private key: use the public key (.pub)")
	case strings.Contains(text, "PuTTY-User-Key-File"):
		return nil, errors.New("is a private key in PuTTY's format (.ppk): " + copyFromPuTTYgen + ", or run: puttygen FILE -L")
	case strings.Contains(text, "BEGIN SSH2 PUBLIC KEY"):
		return nil, errors.New("is a public key in PuTTYgen's format (RFC 4716), not in OpenSSH's: " + copyFromPuTTYgen + ", or run: ssh-keygen -i -f FILE")
	}

	for line := range strings.Lines(withLineFeeds(text)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if _, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err != nil {
			return nil, errors.New("is not a public SSH key (e.g. ssh-ed25519 AAAA…)")
		}
		keys = append(keys, line)
	}

	if len(keys) == 0 {
		return nil, errors.New("contains no key")
	}
	return keys, nil
}

func (r *guestReader) readSSHKeys(m *mapping, g *Guest) {
	n := m.value("sshKeys")
	if n == nil {
		return
	}

	g.SSHKeys = nil
	g.KeyFiles = nil
	items := r.readList(n, m.pathOf("sshKeys"))
	if n.Kind == yaml.SequenceNode && len(items) == 0 {
		r.addFault(n, m.pathOf("sshKeys"), "is empty: nobody could log in")
	}

	for i, item := range items {
		at := indexPath(m.pathOf("sshKeys"), i)
		s, ok := r.readText(item, at)
		if !ok {
			continue
		}
		if isKeyFile(s) {
			g.KeyFiles = append(g.KeyFiles, s)
			continue
		}

		keys, err := PublicKeys(s)
		if err != nil {
			r.addFault(item, at, "%s", err)
			continue
		}
		for _, key := range keys {
			if !slices.Contains(g.SSHKeys, key) {
				g.SSHKeys = append(g.SSHKeys, key)
			}
		}
	}
}

func (in *inliner) inlineSSHKeys(n *yaml.Node, path string) {
	_, list := child(n, "sshKeys")
	if list == nil || list.Kind != yaml.SequenceNode {
		return
	}

	for i, item := range list.Content {
		if item.Kind != yaml.ScalarNode || item.Tag != "!!str" || !isKeyFile(item.Value) || in.done[item] {
			continue
		}

		in.done[item] = true
		at := indexPath(joinPath(path, "sshKeys"), i)
		f := Fault{File: in.name, Line: item.Line, Column: item.Column, Path: at}
		text, err := in.readFile(item.Value)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			f.Message = "the key file " + item.Value + " does not exist"
			in.missing = append(in.missing, f)
		case err != nil:
			f.Message = item.Value + ": " + err.Error()
			in.faults = append(in.faults, f)
		default:
			in.edits = append(in.edits, edit{node: item, path: at, text: text})
		}
	}
}

// maxKeyFile bounds a file of public keys, in bytes.
const maxKeyFile = 64 << 10

func (in *inliner) readFile(path string) (text string, err error) {
	if text, ok := in.texts[path]; ok {
		return text, in.errs[path]
	}
	defer func() {
		in.texts[path] = text
		in.errs[path] = err
	}()

	data, err := in.read(path)
	if err != nil {
		return "", err
	}
	if len(data) > maxKeyFile {
		return "", fmt.Errorf("is too large for a key file (%d bytes)", len(data))
	}

	keys, err := PublicKeys(string(data))
	if err != nil {
		return "", err
	}
	return strconv.QuoteToGraphic(strings.Join(keys, "\n")), nil
}
