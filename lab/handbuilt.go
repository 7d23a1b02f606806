package lab

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/lab/pve/node"
)

// A hand-built lab is a homelab that ran k3s before it met homelab. Its nodes use DHCP and a cloud-init snippet of their owner.
// Two have a second interface without an address.
const (
	handBuiltHosts = 3
	// lanBridge is the LAN's bridge on the first host, where vmbr0 leads to the modem.
	lanBridge  = "vmbr25gbe"
	routerVMID = 101
	// mediaFile is on the data disk that the owner has added to the worker.
	mediaFile = "/srv/media/file"
)

// handBuiltNode is a VM of that cluster.
type handBuiltNode struct {
	host, name, role string
	vmid             int
}

var (
	firstServer    = handBuiltNode{"pve1", "k3s-vm-pve1", "server", 105}
	standbyServer  = handBuiltNode{"pve3", "k3s-vm-pve3", "server", 107}
	mediaWorker    = handBuiltNode{"pve2", "media", "agent", 108}
	handBuiltNodes = []handBuiltNode{firstServer, {"pve2", "k3s-vm-pve2", "server", 106}, standbyServer, mediaWorker}
)

const ownersSnippet = `#cloud-config
hostname: %s
users:
  - {name: ubuntu, shell: /bin/bash, sudo: "ALL=(ALL) NOPASSWD:ALL", ssh_authorized_keys: [%q]}
package_update: true
packages: [qemu-guest-agent]
runcmd: [systemctl start qemu-guest-agent]
`

func putWANOnFirstBridge(cfg *node.Config) {
	cfg.Bridges[0].Name = lanBridge
	cfg.Bridges = append(cfg.Bridges, node.BridgeConfig{Name: "vmbr0", Ports: []string{"eno2"}, CIDR: "127.0.77.2/24"})
}

// buildByHand does what the owner has done: a router, three servers of which one is off, a worker with a data disk, and a backup job
// that excludes the worker.
func (l *Lab) buildByHand(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	err := l.administer(ctx, "pve1",
		"pvesm set local --content iso,vztmpl,backup,import,snippets",
		"pvesm add nfs nas --server "+l.address(60)+" --export /backup --content backup",
		fmt.Sprintf("pvesh create /cluster/backup --id owner --all 1 --exclude %d --storage nas --schedule 22:30", mediaWorker.vmid),
		fmt.Sprintf("qm create %d --name router --memory 512 --scsi0 local-zfs:8 --net0 virtio,bridge=vmbr0 --net1 virtio,bridge=%s", routerVMID, lanBridge),
		fmt.Sprint("qm start ", routerVMID))
	for _, n := range handBuiltNodes {
		if err == nil {
			err = l.startByHand(ctx, n)
		}
	}
	if err != nil {
		return err
	}
	if err := l.installK3sByHand(ctx); err != nil {
		return err
	}

	const mount = "mkfs.ext4 -q /dev/sdb; mkdir -p /srv/media; echo '/dev/sdb /srv/media ext4 defaults 0 2' >>/etc/fstab; " +
		"mount /srv/media; echo films >" + mediaFile
	if _, err := l.runInVM(ctx, mediaWorker, mount); err != nil {
		return err
	}
	return l.administer(ctx, standbyServer.host, fmt.Sprintf("qm set %d --onboot 0", standbyServer.vmid), fmt.Sprint("qm shutdown ", standbyServer.vmid))
}

