//go:build e2e

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// k3sByHand creates the VM 200+n at the address 30+n without homelab. install gets k3s's install script as its input.
func (l *lab) k3sByHand(name string, n int, install string, options ...string) {
	l.t.Helper()
	if _, err := exec.LookPath("ssh"); err != nil {
		skipForMissing(l.t, "ssh")
	}

	home := l.host("pve1", "root")
	expect.NoError(l.t, "os.MkdirAll", os.MkdirAll(home, 0o755))
	for _, file := range []string{"pki/id_ed25519.pub", "files/lab.img"} {
		if err := os.Link(l.path(file), filepath.Join(home, filepath.Base(file))); err != nil && !os.IsExist(err) {
			l.t.Fatal(err)
		}
	}

	vmid := strconv.Itoa(200 + n)
	address := fmt.Sprint(l.net, ".", 30+n)
	l.qm("pve1", strings.Fields(fmt.Sprintf(`create %s --name %s --memory 2048 --cores 2 --cpu host --agent 1 --onboot 1
		--scsi0 local:0,import-from=/root/lab.img --ide2 local:cloudinit --boot order=scsi0 --net0 virtio,bridge=vmbr0
		--ipconfig0 ip=%s/24,gw=%s.254 --ciuser ubuntu --sshkeys /root/id_ed25519.pub`, vmid, name, address, l.net))...)
	if len(options) > 0 {
		l.qm("pve1", append([]string{"set", vmid}, options...)...)
	}
	l.qm("pve1", "resize", vmid, "scsi0", "8G")
	l.qm("pve1", "start", vmid)

	script, err := os.ReadFile(l.path("files/install.sh"))
	if err != nil {
		l.t.Fatal(err)
	}
	l.eventually("k3s is installed by hand", func() (bool, string) {
		ssh := exec.CommandContext(l.t.Context(), "ssh", "-F", l.path("hlctl.ssh_config"), "-o", "StrictHostKeyChecking=no",
			"-o", "UserKnownHostsFile=/dev/null", "-o", "BatchMode=yes", "ubuntu@"+address,
			"sudo sh -ec 'apt-get update; apt-get install -y qemu-guest-agent; systemctl start qemu-guest-agent' && sudo "+install)
		ssh.Stdin = bytes.NewReader(script)
		out, err := ssh.CombinedOutput()
		return err == nil, string(out)
	})
}

// clusterByHand builds a server with flags, and a worker with the unit k3s-node and no uninstall script. It returns the token.
func (l *lab) clusterByHand() string {
	token := rand.Text()
	l.k3sByHand("control", 1, "sh -s - server --cluster-init --disable traefik --secrets-encryption --token "+token)
	l.k3sByHand("worker", 2, "INSTALL_K3S_NAME=node sh -s - agent --kubelet-arg max-pods=99 --server https://"+l.net+".31:6443 --token "+token+
		" && sudo sh -c 'rm /usr/local/bin/k3s-*.sh'")
	return token
}

// adoptCluster imports and adopts the cluster of clusterByHand, and returns its Spec.
func (l *lab) adoptCluster() string {
	l.t.Helper()
	token := l.clusterByHand()
	spec := l.path("imported.yaml")
	l.mustSay(l.hlctl("import", "--all", "--write", "-f", spec), 0, "control (server on embedded etcd), worker (agent)")
	if text, _ := os.ReadFile(spec); bytes.Contains(text, []byte(token)) {
		l.t.Errorf("the imported Spec has the token:\n%s", text)
	}

	spec = l.writeEditedSpec(spec, func(d doc) { at(d, "defaults")["timeouts"] = doc{"join": "1m", "soak": "1s"} })
	l.mustApply(spec, 0)
	l.mustChangeNothing(spec)
	return spec
}

// mustBeTakenOver checks that both nodes have our layout and their own settings, and never ran two k3s processes.
func (l *lab) mustBeTakenOver() {
	l.t.Helper()
	l.inGuest("control", "grep traefik /etc/rancher/k3s/config.yaml && ! grep traefik /etc/systemd/system/k3s.service")
	l.inGuest("worker", "grep max-pods=99 /etc/rancher/k3s/config.yaml && systemctl is-active k3s-agent && ! systemctl is-enabled k3s-node")
	l.inGuest("worker", "test -e /var/lib/hl/k3s-original/files/etc/systemd/system/k3s-node.service")
	l.inGuest("worker", "! journalctl | grep 'another k3s [p]rocess'")
	l.mustBeHealthy("control", "worker")
}

