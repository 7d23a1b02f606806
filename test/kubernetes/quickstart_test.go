//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

func TestQuickStart(t *testing.T) {
	useQuickStart(t)
	stages := []struct {
		name string
		run  func(*cluster)
	}{
		{"selftest", (*cluster).runSelftest},
		{"apply", (*cluster).buildQuickStart},
		{"claim", (*cluster).deployQuickStartApplications},
		// The update of the server moves the add-ons to the worker, so the worker's update must move them too.
		{"update-server", underWrites(func(c *cluster) { c.updateBehind(onlyServer, helloAtWorker, lookupAtWorker) })},
		{"update-worker", underWrites(func(c *cluster) { c.updateBehind(onlyWorker, helloAtServer, lookupAtServer) })},
		{"upgrade", underWrites((*cluster).upgradeInPlace)},
		{"full-worker", underWrites((*cluster).updateFullWorker)},
		{"recreate-worker", underWrites(func(c *cluster) { c.recreateNode(onlyWorker) })},
		{"recreate-server", underWrites(func(c *cluster) { c.recreateNode(onlyServer) })},
		{"database", underWrites((*cluster).maintainDatabaseNode)},
		{"reboot", underWrites((*cluster).rebootOnlyHost)},
		{"restore", underWrites((*cluster).restoreDeletedIngress)},
		{"token", (*cluster).renewBootstrapToken},
		{"rotation", (*cluster).withholdServerToken},
		{"faults", (*cluster).crashPodsAndFillDisk},
		{"files", (*cluster).restoreFileAndClaim},
		{"deleted-claim", (*cluster).recoverDeletedClaim},
		{"moved-claim", (*cluster).moveClaim},
		{"plain-vm", (*cluster).recreatePlainVM},
		{"dns", (*cluster).changeDNSServer},
	}

	for _, stage := range stages {
		passed := t.Run(stage.name, func(t *testing.T) {
			c := &cluster{t}
			stage.run(c)
			expect.Absent(t, c.try("hlctl", "status", "-o", "json").stdout, "application-down")
		})
		if !passed {
			return
		}
	}
}

// underWrites returns a stage that writes to both claims throughout a change. Afterwards, the cluster must be at rest,
// and each claim must have the writes of all stages so far.
func underWrites(change func(*cluster)) func(*cluster) {
	return func(c *cluster) {
		c.t.Cleanup(func() { c.t.Log(c.try("kubectl", "get", "pods", "-A", "-o", "wide")) })
		var clients []func() string
		for _, l := range claimLedgers {
			clients = append(clients, c.startClient(l.url()+"write"))
		}

		change(c)
		c.awaitHello()

		for i, l := range claimLedgers {
			file := l.Name() + ".writes"
			answers := clients[i]() + c.must("cat", file)
			c.writeFile(file, answers)
			c.mustHaveWrites(l, answers)
		}
		c.mustBeAtRest()
		expect.Absent(c.t, c.try("hlctl", "doctor", "-o", "json").stdout, "application-down", "component-down", "components-unknown", "data-disk-full")
	}
}

func (c *cluster) runSelftest() {
	c.hlctl(3, "selftest --yes", "9 passed, 0 failed, 1 skipped", "your k3s.source has only one version", "rejoined; a file in a claim survived", "is gone; a file in a claim survived")
}

// runWithoutFailure runs hlctl. No request for the URLs may fail, and a field of nodeInfo must change on exactly the given Nodes.
func (c *cluster) runWithoutFailure(line string, urls []string, field string, nodes ...string) {
	c.t.Helper()
	before := c.nodeInfo(field)
	var clients []func() string
	for _, url := range urls {
		clients = append(clients, c.startClient(url))
	}

	began := time.Now()
	c.hlctl(0, line)
	for i, url := range urls {
		c.t.Log(url)
		c.mustHaveNoFailure(c.countTraffic(clients[i](), time.Since(began)))
	}
	c.mustHaveChanged(field, before, nodes...)
}

