package workload

import (
	"cmp"
	"path"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// isDataRetained reports whether a recreation provably costs a pod no data. A pod without a claim may be part of a storage system,
// whose budget protects the last copy of a volume.
func (c *Cluster) isDataRetained(p *Pod, o *homelabv1.Outage) bool {
	losesHostPath := slices.ContainsFunc(p.dataPaths(), func(name string) bool { return !isOnRetainedDisk(name, o) })
	if !p.HasClaim() || p.hasStoragePriority() || losesHostPath {
		return false
	}

	return !slices.ContainsFunc(p.Spec.Volumes, func(v podVolume) bool {
		claim := v.PersistentVolumeClaim.ClaimName
		if claim == "" {
			folder := path.Clean("/" + v.HostPath.Path) // it counts even if the pod only reads it
			return !isSystemPath(folder) && !isOnRetainedDisk(folder, o)
		}
		isLost := slices.Contains(o.GetLostClaims(), p.Metadata.Namespace+"/"+claim)
		return isLost || !isOnRetainedDisk(c.folderOfClaim(p.Metadata.Namespace, claim), o)
	})
}

// folderOfClaim returns the folder of its Node that a claim is bound to, or "".
func (c *Cluster) folderOfClaim(namespace, name string) string {
	for _, v := range c.Volumes {
		folder := cmp.Or(v.Spec.Local, v.Spec.HostPath)
		if folder != nil && v.isBoundTo(namespace, name) {
			return folder.Path
		}
	}
	return ""
}

func isOnRetainedDisk(folder string, o *homelabv1.Outage) bool {
	return slices.ContainsFunc(o.GetRetainedMounts(), func(mount string) bool { return strings.HasPrefix(path.Clean(folder)+"/", mount+"/") })
}
