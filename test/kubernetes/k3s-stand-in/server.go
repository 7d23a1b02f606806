//go:build kubernetes

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
)

const localAPI = "127.0.0.1:6443"

// startServer starts etcd, the control plane, the supervisor and the server's own Node.
func (m *nodeProcess) startServer(ctx context.Context) (err error) {
	if m.ca, err = m.findAuthority(ctx); err != nil {
		return err
	}
	if err := errors.Join(m.writeCredentials(), os.RemoveAll(resetFlag)); err != nil {
		return err
	}

	etcd, err := openEtcd(ctx, m.config, m.ca)
	if err != nil {
		return err
	}
	m.parts.Go(func() error {
		promoteLearners(ctx, etcd.Server)
		etcd.Server.Stop()
		return nil
	})
	if err := retry(ctx, "Waiting for etcd", func() error { return storeBootstrap(ctx, etcd.Server, m.config, m.ca) }); err != nil {
		return err
	}
	if err := reconcilePasswd(ctx, etcd.Server, m.config); err != nil {
		return err
	}

	kube, err := m.startControlPlane(ctx)
	if err != nil {
		return err
	}

	s := &supervisor{password: m.password, agentPassword: m.agentPassword, ca: m.ca, etcd: etcd.Server, kube: kube}
	m.parts.Go(func() error { return s.serve(ctx) })
	m.parts.Go(func() error { return m.markServer(ctx, kube, etcd.Config().Name) })
	m.parts.Go(func() error { return m.deployAddOns(ctx) })
	return m.startNode(ctx, localAPI)
}

func (m *nodeProcess) findAuthority(ctx context.Context) (authority, error) {
	switch {
	case exists(caName + ".crt"):
		return loadAuthority()
	case m.Server == "":
		return newAuthority()
	}
	cluster, err := m.askSupervisor(ctx, m.joinHost(), nodeIdentity{})
	return cluster.CA, err
}

func (m *nodeProcess) writeCredentials() error {
	hosts := append([]string{"127.0.0.1", "10.43.0.1", m.Address.String()}, m.flags["tls-san"]...)
	token := fmt.Sprintf("K10%s::server:%s\n", hash(m.ca.Cert), m.password)
	return errors.Join(
		m.ca.save(caName),
		m.ca.issue(tlsDir+"/serving-kube-apiserver", userSubject("kube-apiserver"), hosts...),
		m.ca.issueKubeconfig(adminKubeconfig, localAPI, adminName, userSubject("system:admin", "system:masters")),
		writeFileAtomically(serverDir+"/token", token),
		writeFileAtomically(serverDir+"/node-token", token),
		m.writeAgentToken(),
	)
}

// writeAgentToken writes the token for agents. By default, that file is a link to the token for servers.
func (m *nodeProcess) writeAgentToken() error {
	const file = serverDir + "/agent-token"
	if m.agentPassword == m.password {
		return errors.Join(os.RemoveAll(file), os.Symlink(serverDir+"/token", file))
	}
	return writeFileAtomically(file, fmt.Sprintf("K10%s::node:%s\n", hash(m.ca.Cert), m.agentPassword))
}

func (m *nodeProcess) startControlPlane(ctx context.Context) (api, error) {
	m.spawn(ctx, "kube-apiserver", "--advertise-address="+m.Address.String(), "--service-cluster-ip-range=10.43.0.0/16",
		"--etcd-servers=https://127.0.0.1:2379", "--etcd-cafile="+etcdTLS.TrustedCAFile, "--etcd-certfile="+etcdTLS.CertFile, "--etcd-keyfile="+etcdTLS.KeyFile,
		"--tls-cert-file="+tlsDir+"/serving-kube-apiserver.crt", "--tls-private-key-file="+tlsDir+"/serving-kube-apiserver.key",
		"--client-ca-file="+caName+".crt", "--anonymous-auth=false", "--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction",
		"--service-account-issuer=k3s-stand-in", "--service-account-key-file="+caName+".key", "--service-account-signing-key-file="+caName+".key",
		"--kubelet-client-certificate="+adminName+".crt", "--kubelet-client-key="+adminName+".key", "--kubelet-preferred-address-types=InternalIP",
		"--allow-privileged=true", "--enable-aggregator-routing=true", m.bootstrapTokenFlag())

	kube, err := newAPI()
	if err != nil {
		return kube, err
	}
	if err := retry(ctx, "Waiting for the API server", func() error { return kube.call(ctx, http.MethodGet, "/readyz", "", nil) }); err != nil {
		return kube, err
	}
	if err := retry(ctx, "Waiting to admit bootstrap tokens", func() error { return kube.permitReadyz(ctx) }); err != nil {
		return kube, err
	}

	// The leases keep their default times, because a rollout must cope with a change of leader. k3s exits when it loses
	// a lease. Here only that program starts again, so that a busy machine fails no test.
	for _, program := range []string{"kube-controller-manager", "kube-scheduler"} {
		m.parts.Go(func() error {
			return retry(ctx, program, func() error { return command(ctx, program, "--kubeconfig="+adminKubeconfig, "--secure-port=0").Run() })
		})
	}
	return kube, nil
}

const serverMarks = `{"metadata": {
	"labels": {"node-role.kubernetes.io/control-plane": "true", "node-role.kubernetes.io/etcd": "true"},
	"annotations": {"etcd.k3s.cattle.io/node-name": %q, "etcd.k3s.cattle.io/node-address": %q}}}`

// markServer gives the server's Node its roles and its password. As in k3s, a wrong password stops no server.
func (m *nodeProcess) markServer(ctx context.Context, kube api, etcdName string) error {
	node, err := m.identity()
	if err != nil {
		return err
	}

	return retry(ctx, "Waiting to mark this server's Node", func() error {
		if err := kube.call(ctx, http.MethodPatch, "/api/v1/nodes/"+m.Name, fmt.Sprintf(serverMarks, etcdName, m.Address), nil); err != nil {
			return err
		}
		err := kube.admitNode(ctx, node)
		if errors.Is(err, errWrongPassword) {
			log.Printf("Deferred node password secret validation failed: %v", err)
			return nil
		}
		return err
	})
}
