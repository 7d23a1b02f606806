//go:build e2e

package e2e

import (
	"errors"
	"os"
	"strings"

	"github.com/homeiac/homelab/test/expect"
)

// outages are the disasters that no wait ends.
var outages = []disaster{
	{name: "one of two hosts is lost with the worker", hosts: 2, commands: 7, strike: func(d *drill) { d.loseHost("pve2", "pve1") }},
	{name: "one of two hosts is lost with the server", hosts: 2, commands: 5, strike: func(d *drill) { d.loseHost("pve1", "pve2") }},
	{name: "damaged etcd", commands: 2, strike: (*drill).damageEtcd},
	{name: "lock without a task", commands: 3, strike: func(d *drill) {
		d.qm("pve1", "set", "200", "--lock", "snapshot-delete")
		d.mustSay(d.hlctl("doctor"), 3, "qm unlock 200")
		d.fault("host-off", "pve1")
		d.fault("host-on", "pve1")
		d.awaitStatus("server-1 is stopped")
	}},
	{name: "hibernated server", commands: 2, strike: func(d *drill) {
		d.qm("pve1", "suspend", "200", "--todisk", "1")
		d.awaitStatus("server-1 is hibernated")
	}},
	{name: "replaced router", commands: 2, byHand: (*drill).editNetwork, strike: func(d *drill) {
		d.fault("new-router", "pve1")
		d.awaitStatus("Kubernetes does not respond")
	}},
}

// loseHost cuts the power of both hosts, of which only one comes back.
func (d *drill) loseHost(lost, left string) {
	d.mustSay(d.hlctl("doctor"), 0, "no QDevice")
	d.fault("host-off", lost)
	d.fault("host-off", left)
	d.fault("host-on", left)
	d.awaitStatus("hlctl hosts remove " + lost + " --no-ssh")
	d.typeCommand("status")
	d.typeCommand("hosts", "remove", lost, "--no-ssh", "--yes")
	d.awaitStatus("pvecm expected 1")
}

// damageEtcd overwrites a part of etcd's write-ahead log during a power cut.
func (d *drill) damageEtcd() {
	d.fault("host-off", "pve1")
	const log = "dev/pve/vm-200-disk-0.fs/var/lib/rancher/k3s/server/db/etcd/member/wal/0000000000000000-0000000000000000.wal"
	file, err := os.OpenFile(d.host("pve1", log), os.O_WRONLY, 0)
	expect.NoError(d.t, "OpenFile", err)
	_, err = file.WriteAt([]byte("XXXXXXXX"), 3000)
	expect.NoError(d.t, "WriteAt", errors.Join(err, file.Close()))

	d.fault("host-on", "pve1")
	d.awaitStatus("to restore the newest snapshot")
}

// editNetwork sets a key of the network in the Spec. The user chooses the range.
func (d *drill) editNetwork(edit fixDoc) {
	text, err := os.ReadFile(d.spec)
	expect.NoError(d.t, "ReadFile", err)
	edited := strings.Replace(string(text), d.net+".20-"+d.net+".49", d.net+".5-"+d.net+".8", 1)
	if key := strings.TrimPrefix(edit.Key, "networks.lan."); key != "range" {
		edited = strings.Replace(string(text), "range:", key+": "+edit.Value+"\n    range:", 1)
	}
	mustWrite(d.t, d.spec, edited)
}