// updateBehind updates and restarts a guest, while the client asks the other Node at the URLs.
func (c *cluster) updateBehind(guest string, urls ...string) {
	c.script("publish.sh")
	c.runWithoutFailure("update --yes "+guest, urls, "bootID", guest)
	c.mustRunOnWorker()
}

func (c *cluster) upgradeInPlace() {
	const getContainers = "get pods -l name!=hello --field-selector=status.phase=Running -o jsonpath={.items[*].status.containerStatuses[*].containerID}"
	before := c.kubectl(getContainers)

	// The worker's own address can fail in its turn, if its kube-proxy has not reconnected since the server's restart.
	c.runWithoutFailure(c.prepareUpgrade(), []string{helloAtServer, lookupAtServer}, "kubeletVersion", onlyServer, onlyWorker)
	if after := c.kubectl(getContainers); after != before || after == "" {
		c.t.Errorf("the applications without a probe have the containers %q; want %q as before", after, before)
	}
	c.mustRunOnWorker()
}

// updateFullWorker updates a worker that uses more memory than the server has available.
func (c *cluster) updateFullWorker() {
	const getPlacements = "get events --field-selector=reason=Scheduled --no-headers -o custom-columns=:message"
	c.script("meminfo.sh", exceedsTheServer)
	defer c.script("meminfo.sh", fitsTheServer)
	c.script("publish.sh")
	earlier := c.kubectl(getPlacements)

	c.runWithoutFailure("update --yes "+onlyWorker, []string{lookupAtServer}, "bootID", onlyWorker)

	placements := slices.DeleteFunc(strings.Split(c.kubectl(getPlacements), "\n"), func(line string) bool { return strings.Contains(earlier, line) })
	added := strings.Join(placements, "\n")
	expect.Contains(c.t, added, "default/hello-", "default/unprobed-")
	expect.Absent(c.t, added, "to "+onlyServer)
	c.mustRunOnWorker()
}

func (c *cluster) recreateNode(guest string) {
	machines := c.nodeInfo("machineID")
	c.hlctl(0, "guests recreate "+guest+" --yes --destroy "+guest)
	c.mustHaveChanged("machineID", machines, guest)
	c.mustRunOnWorker()
}

func (c *cluster) rebootOnlyHost() {
	const getPhases = "get pods -A --no-headers -o custom-columns=:metadata.name,:status.phase"
	boots := c.nodeInfo("bootID")

	reboot := c.hlctl(0, "hosts reboot pve1 --yes")
	expect.Absent(c.t, strings.ToLower(reboot.stdout+reboot.stderr), "crash")
	c.mustHaveChanged("bootID", boots, onlyServer, onlyWorker)

	c.awaitHello()
	c.t.Log(c.must("sh", "-c", c.findInDocs("reference/shutdown.md", "kubectl delete pods[^`]+")))
	expect.Absent(c.t, c.kubectl(getPhases), "Failed", "Succeeded")
}

// restoreDeletedIngress restores a snapshot, without which hello would not answer.
func (c *cluster) restoreDeletedIngress() {
	restore := c.takeSnapshot()
	c.kubectl("delete ingress hello")
	c.hlctl(0, restore)
	c.kubectl("get ingress hello")
}

