package backups

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/rpc"
)

var errNoSpec = errdefs.Errorf(errdefs.ErrRefused, "no Spec was applied yet, so there is nothing to back up; start with: hlctl apply -f homelab.yaml")

// draft is what the next backup would hold, without its records.
type draft struct {
	contents  backup.Contents
	snapshots []snapshotCopy // best first
	digest    string
}

// draft collects the content of a backup, or returns errNoSpec.
func (b *Backups) draft(ctx context.Context) (*draft, error) {
	st := b.fleet.Store
	applied, ok, err := st.Specs.Last(ctx)
	if err != nil || !ok {
		return nil, cmp.Or(err, errNoSpec)
	}
	trust, trustErr := b.cfg.Trust()
	issuing, issuingErr := st.Trust.IssuingCAs(ctx)
	hosts, hostsErr := st.Hosts.All(ctx)
	records, recordsErr := st.Backups.RecordsDigest(ctx)
	if err := cmp.Or(trustErr, issuingErr, hostsErr, recordsErr); err != nil {
		return nil, err
	}
	d := &draft{snapshots: b.snapshotCopies(ctx), contents: backup.Contents{
		Fleet: b.fleet.Name, Roots: trust.GetRoots(), Revocations: trust.GetRevocations(), GossipKeys: trust.GetGossipKeys(),
		Agents: map[string]string{}, Spec: backup.Spec{Name: applied.Name, Text: applied.Text},
	}}
	for _, ca := range issuing {
		d.contents.IssuingCAs = append(d.contents.IssuingCAs, ca.Certificates...)
	}
	removed := b.cfg.Removed(ctx)
	for name, h := range hosts {
		if h.Address != "" && !removed[name] {
			d.contents.Agents[name] = h.Address
		}
	}
	sum := sha256.New()
	sum.Write(records)
	if len(d.snapshots) > 0 {
		sum.Write([]byte(d.snapshots[0].GetSha256()))
	}
	err = json.NewEncoder(sum).Encode(d.contents)
	d.digest = hex.EncodeToString(sum.Sum(nil))
	return d, err
}

// writeIfDue writes a backup if a run has changed something, or if the latest one is outdated, old, incomplete, or gone.
func (b *Backups) writeIfDue(ctx context.Context) error {
	forced := b.forced.Swap(false)
	status, err := b.fleet.Store.Backups.Get(ctx)
	if err != nil {
		return err
	}
	last := status.Places[onController]
	d, err := b.draft(ctx)
	switch {
	case errors.Is(err, errNoSpec):
		return nil
	case err != nil:
		return b.record(ctx, onController, last, err)
	}
	// A file that another controller wrote is needed here only to repeat a copy.
	_, here := b.ownFile(ctx, last.Name)
	lacking := slices.ContainsFunc(copyKinds, func(k kind) bool {
		p, used := status.Places[k]
		return used && p.Name != last.Name
	})
	if forced || d.digest != status.Digest || last.Failed != "" || b.fleet.Now().Sub(last.At).Abs() >= renewAfter || lacking && !here {
		_, _, err = b.write(ctx, d)
	}
	return err
}

