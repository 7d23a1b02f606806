package k3s

import (
	"bytes"
	"errors"
	"time"
)

// The file cred/passwd has the passwords for servers and agents, and the datastore has a copy. At each start, k3s compares the
// two, and then writes the passwords of its settings into the file. It does not update the copy. So a server whose settings
// differ from the copy starts once, and then no more.

// The entries of the bootstrap data that hold the copy, and the time at which it was saved.
const (
	passwdEntry     = "PasswdFile"
	passwdTimeEntry = "PasswdTime"
)

var errNewerPasswd = errors.New(passwdFile + " newer than datastore and could cause a cluster outage. Remove the file(s) from disk and restart to be recreated from datastore")

// comparePasswd returns an error if the server's file differs from the copy and is newer. k3s tolerates 3 s. The lab does not,
// because a whole lab can be built in that time.
func (s *server) comparePasswd(stored map[string][]byte) error {
	var saved time.Time
	if !exists(s.v, passwdFile) {
		return nil
	}

	own, err1 := s.v.ReadFile(passwdFile)
	st, err2 := s.v.Stat(passwdFile)
	if err := errors.Join(err1, err2, saved.UnmarshalText(stored[passwdTimeEntry])); err != nil {
		return err
	}
	if !bytes.Equal(own, stored[passwdEntry]) && st.ModTime().After(saved) {
		return errNewerPasswd
	}
	return nil
}

func (s *server) passwdText() []byte { return []byte(s.pass + "\n" + s.agentPass + "\n") }

// writePasswd writes the passwords of the server's settings.
func (s *server) writePasswd() error { return s.v.Put(passwdFile, s.passwdText(), 0o600) }
