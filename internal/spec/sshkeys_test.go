package spec

import (
	"errors"
	"io/fs"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

const (
	laptop = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ+++dUZezhIt/mfEeADjlBqzB5Be/6R75/PiIniHAc9 me@laptop"
	desk   = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIDp528sU3vMhLf7t1cCJnwZNZjaDFhDqt45lkRhUBdXD me@desk"
)

func fakeFiles(files map[string]string) func(string) ([]byte, error) {
	return func(path string) ([]byte, error) {
		if text, ok := files[path]; ok {
			return []byte(text), nil
		}
		if strings.Contains(path, "denied") {
			return nil, fs.ErrPermission
		}
		return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
	}
}

func noFolder(string) ([]string, error) { return nil, fs.ErrInvalid }

func TestKeyFilesAreInlinedWithoutMovingLines(t *testing.T) {
	text := `# ñandú: a line with letters of several bytes
x-keys: &keys ["~/.ssh/me.pub", '/keys/it''s.pub'] # ~/.ssh/me.pub
defaults:
  sshKeys: [ ~/.ssh/me.pub , ./both.pub] # "ñ"
guests:
  a: {sshKeys: *keys}
  b:
    sshKeys:
      - &mine ~/.ssh/me.pub
      - ` + desk + `
      - *mine
`
	want := `# ñandú: a line with letters of several bytes
x-keys: &keys ["` + laptop + `", "` + desk + `"] # ~/.ssh/me.pub
defaults:
  sshKeys: [ "` + laptop + `" , "` + laptop + `\n` + desk + `"] # "ñ"
guests:
  a: {sshKeys: *keys}
  b:
    sshKeys:
      - &mine "` + laptop + `"
      - ` + desk + `
      - *mine
`

	got, missing, _, faults := InlineFiles("homelab.yaml", []byte(text), fakeFiles(map[string]string{
		"~/.ssh/me.pub":  laptop + "\n",
		"/keys/it's.pub": desk,
		"./both.pub":     "# mine\n" + laptop + "\n\n" + desk + "\n",
	}), noFolder)
	mustBeNone(t, "missing files", missing)
	mustBeNone(t, "faults", faults)
	expect.DeepEqual(t, "text", string(got), want)
}

func TestMissingKeyFileIsNoFaultOfTheText(t *testing.T) {
	text := []byte("defaults:\n  sshKeys: [~/.ssh/gone.pub]\n")
	got, missing, _, faults := InlineFiles("homelab.yaml", text, fakeFiles(nil), noFolder)
	mustBeNone(t, "faults", faults)
	expect.DeepEqual(t, "text", string(got), string(text))
	want := []Fault{{File: "homelab.yaml", Line: 2, Column: 13, Path: "defaults.sshKeys[0]", Message: "the key file ~/.ssh/gone.pub does not exist"}}
	expect.DeepEqual(t, "missing files", missing, want)
}

func TestPrivateKeyIsNeverInlined(t *testing.T) {
	const private = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1r\n-----END OPENSSH PRIVATE KEY-----\n"
	text := []byte("guests:\n  a: {sshKeys: [~/.ssh/id_ed25519, /denied, /words, /empty, /huge]}\n")
	got, missing, _, faults := InlineFiles("homelab.yaml", text, fakeFiles(map[string]string{
		"~/.ssh/id_ed25519": private, "/words": "hello world", "/empty": "# none\n", "/huge": strings.Repeat("x", maxKeyFile+1),
	}), noFolder)
	mustBeNone(t, "missing files", missing)
	expect.DeepEqual(t, "text", string(got), string(text))

	want := `homelab.yaml:2:17: guests.a.sshKeys[0]: ~/.ssh/id_ed25519: is a private key: use the public key (.pub)
homelab.yaml:2:36: guests.a.sshKeys[1]: /denied: permission denied
homelab.yaml:2:45: guests.a.sshKeys[2]: /words: is not a public SSH key (e.g. ssh-ed25519 AAAA…)
homelab.yaml:2:53: guests.a.sshKeys[3]: /empty: contains no key
homelab.yaml:2:61: guests.a.sshKeys[4]: /huge: is too large for a key file (65537 bytes)
5 errors.`
	expect.DeepEqual(t, "faults", faults.String(), want)
	if strings.Contains(faults.String(), "b3BlbnNzaC1r") {
		t.Error("a part of the key is shown")
	}
}

func TestInlineFilesRefusesAFoldedFileName(t *testing.T) {
	text := []byte("defaults:\n  sshKeys:\n    - >-\n      ~/.ssh/me.pub\n")
	got, _, _, faults := InlineFiles("homelab.yaml", text, fakeFiles(map[string]string{"~/.ssh/me.pub": laptop}), noFolder)
	expect.DeepEqual(t, "text", string(got), string(text))
	expect.DeepEqual(t, "line of the fault", onlyFault(t, faults).Line, 3)
}

func TestInlineFilesLeavesInvalidYAMLToParse(t *testing.T) {
	read := func(string) ([]byte, error) { return nil, errors.New("nothing is to be read") }
	for _, text := range []string{"", "{", "- a", "a: [", "guests: 3", "guests: {a: 3}", "defaults: {sshKeys: {a: ~/x}}", "guests: {a: {sshKeys: [{~/x: 1}, [~/x], 3, null]}}"} {
		got, missing, _, faults := InlineFiles("homelab.yaml", []byte(text), read, noFolder)
		mustBeNone(t, "missing files of "+text, missing)
		mustBeNone(t, "faults of "+text, faults)
		expect.DeepEqual(t, "text", string(got), text)
	}
}

// After inlining, the example has an SSH key. Before that, it has the name of the key's file.
func TestExampleGetsItsKey(t *testing.T) {
	s := exampleSpec(t)
	unread := s.Guests[s.GuestNames()[0]].KeyFiles
	expect.DeepEqual(t, "key files", unread, []string{"~/.ssh/id_ed25519.pub"})

	inlined, missing, _, faults := InlineFiles("homelab.yaml", exampleText(t), fakeFiles(map[string]string{"~/.ssh/id_ed25519.pub": laptop}), noFolder)
	mustBeNone(t, "missing files", missing)
	mustBeNone(t, "faults", faults)

	s, faults = Parse("homelab.yaml", inlined)
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	if unread := s.Guests[s.GuestNames()[0]].KeyFiles; len(unread) > 0 {
		t.Errorf("key files after inlining = %v, want none", unread)
	}
	for _, name := range s.GuestNames() {
		expect.DeepEqual(t, "keys of "+name, s.Guests[name].SSHKeys, []string{laptop})
	}
}