// The host agent is killed after one call of each takeover.
func TestTakeoverKeepsARunningCluster(t *testing.T) {
	runInParallel(t)
	for _, call := range sample([]string{"config", "keep", "script", "place", "install", "switch", "finish"}, 1) {
		t.Run(call, func(t *testing.T) {
			runInParallel(t)
			l := newSteadyLab(t, options{hosts: 1})
			l.spec = l.adoptCluster()
			members := l.awaitHealthyNodes()

			l.stage("it needs a confirmation", takeoverNeedsAConfirmation)
			l.stage("a failure is rolled back", takeoverIsRolledBack)
			l.stage("of the worker", func(l *lab) {
				l.takeOverThroughAKill(call, "apply", "-f", l.spec, "--take-over", "worker")
				l.mustChangeNothing(l.spec)
			})
			l.stage("of the server, in an upgrade", func(l *lab) {
				l.takeOverThroughAKill(call, "k3s", "upgrade", nextK3sPatch, "--take-over", "homelab")
				l.mustBeTakenOver()
				l.inGuest("control", "grep ' server member' /var/lib/hl/joined-as")
				l.inGuest("worker", "k3s --version | grep v1.35.1")
				expect.DeepEqual(l.t, "etcd members", l.awaitHealthyNodes(), members)
			})
		})
	}
}

func takeoverNeedsAConfirmation(l *lab) {
	l.mustDo(0, "guests", "restart", "worker")
	l.mustSay(l.hlctl("k3s", "upgrade", nextK3sPatch, "--yes"), 3, "--take-over homelab")
	l.inGuest("worker", "systemctl is-active k3s-node && test ! -e /etc/systemd/system/k3s-agent.service")
}

func takeoverIsRolledBack(l *lab) {
	const broken = "/etc/systemd/system/k3s-agent.service.d"
	l.inGuest("worker", "mkdir -p "+broken+` && printf '[Service]\nExecStartPre=/bin/false\n' >`+broken+"/broken.conf")
	l.mustSay(l.hlctl("apply", "-f", l.spec, "--yes", "--take-over", "worker"), 3, "rolled back, and the node is healthy")
	l.inGuest("worker", "systemctl is-active k3s-node && systemctl is-enabled k3s-node && ! systemctl is-enabled k3s-agent && rm -r "+broken)
	l.mustApply(l.spec, 0)

}

func (l *lab) takeOverThroughAKill(call string, command ...string) {
	l.t.Helper()
	reached := func(e eventDoc) bool {
		return strings.HasPrefix(e.Step, "takeover/") && e.Call != nil && e.Call.Args[0] == call
	}
	l.killIn(call, reached, l.aimAt("pve1", "agent"), command...)
	l.awaitOnline("pve1")
	l.mustDo(0, command...)
}

func TestTakeoverGuideLeadsInAndOut(t *testing.T) {
	const prepareWorker = `sh -ec 'printf "ID=debian\nVERSION_ID=12\n" >/etc/os-release; apt-get install -y open-iscsi
		mkfs.ext4 -q /dev/sdb; mkdir -p /srv/media; echo "/dev/sdb /srv/media ext4 defaults 0 2" >>/etc/fstab; mount /srv/media; echo photos >/srv/media/file
		printf "[Service]\nExecStart=/usr/local/bin/k3s kubectl uncordon server\n[Install]\nWantedBy=multi-user.target\n" >/etc/systemd/system/own.service
		systemctl enable own'`

	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1})
	token := " --token " + rand.Text()
	l.k3sByHand("control", 1, "sh -s - server --cluster-init"+token)
	l.k3sByHand("worker", 2, prepareWorker+" && sudo K3S_KUBECONFIG_MODE=644 sh -s - agent --node-name w1.home.test --server https://"+l.net+".31:6443"+token,
		"--scsi1", "local:1", "--nameserver", l.net+".254")

	g := newGuideReader(l)
	g.must("mkdir -p .config/homelab; cp ../hlctl.yaml ../hlctl.ssh_config .config/homelab")
	l.spec = g.dir + "/homelab.yaml"
	g.followParts(append(partsOfPage(t, "takeover.md"), partsOfPage(t, "leave.md")...), map[string]func(){
		"3. Switch off the old tool": func() {
			l.mustChangeNothing(l.spec)
			mustWrite(t, l.spec, withDefaults(l.read("reader/homelab.yaml"), "timeouts: {soak: 1s}"))
			l.inGuest("worker", "! grep x-homelab /etc/fstab")
		},
		"Remove homelab": func() {
			g.must("sed -i s/v1.35.0/v1.35.1/ homelab.yaml")
			l.mustApply(l.spec, 0)
			l.mustSay(l.hlctl("guests", "recreate", "worker", "--yes", "--destroy", "worker"), 0, "debian-12")
			l.mustAnswer("worker", "cat /srv/media/file", "photos")
			l.inGuest("worker", "dpkg-query -s open-iscsi")
			l.inGuest("control", "k3s kubectl wait --for=condition=Ready node/w1.home.test")
		},
	})

	expect.Contains(t, l.qm("pve1", "guest", "exec", "201", "--", "k3s", "kubectl", "wait", "--for=condition=Ready", "node/w1.home.test"), "condition met")
	expect.Absent(t, l.qm("pve1", "guest", "exec", "201", "--", "cat", "/home/ubuntu/.ssh/authorized_keys"), "hl-agent")
}
