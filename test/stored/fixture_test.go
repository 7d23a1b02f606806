package stored

import (
	"bytes"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/zap"

	"github.com/homeiac/homelab/internal/pve/mark"
)

const (
	fleet     = "homelab"
	keyPrefix = "/homelab/" + fleet + "/"
	// command is the verify command of a guest. It has failed once, with password at its end.
	command  = "test -e /"
	password = "hunter2"
)

// The files and folders of a fixture.
const (
	storeFile    = "store"
	backupFolder = "backup/"
	agentFolder  = "agent/"
	imageFolder  = "images/"
	vmFolder     = "qemu-server/"
)

// fleetKeyBytes is the fleet key of all fixtures. It is known, so that the tests can verify the marks that the releases have signed.
var fleetKeyBytes = make([]byte, mark.KeySize)

func fleetKey(t *testing.T) mark.Key {
	t.Helper()
	key, err := mark.NewKey(fleetKeyBytes)
	check(t, err)
	return key
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// listReleases returns the commits of the releases, oldest first.
func listReleases(t *testing.T) []string {
	t.Helper()
	list, err := os.ReadFile("../releases.txt")
	check(t, err)
	return strings.Fields(regexp.MustCompile(`#.*`).ReplaceAllString(string(list), ""))
}

func fixturePath(release string) string { return filepath.Join("testdata", release+".txtar") }

// keyValues are the records of a store, without the fleet's prefix.
type keyValues map[string][]byte

func (all keyValues) sortedKeys() []string { return slices.Sorted(maps.Keys(all)) }

// format writes one record on each line. A value that is no JSON object or list is quoted.
func (all keyValues) format() []byte {
	var b bytes.Buffer
	for _, key := range all.sortedKeys() {
		value := string(all[key])
		if !strings.HasPrefix(value, "{") && !strings.HasPrefix(value, "[") {
			value = strconv.Quote(value)
		}
		fmt.Fprintln(&b, key, value)
	}
	return b.Bytes()
}

// parseKeyValues is the inverse of format.
func parseKeyValues(text []byte) keyValues {
	all := keyValues{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if unquoted, err := strconv.Unquote(value); err == nil {
			value = unquoted
		}
		all[key] = []byte(value)
	}
	return all
}

// withEtcd calls use with the embedded etcd of a store's folder. Unlike store.Open, it migrates nothing.
func withEtcd(t *testing.T, dir string, use func(*clientv3.Client)) {
	t.Helper()
	nowhere := []url.URL{{Scheme: "http", Host: "127.0.0.1:1"}}
	c := embed.NewConfig()
	c.Name = "controller"
	c.Dir = filepath.Join(dir, "etcd")
	c.ListenPeerUrls = nil
	c.ListenClientUrls = nil
	c.AdvertisePeerUrls = nowhere
	c.AdvertiseClientUrls = nowhere
	c.InitialCluster = c.InitialClusterFromName(c.Name)
	c.TickMs = 50
	c.ElectionMs = 5 * c.TickMs
	c.SnapshotCount = 50 // etcd panics if an election falls into the replay of a long log
	c.UnsafeNoFsync = true
	c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())

	server, err := embed.StartEtcd(c)
	check(t, err)
	defer server.Close()
	select {
	case <-server.Server.ReadyNotify():
	case <-time.After(time.Minute):
		t.Fatal("etcd has not started")
	}

	client := v3client.New(server.Server)
	defer client.Close()
	use(client)
}

// readStore returns all records of a store that is not in use, and its highest revision of a record.
func readStore(t *testing.T, dir string) (all keyValues, revision int64) {
	t.Helper()
	all = keyValues{}
	withEtcd(t, dir, func(client *clientv3.Client) {
		resp, err := client.Get(t.Context(), keyPrefix, clientv3.WithPrefix())
		check(t, err)
		for _, kv := range resp.Kvs {
			all[strings.TrimPrefix(string(kv.Key), keyPrefix)] = kv.Value
			revision = max(revision, kv.ModRevision)
		}
	})
	return all, revision
}