// crashPodsAndFillDisk causes three faults at once, because a crashing component or application takes five minutes to become a problem.
func (c *cluster) crashPodsAndFillDisk() {
	const filler = volumesFolder + "/.filler"
	const applicationDown = "Deployment default/unprobed has no Ready pod"

	c.try("hlctl", "doctor") // it sees the application Ready
	c.kubectl(`patch configmap single -p {"data":{"CRASH":"true"}}`)
	c.kubectl("delete pods -l name=unprobed --wait=false")
	c.kubectl(`patch deployment coredns -n kube-system --type=json -p [{"op":"add","path":"/spec/template/spec/containers/0/args","value":["-typo"]}]`)
	c.mustInGuest(onlyWorker, "fallocate -l $(($(df -Pk "+volumesFolder+" | awk 'NR == 2 {print $4}') * 95 / 100))K "+filler)

	early := c.hlctl(3, "doctor", "Data disk scsi1 of worker-1 is nearly full", "default/"+workerLedger.Name())
	expect.Absent(c.t, early.stdout, "coredns", applicationDown)
	c.hlctl(0, "volumes")
	c.mustInGuest(onlyWorker, "rm "+filler)

	expect.NoError(c.t, "the wait for the problem", poll(8*time.Minute, func() error {
		if status := c.must("hlctl", "status"); !strings.Contains(status, "coredns") || !strings.Contains(status, applicationDown) {
			time.Sleep(10 * time.Second)
			return errors.New(status)
		}
		return nil
	}))
	c.hlctl(3, "doctor", "coredns has no Ready pod", applicationDown)
	expect.Equal(c.t, "the problems of applications", c.applicationProblems(), "default/unprobed warning")
	c.hlctl(0, apply, "nothing to do")

	c.kubectl("rollout undo deployment coredns -n kube-system")
	c.kubectl(`patch configmap single -p {"data":{"CRASH":"false"}}`)
	c.kubectl("delete pods -l name=unprobed")
	c.awaitHello()
	expect.Absent(c.t, c.try("hlctl", "doctor").stdout, "coredns", "nearly full", applicationDown)
}

// applicationProblems returns the subject and the severity of each application that status names.
func (c *cluster) applicationProblems() string {
	var status struct {
		Problems []struct{ Kind, Subject, Severity string }
	}
	expect.NoError(c.t, "the status", json.Unmarshal([]byte(c.must("hlctl", "status", "-o", "json")), &status))

	var named []string
	for _, p := range status.Problems {
		if p.Kind == "application-down" {
			named = append(named, p.Subject+" "+p.Severity)
		}
	}
	return strings.Join(named, ", ")
}

// mustRunOnWorker checks that both movable applications run on the worker, and nowhere else.
func (c *cluster) mustRunOnWorker() {
	c.t.Helper()
	c.awaitHello()
	nodes := c.kubectl("get pods -l app=single --field-selector=status.phase=Running -o jsonpath={.items[*].spec.nodeName}")
	if nodes != onlyWorker+" "+onlyWorker {
		c.t.Errorf("hello and unprobed run on %q; want both on %s", nodes, onlyWorker)
	}
}

// recreatePlainVM adds a guest whose cloudInit writes to its data disk, recreates it, and restores one of its folders.
func (c *cluster) recreatePlainVM() {
	const guests = `
guests:
  docker:
    memory: 1G
    cloudInit: {bootcmd: [echo boot >>/var/lib/docker/log], runcmd: [echo run >>/var/lib/docker/log]}
    dataDisks: [{size: 1G, mount: /var/lib/docker}]
`
	c.writeFile("homelab.yaml", strings.Replace(c.must("cat", "homelab.yaml"), "\nguests:\n", guests, 1))
	c.hlctl(0, apply)
	c.hlctl(0, "guests recreate docker --yes --destroy docker")

	c.hlctl(0, "exec docker -- paste -sd, /var/lib/docker/log", "boot,run,boot,run")

	// Without its drive and its cache, cloud-init still finds the same instance.
	c.hlctl(0, "exec docker -- rm /var/lib/cloud/instance/obj.pkl")
	c.hlctl(0, "guests restart docker --yes")
	c.hlctl(0, "exec docker -- test ! -e /dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-cidata")
	c.hlctl(0, "exec docker -- cloud-init status --wait", "done")
	c.hlctl(0, "exec docker -- wc -l /var/lib/docker/log", "5 ")

	c.restoreFolderOfPlainVM()
	c.hlctl(0, apply, "nothing to do")
}
