//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"strings"

	"github.com/homeiac/homelab/test/expect"
)

// runLongSteps lets a backup, a test and a restore of files hang in turn, while some guest is repaired. It leaves no archive, because the
// other events expect none.
func (l *life) runLongSteps() {
	eachHost := func(do func(host string)) {
		for n := range l.hosts {
			do(fmt.Sprint("pve", n+1))
		}
	}
	l.change(func(d doc) { d["backups"] = doc{"storage": "local", "test": "off"} })
	guest := "pool-1"
	l.ask("backup create %s", guest)

	for _, long := range [][2]string{
		{"backup create " + guest, "writing"}, {"volumes test --yes " + guest, "unpacking"}, {"volumes restore --yes " + guest + ":/data/marker", "unpacking"},
	} {
		eachHost(func(host string) { l.fault("qm-hang", host, long[1]) })
		l.note("hlctl %s &", long[0])
		ended := l.startInBackground(strings.Fields(long[0])...)

		broken := l.pick(guest, l.anyButServer())
		l.fault("guest-stop", broken)
		l.do("guests start %s", broken)

		eachHost(func(host string) { l.fault("qm-hang", host, "off") })
		l.t.Logf("%s beside the repair of %s: exit %d", long[0], broken, ended().exit)
	}

	l.change(func(d doc) { delete(d, "backups") })
	eachHost(func(host string) {
		expect.NoError(l.t, "RemoveAll", os.RemoveAll(l.path("hosts", host, "root/var/lib/vz/dump")))
	})
}