// write writes a backup into the controller's folder, and records the result. It returns the file and the name of its
// etcd snapshot. It returns a file together with an error if the file lacks the newest snapshot.
func (b *Backups) write(ctx context.Context, d *draft) (file *homelabv1.BackupFile, snapshot string, err error) {
	st := b.fleet.Store
	b.forced.Store(false)
	series := backup.NewSeries()
	status, err := st.Backups.Change(ctx, func(s *store.BackupStatus) { s.Series = cmp.Or(s.Series, series) })
	if err != nil {
		return nil, "", err
	}
	last, c := status.Places[onController], d.contents
	c.Controller, c.Written = b.cfg.Controller, b.fleet.Now().UTC()
	name := b.nextName(ctx, status, c.Written)
	if c.Records, err = st.Export(ctx); err == nil {
		err = os.MkdirAll(b.cfg.Dir, 0o700)
	}
	var lacks error
	if err == nil {
		snapshot, lacks, err = b.writeWithBestSnapshot(ctx, name, c, d.snapshots)
	}
	if err == nil {
		_, err = st.Backups.Change(ctx, func(s *store.BackupStatus) { s.Digest = d.digest })
	}
	if err != nil {
		return nil, "", b.record(ctx, onController, last, err)
	}
	written, _ := b.ownFile(ctx, name)
	b.fleet.Log.Info("backup written", "name", name, "bytes", written.Bytes, "snapshot", snapshot)
	err = cmp.Or(backup.Prune(ctx, b.own, name, keepNearby), lacks)
	return written.Proto(), snapshot, b.record(ctx, onController, store.BackupPlace{Name: name, At: c.Written}, err)
}

// nextName returns a name that sorts after all earlier ones, even if the clock was set back.
func (b *Backups) nextName(ctx context.Context, status store.BackupStatus, now time.Time) string {
	files, _ := b.own.List(ctx)
	name := backup.Name{Fleet: b.fleet.Name, At: now, Series: status.Series}
	for _, f := range append(files, backup.File{Name: status.Places[onController].Name}) {
		if next := f.At().Add(time.Millisecond); next.After(name.At) {
			name.At = next
		}
	}
	return name.String()
}

// writeWithBestSnapshot writes the file with the first copy of a snapshot that can be read, or with none. lacks says
// why that is not the newest snapshot.
func (b *Backups) writeWithBestSnapshot(ctx context.Context, name string, c backup.Contents, copies []snapshotCopy) (snapshot string, lacks, err error) {
	for _, from := range copies {
		err := b.writeWithSnapshot(ctx, name, c, from)
		if err == nil {
			if from.GetSha256() == copies[0].GetSha256() {
				lacks = nil
			}
			return from.GetName(), lacks, nil
		}
		if lacks == nil && !rpc.IsUnknownCall(err) {
			lacks = fmt.Errorf("it lacks the newest etcd snapshot: %s: %w", from.origin, err)
		}
	}
	return "", lacks, b.writeFile(ctx, name, c, nil)
}

func (b *Backups) writeWithSnapshot(ctx context.Context, name string, c backup.Contents, from snapshotCopy) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout(from.GetBytes()))
	defer cancel()
	data, token, err := from.open(ctx)
	if err != nil {
		return err
	}
	defer data.Close()
	c.Snapshot, c.Token = from.Snapshot, token
	return b.writeFile(ctx, name, c, data)
}

// writeFile writes a backup, and deletes it unless it reads back.
func (b *Backups) writeFile(ctx context.Context, name string, c backup.Contents, snapshot io.Reader) error {
	if err := b.own.Create(name, func(w io.Writer) error { return backup.Write(w, b.cfg.Key, c, snapshot) }); err != nil {
		return err
	}
	if err := b.readOwn(ctx, name, nil); err != nil {
		return errors.Join(err, b.own.Delete(ctx, name))
	}
	return nil
}

// readOwn verifies one of the controller's backups, and writes its etcd snapshot to snapshot, which may be nil.
func (b *Backups) readOwn(ctx context.Context, name string, snapshot io.Writer) error {
	f, err := b.own.Get(ctx, name)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := backup.Read(f, b.cfg.Key, snapshot); err != nil {
		return fmt.Errorf("backup %s: %w", name, err)
	}
	return nil
}

// ownFile looks for a backup in the controller's folder.
func (b *Backups) ownFile(ctx context.Context, name string) (backup.File, bool) {
	files, _ := b.own.List(ctx)
	if i := slices.IndexFunc(files, func(f backup.File) bool { return f.Name == name }); i >= 0 {
		return files[i], true
	}
	return backup.File{}, false
}
