package drivertest

import (
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

var taskContracts = []contract{
	{"a stopped VM names the task that stopped it, and each start is another task", lastTasks},
	{"a start clears the last stop, so a crashed VM has none", crashHasNoLastStop},
}

func lastTasks(c *caller) {
	created := c.must(c.create(vmid))
	wantEqual(c, "last stop of a new VM", created.GetLastStop(), nil)

	running := c.must(c.start(Identity(vmid)))
	wantEqual(c, "last start of a running VM", running.GetLastStart(), "")
	shutDown := c.must(c.w.Driver.Stop(c.context(), &driverv1.StopRequest{Identity: Identity(vmid), Deadline: deadline()}, c.report))
	wantEqual(c, "task of the shutdown", shutDown.GetLastStop().GetType(), "qmshutdown")
	wantEqual(c, "status of the shutdown", shutDown.GetLastStop().GetStatus(), "OK")
	wantEqual(c, "the first start is another task", shutDown.GetLastStart() != created.GetLastStart(), true)

	c.must(c.start(Identity(vmid)))
	c.must(c.stop(Identity(vmid)))
	_, stopped := c.observeOne()
	wantEqual(c, "task of the forced stop", stopped.GetLastStop().GetType(), "qmstop")
	wantEqual(c, "the second start is another task", stopped.GetLastStart() != shutDown.GetLastStart(), true)
}

func crashHasNoLastStop(c *caller) {
	c.must(c.create(vmid))
	c.must(c.start(Identity(vmid)))
	c.must(c.stop(Identity(vmid)))
	wantEqual(c, "last stop of a running VM", c.must(c.start(Identity(vmid))).GetLastStop(), nil)

	c.w.Crash(vmid)
	_, crashed := c.observeOne()
	wantPower(c, "after the crash", crashed, homelabv1.Power_POWER_STOPPED)
	wantEqual(c, "last stop", crashed.GetLastStop(), nil)
	wantEqual(c, "has a last start", crashed.GetLastStart() != "", true)
}
