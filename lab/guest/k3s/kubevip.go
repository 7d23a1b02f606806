package k3s

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/lab/guest/shell"
)

const (
	vipPod      = "kube-vip"
	vipManifest = manifestsDir + "/hl-kube-vip.yaml"
	// VIPLeaseKey is the key in etcd of the lease whose holder has the virtual IP.
	VIPLeaseKey = "/registry/leases/kube-system/homelab-kube-vip"
	// UnreachableVIPFile makes a server keep the virtual IP and its lease, while nothing answers there. A boot removes it.
	UnreachableVIPFile = "/run/vip-silent"
)

// kubeVIP is the pod that gives the virtual IP to the server that holds its lease. It outlives k3s.
type kubeVIP struct {
	address netip.Addr
	iface   string // "" for that of the default route
	// local: it talks to its own server only. Otherwise it reaches any server through the Service
	// kubernetes, and so keeps its lease while its own k3s is stopped.
	local bool
}

// readKubeVIP reads the pod from its manifest; its address is zero without one.
func readKubeVIP(manifest []byte) (k kubeVIP) {
	for decoder := yaml.NewDecoder(bytes.NewReader(manifest)); ; {
		var o struct {
			Spec struct {
				Template struct {
					Spec struct {
						Containers []struct {
							Env []struct{ Name, Value string }
						}
					}
				}
			}
		}
		if decoder.Decode(&o) != nil {
			return k
		}

		for _, c := range o.Spec.Template.Spec.Containers {
			env := map[string]string{}
			for _, e := range c.Env {
				env[e.Name] = e.Value
			}
			k.address, _ = netip.ParseAddr(env["address"])
			k.iface = env["vip_interface"]
			k.local = env["KUBERNETES_SERVICE_HOST"] == "127.0.0.1" && env["KUBERNETES_SERVICE_PORT"] == fmt.Sprint(portAPI)
		}
	}
}

// serveVirtualIP keeps the kube-vip pod in sync with its manifest, and serves the API at the virtual IP while the guest has it.
func (s *server) serveVirtualIP(ctx context.Context, api *http.Server) {
	at := virtualIP{api: api}
	defer at.release()
	for sleep.For(ctx, controllerTick) {
		manifest, _ := s.v.ReadFile(vipManifest) // without it there is no pod
		if k := readKubeVIP(manifest); k.address.IsValid() && (k.iface == "" || s.o.HasInterface(k.iface)) {
			s.o.RunPod(vipPod, fmt.Sprint(k.address, k.local), func(ctx context.Context) { k.run(ctx, s.process) })
		} else {
			s.o.StopPod(vipPod, 15)
		}

		if exists(s.v, UnreachableVIPFile) {
			at.release()
		} else {
			at.serveAt(ctx, s.o.VirtualIP().Addr())
		}
	}
}

// run runs the pod until it stops. A pod that is killed leaves the address on the interface.
func (k kubeVIP) run(ctx context.Context, p *process) {
	lasts := ms(p.o.Settings().NodeGraceMs)
	endpoints := []string{p.storeURL()}
	var client *clientv3.Client
	var renewed time.Time

	for sleep.For(ctx, controllerTick) {
		var leads bool
		var err error
		if client == nil {
			client, err = etcdClient(p.v, endpoints...)
		}
		if err == nil {
			call, cancel := context.WithTimeout(ctx, lasts/5)
			if !k.local && client.Sync(call) == nil {
				endpoints = client.Endpoints()
			}
			if leads, err = (&store{c: client}).acquireLease(call, VIPLeaseKey, p.name, lasts); err != nil {
				client.Close()
				client = nil
			}
			cancel()
		}

		switch {
		case leads:
			renewed = time.Now()
			p.o.SetVirtualIP(netip.PrefixFrom(k.address, k.address.BitLen()))
		case err == nil || time.Since(renewed) > lasts*3/5:
			p.o.SetVirtualIP(netip.Prefix{})
		}
	}

	if client != nil {
		client.Close()
	}
	if shell.SignalExitCode(ctx) != 128+9 {
		p.o.SetVirtualIP(netip.Prefix{})
	}
}
