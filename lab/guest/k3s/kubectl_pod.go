package k3s

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

const (
	// annoHost and annoMTU exist only in the lab. They say where a Node's packets pass, and how large they can be.
	annoHost = "lab.homelab/host"
	annoMTU  = "lab.homelab/mtu"

	vxlanBytes  = 50  // what VXLAN adds to a packet
	smallPacket = 200 // bytes
)

// pods returns the pods of a namespace that have those labels.
func (k *kube) pods(ctx context.Context, namespace, selector string) ([]pod, error) {
	pods, err := fetchObject[list[pod]](ctx, k, "/api/v1/namespaces/"+namespace+"/pods?labelSelector="+url.QueryEscape(selector))
	return pods.Items, err
}

// deletePods implements "delete pods -l SELECTOR".
func (k *kube) deletePods(ctx context.Context) error {
	pods, err := k.pods(ctx, k.namespace, k.selector)
	for _, p := range pods {
		_, err := k.call(ctx, http.MethodDelete, p.path(), nil)
		if err != nil && !hasCode(err, http.StatusNotFound) { // a drain may have been faster
			return err
		}
		k.c.Printf("pod %q deleted\n", p.Meta.Name)
	}
	return err
}

// scale implements "scale deployment NAME --replicas=N".
func (k *kube) scale(ctx context.Context, w []string) error {
	res, names := parseResource(w)
	if res != "deployments" || len(names) != 1 {
		return errUnsupported
	}
	replicas, err := strconv.ParseUint(k.replicas, 10, 16)
	if err != nil {
		return fmt.Errorf("--replicas: %w", err)
	}

	var patch deploymentPatch
	patch.Spec.Replicas = new(uint16(replicas))
	if _, err := k.call(ctx, http.MethodPatch, k.path(res)+"/"+names[0], patch); err != nil {
		return err
	}
	k.c.Printf("deployment.apps/%s scaled\n", names[0])
	return nil
}

// exec implements "exec POD -- COMMAND" for the commands of hlctl selftest. No packet is sent: their outcome follows from the
// MTUs of the Nodes and of their hosts.
func (k *kube) exec(ctx context.Context, w []string) error {
	if len(w) < 2 {
		return errUnsupported
	}

	pods, err := k.pods(ctx, k.namespace, "")
	if err != nil {
		return err
	}
	i := slices.IndexFunc(pods, func(p pod) bool { return p.Meta.Name == w[0] })
	if i < 0 {
		return apiFailure(http.StatusNotFound, "NotFound", fmt.Sprintf("pods %q not found", w[0]))
	}
	own, err := k.node(ctx, pods[i].Spec.Node)
	if err != nil {
		return err
	}

	command := strings.Join(w[1:len(w)-1], " ")
	last := w[len(w)-1]
	switch command {
	case "cat /sys/class/net/eth0/mtu":
		if last != "/etc/resolv.conf" {
			return errUnsupported
		}
		k.c.Printf("%d\nsearch %s.svc.cluster.local svc.cluster.local cluster.local\nnameserver 10.43.0.10\noptions ndots:5\n", own.mtu()-vxlanBytes, k.namespace)
		return nil
	case "timeout 5 wget -q -O /dev/null":
		u, err := url.Parse(last)
		if err != nil {
			return err
		}
		targets := slices.DeleteFunc(pods, func(p pod) bool { return p.Status.Address != u.Hostname() })
		return k.simulatePodConnection(ctx, own, targets, u.Path == "/large")
	case "timeout 5 nslookup":
		if last != "kubernetes.default.svc.cluster.local" {
			return k.exitCodeError(1)
		}
		dns, err := k.pods(ctx, "kube-system", "k8s-app=kube-dns")
		if err != nil {
			return err
		}
		return k.simulatePodConnection(ctx, own, dns, false)
	}
	return errUnsupported
}

// simulatePodConnection returns the result of a command that connects to the first of the pods. The command times out if packets are lost.
func (k *kube) simulatePodConnection(ctx context.Context, from node, pods []pod, fullSize bool) error {
	const timedOut = 143
	if len(pods) == 0 {
		return k.exitCodeError(timedOut)
	}
	to, err := k.node(ctx, pods[0].Spec.Node)
	if err != nil || to.Meta.Name == from.Meta.Name {
		return err
	}

	size := smallPacket
	if fullSize {
		size = min(from.mtu(), to.mtu())
	}
	for _, n := range []node{from, to} {
		passes, err := k.o.FitsPathMTU(n.Meta.Annotations[annoHost], size)
		if err != nil {
			return err
		}
		if !passes || !n.isReady() {
			return k.exitCodeError(timedOut)
		}
	}
	return nil
}

func (k *kube) exitCodeError(code int) error {
	fmt.Fprintln(k.c.Stderr, "command terminated with exit code", code)
	return errAlreadyPrinted
}

// mtu returns that of the Node's first network card, in bytes.
func (n node) mtu() int {
	if mtu, _ := strconv.Atoi(n.Meta.Annotations[annoMTU]); mtu > 0 {
		return mtu
	}
	return 1500
}