func (l *Lab) startByHand(ctx context.Context, n handBuiltNode) error {
	key, err := os.ReadFile(l.path("pki", "id_ed25519.pub"))
	if err != nil {
		return err
	}
	image, err := os.ReadFile(l.imageFile())
	if err != nil {
		return err
	}
	root := l.hostRoot(n.host)
	snippet := fmt.Appendf(nil, ownersSnippet, n.name, bytes.TrimSpace(key))
	err = errors.Join(
		writeFile(filepath.Join(root, "var/lib/vz/snippets", n.name+".yaml"), snippet, 0o644),
		writeFile(filepath.Join(root, "root/lab.img"), image, 0o644),
	)
	if err != nil {
		return err
	}

	more := "--net0 virtio,bridge=vmbr0"
	switch n {
	case firstServer:
		more = "--net0 virtio,bridge=" + lanBridge + " --net1 virtio,bridge=vmbr0"
	case mediaWorker:
		more += " --net1 virtio,bridge=vmbr0 --scsi1 local-zfs:4"
	}
	return l.administer(ctx, n.host,
		fmt.Sprintf(`qm create %d --name %s --memory 2048 --cores 2 --cpu host --agent 1 --onboot 1 --scsihw virtio-scsi-pci --boot order=scsi0
			--scsi0 local-zfs:0,import-from=/root/lab.img --ide2 local-zfs:cloudinit --ipconfig0 ip=dhcp --ciuser ubuntu
			--cicustom user=local:snippets/%[2]s.yaml %s`, n.vmid, n.name, more),
		fmt.Sprintf("qm resize %d scsi0 8G", n.vmid), fmt.Sprint("qm start ", n.vmid))
}

// installK3sByHand runs k3s's install script in each node, and waits until the node is Ready.
func (l *Lab) installK3sByHand(ctx context.Context) error {
	script, err := os.ReadFile(l.path("files", "install.sh"))
	if err != nil {
		return err
	}

	token := rand.Text()
	join := "--cluster-init"
	for _, n := range handBuiltNodes {
		addresses, err := l.awaitInVM(ctx, n, "ip -j addr")
		if err != nil {
			return err
		}
		install := fmt.Sprintf("cat >/tmp/install.sh <<'END-OF-SCRIPT'\n%s\nEND-OF-SCRIPT\nK3S_TOKEN=%s sh /tmp/install.sh %s %s", script, token, n.role, join)
		if _, err := l.runInVM(ctx, n, install); err != nil {
			return err
		}
		if _, err := l.awaitInVM(ctx, firstServer, "k3s kubectl wait --for=condition=Ready node/"+n.name); err != nil {
			return err
		}
		if n == firstServer {
			join = "--server https://" + regexp.MustCompile(regexp.QuoteMeta(l.Net)+`\.\d+`).FindString(addresses) + ":6443"
		}
	}
	return nil
}

// administer runs command lines on a host, up to the first that fails.
func (l *Lab) administer(ctx context.Context, host string, lines ...string) error {
	for _, line := range lines {
		if _, err := l.runOnHost(ctx, host, strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

func (l *Lab) runOnHost(ctx context.Context, host string, argv ...string) ([]byte, error) {
	program := argv[0]
	if program == "pvesh" {
		program = "../bin/pvesh" // the only one that is not in /usr/sbin
	}
	var stdout, stderr bytes.Buffer
	if code := l.runAs(ctx, "admin", host, program, argv[1:], nil, &stdout, &stderr); code != 0 {
		return nil, fmt.Errorf("%s on %s: exit %d: %s", strings.Join(argv[:3], " "), host, code, stderr.Bytes())
	}
	return stdout.Bytes(), nil
}

// runInVM runs a script through the QEMU guest agent, and returns its output.
func (l *Lab) runInVM(ctx context.Context, n handBuiltNode, script string) (string, error) {
	answer, err := l.runOnHost(ctx, n.host, "qm", "guest", "exec", strconv.Itoa(n.vmid), "--timeout", "0", "--", "sh", "-ec", script)
	if err != nil {
		return "", err
	}
	var result struct {
		Code   int    `json:"exitcode"`
		Stdout string `json:"out-data"`
		Stderr string `json:"err-data"`
	}
	if err := json.Unmarshal(answer, &result); err != nil {
		return "", err
	}
	if result.Code != 0 {
		return "", fmt.Errorf("a script in %s: exit %d: %s", n.name, result.Code, result.Stderr)
	}
	return result.Stdout, nil
}

// awaitInVM repeats runInVM until the script succeeds.
func (l *Lab) awaitInVM(ctx context.Context, n handBuiltNode, script string) (out string, err error) {
	wait.Until(ctx, 200*time.Millisecond, wait.Forever, func() bool {
		out, err = l.runInVM(ctx, n, script)
		return err == nil
	})
	return out, errors.Join(err, ctx.Err())
}
