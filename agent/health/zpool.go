package health

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/agent/host"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

var (
	stateLine  = regexp.MustCompile(`(?m)^\s*state: (\w+)`)
	errorsLine = regexp.MustCompile(`(?m)^\s*errors: (\d+) data errors`)
	// resilverLine also matches a sequential resilver, which names its vdev.
	resilverLine = regexp.MustCompile(`(?m)^\s*(scan: )?resilver (\(\S+\) )?in progress`)
	// deviceRow matches a row of the table: a name, a state, and three counters, which a spare lacks.
	deviceRow = regexp.MustCompile(`(?m)^[ \t]*(\S+)[ \t]+(ONLINE|DEGRADED|FAULTED|OFFLINE|REMOVED|UNAVAIL|AVAIL|INUSE)\b((?:[ \t]+\d\S*){3})?`)
	groupName = regexp.MustCompile(`^(mirror|raidz|draid|replacing|spare)\S*-\d+$`)
)

// parseZpoolStatus returns the verdict in the output of zpool status for one pool, or nil if it has none. It ignores the
// paragraph status, which healthy pools have too. The JSON output needs ZFS 2.3, which Proxmox VE 8 lacks.
func parseZpoolStatus(text string) *homelabv1.DiskPool {
	state := stateLine.FindStringSubmatch(text)
	_, table, hasTable := strings.Cut(text, "config:")
	if state == nil || !hasTable {
		return nil
	}

	pool := &homelabv1.DiskPool{
		State: state[1], Suspended: host.PoolState(state[1]).IsSuspended(), Rebuilding: resilverLine.MatchString(text), FaultyDevices: findFaultyDevices(table),
	}
	if count := errorsLine.FindStringSubmatch(table); count != nil {
		pool.DataErrors, _ = strconv.ParseInt(count[1], 10, 64) // an overflow gives the largest number
	}
	pool.Degraded = pool.State == degraded || len(pool.FaultyDevices) > 0 || pool.DataErrors > 0
	return pool
}

// findFaultyDevices returns the disks that are not online, or have errors. Only if there is none, it returns such groups of disks.
func findFaultyDevices(table string) []string {
	var disks, groups []string
	for i, row := range deviceRow.FindAllStringSubmatch(table, -1) {
		name := row[1]
		works := slices.Contains([]string{online, "AVAIL", "INUSE"}, row[2])
		hasErrors := strings.Trim(row[3], "0 \t") != ""
		isPool := i == 0

		switch {
		case works && !hasErrors:
		case isPool || groupName.MatchString(name):
			groups = append(groups, name)
		default:
			disks = append(disks, name)
		}
	}

	if len(disks) == 0 {
		return groups
	}
	return disks
}
