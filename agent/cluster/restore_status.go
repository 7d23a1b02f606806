package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/cluster/etcdfile"
	"github.com/homeiac/homelab/agent/guest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/k3s/workload"
)

// A restore keeps the present status of replicated workloads. Package etcdfile says why. No failure of that blocks the restore.

// readSavedStatuses reads the statuses from the etcd data that a restore has moved aside in a server.
func (k *Snapshots) readSavedStatuses(ctx context.Context, sh *guest.Shell) (*agentv1.CredentialsResponse, error) {
	out, err := readOutput(ctx, sh, k3s.SavedDatabaseTimeScript, k3s.SavedDatabase)
	if err != nil || len(out) == 0 {
		return &agentv1.CredentialsResponse{}, err
	}
	written, err := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("the time of %s: %w", k3s.SavedDatabase, err)
	}

	database, err := k.createTemporary()
	if err != nil {
		return nil, err
	}
	defer database.Close()

	var said bytes.Buffer
	exit, err := sh.RunCommand(ctx, []string{"cat", k3s.SavedDatabase}, nil, database, &said)
	if err == nil {
		err = guest.Result{Exit: exit, Stderr: said.Bytes()}.Check("read " + k3s.SavedDatabase)
	}
	if err != nil {
		return nil, err
	}

	statuses, revision, err := etcdfile.ReadStatuses(database.Name())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", k3s.SavedDatabase, err)
	}
	saved := &agentv1.SavedStatuses{Revision: revision, Written: timestamppb.New(time.Unix(written, 0))}
	if len(statuses) > 0 {
		saved.ByUid, err = json.Marshal(statuses)
	}
	return &agentv1.CredentialsResponse{SavedStatuses: saved}, err
}

// openSnapshot returns the snapshot to restore, with the present statuses if that is possible.
func (j *joiner) openSnapshot() (io.ReadCloser, error) {
	plain := j.from.snap.GetPath()
	if j.from.statuses == nil {
		if inSnapshot, _, _ := etcdfile.ReadStatuses(plain); len(inSnapshot) > 0 { // k3s reports a snapshot that is damaged
			j.e.Warn(workload.PlainRestoreText("no server has the cluster's present etcd data"))
		}
	}
	if len(j.from.statuses.GetByUid()) == 0 {
		return os.Open(plain)
	}

	edited, names, err := j.from.store.copyWithStatuses(plain, j.from.statuses.GetByUid())
	if err != nil {
		j.e.Warn(workload.PlainRestoreText("its copy could not be edited: " + err.Error()))
		return os.Open(plain)
	}
	if len(names) > 0 {
		j.e.Inform("these replicated workloads keep their present status, and so their primary: " + strings.Join(names, ", "))
	}
	return edited, nil
}

// copyWithStatuses returns a copy of a snapshot with other statuses, and the names of the objects that got one.
func (k *Snapshots) copyWithStatuses(snapshot string, byUID []byte) (_ io.ReadCloser, names []string, err error) {
	var statuses etcdfile.Statuses
	if err := json.Unmarshal(byUID, &statuses); err != nil {
		return nil, nil, err
	}

	plain, err := os.Open(snapshot)
	if err != nil {
		return nil, nil, err
	}
	defer plain.Close()
	edited, err := k.createTemporary()
	if err != nil {
		return nil, nil, err
	}

	if _, err = io.Copy(edited, plain); err == nil {
		names, err = etcdfile.WriteStatuses(edited.Name(), statuses)
	}
	if err == nil {
		_, err = edited.Seek(0, io.SeekStart)
	}
	if err != nil {
		_ = edited.Close()
		return nil, nil, err
	}
	return edited, names, nil
}

// temporaryFile is deleted when it is closed.
type temporaryFile struct{ *os.File }

func (f temporaryFile) Close() error {
	defer os.Remove(f.Name())
	return f.File.Close()
}

// createTemporary creates a file beside the snapshots, where only root can read it. After a crash, removeLeftovers deletes it.
func (k *Snapshots) createTemporary() (temporaryFile, error) {
	if err := os.MkdirAll(k.Dir, 0o700); err != nil {
		return temporaryFile{}, err
	}
	f, err := os.CreateTemp(k.Dir, ".tmp-")
	return temporaryFile{f}, err
}
