package k3s

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

// followPartition drops etcd's messages to and from the members on the other side of a network partition.
func (p *process) followPartition(ctx context.Context, e *embed.Etcd) {
	parted := map[types.ID]bool{}
	for sleep.For(ctx, 200*time.Millisecond) {
		for _, m := range e.Server.Cluster().Members() {
			peer, err := url.Parse(m.PeerURLs[0])
			if err != nil || p.o.IsPartitionedFrom(peer.Hostname()) == parted[m.ID] {
				continue
			}
			parted[m.ID] = !parted[m.ID]
			if parted[m.ID] {
				e.Server.CutPeer(m.ID)
			} else {
				e.Server.MendPeer(m.ID)
			}
		}
	}
}

// minorAndPatch returns 36 and 2 for v1.36.2+k3s1.
func minorAndPatch(version string) (minor, patch int) {
	_, _ = fmt.Sscanf(version, "v1.%d.%d", &minor, &patch) // zero for another text
	return minor, patch
}

// checkPeerVersions ends a server with etcd 3.7 (k3s v1.37) while another member has an etcd before 3.6.11 (before
// v1.36.2). etcd's upgrade guide says only that this may not work. Here it never does, so that no test can miss it.
func (s *server) checkPeerVersions(ctx context.Context) error {
	if minor, _ := minorAndPatch(s.version); minor < 37 {
		return nil
	}

	nodes, _, err := s.store().nodes(ctx)
	if err != nil {
		return err
	}
	members := map[string]bool{}
	for _, m := range s.etcd.Server.Cluster().Members() {
		members[m.Name] = true
	}

	for _, n := range nodes {
		minor, patch := minorAndPatch(n.Status.Info.KubeletVersion)
		tooOld := minor < 36 || (minor == 36 && patch < 2)
		if tooOld && n.Meta.Name != s.name && members[n.Meta.Annotations[annoEtcdName]] {
			return fmt.Errorf("hl-lab: etcd 3.7 needs 3.6.11 or later on all members, and %s runs %s", n.Meta.Name, n.Status.Info.KubeletVersion)
		}
	}
	return nil
}
