package cluster

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// RepairDescriptions rewrites damaged descriptions from the data of their snapshots. It logs each snapshot that has a damaged
// file, and deletes nothing.
func (k *Snapshots) RepairDescriptions(log *slog.Logger) error {
	useless := "this copy cannot be restored, but another host may have one; " + remediation.Snapshot.To("to take a new one").String()
	files, _ := fs.Glob(os.DirFS(k.Dir), "*.json") // the pattern is valid
	for _, file := range files {
		name := strings.TrimSuffix(file, ".json")
		about := filepath.Join(k.Dir, file)
		db := filepath.Join(k.Dir, name+".db")
		if snap := k.find(name); snap != nil {
			tokens, _ := k.readTokens(snap) // an unreadable token is empty
			if caHashOfToken(tokens.Server) == "" {
				log.Warn("damaged file", "file", k.tokenPath(snap), "then", useless)
			}
			continue
		}

		snap, err := describeSnapshot(name, db)
		if err != nil {
			log.Warn("damaged file", "file", db, "error", err, "then", useless)
			continue
		}

		data, err := protojson.MarshalOptions{Indent: "  "}.Marshal(snap)
		if err != nil {
			return err
		}
		if err := durable.Write(about, data); err != nil {
			return err
		}
		log.Warn("damaged file replaced", "file", about, "then", "the snapshot's version of k3s is unknown, and it is never deleted automatically")
	}
	return nil
}

// describeSnapshot returns what a snapshot's data file shows. It counts as named, because a person may have named it.
func describeSnapshot(name, db string) (*homelabv1.Snapshot, error) {
	bytes, sum, err := verifySnapshotFile(db)
	if err != nil {
		return nil, err
	}
	st, err := os.Stat(db)
	if err != nil {
		return nil, err
	}
	return &homelabv1.Snapshot{Name: name, At: timestamppb.New(st.ModTime()), Bytes: bytes, Sha256: sum, Named: true}, nil
}
