//go:build kubernetes

package main

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"
)

const (
	balancedAPI = "127.0.0.1:6444"
	serversFile = agentDir + "/etc/k3s-agent-load-balancer.json"
)

func (m *nodeProcess) startAgent(ctx context.Context) error {
	node, err := m.identity()
	if err != nil {
		return err
	}
	if err := m.startBalancer(ctx, node); err != nil {
		return err
	}
	return m.startNode(ctx, balancedAPI)
}

// startProxyOnly lets a machine that is no Node reach Services. k3s has no such command.
func (m *nodeProcess) startProxyOnly(ctx context.Context) error {
	if err := m.startBalancer(ctx, nodeIdentity{}); err != nil {
		return err
	}
	return m.startProxy(ctx, balancedAPI)
}

// startBalancer waits until a server accepts this node. From then on, balancedAPI leads to a server that answers.
func (m *nodeProcess) startBalancer(ctx context.Context, node nodeIdentity) error {
	host, cluster, err := m.findServer(ctx, node)
	if err != nil {
		return err
	}
	m.ca = cluster.CA

	m.parts.Go(func() (err error) {
		for {
			if err := m.forwardTo(ctx, host); err != nil {
				return err
			}
			if host, _, err = m.findServer(ctx, nodeIdentity{}); err != nil {
				return err
			}
		}
	})
	return nil
}

// findServer asks all known servers at once, and returns the first that answers. Like k3s's agent, it never gives up.
func (m *nodeProcess) findServer(ctx context.Context, node nodeIdentity) (string, clusterInfo, error) {
	type answer struct {
		host    string
		cluster clusterInfo
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	known, _ := os.ReadFile(serversFile) // a new node has none
	hosts := append(strings.Fields(string(known)), m.joinHost())
	answers := make(chan answer, len(hosts))
	for _, host := range hosts {
		go func() {
			_ = retry(ctx, "Waiting to retrieve agent configuration; server is not ready", func() error {
				cluster, err := m.askSupervisor(ctx, host, node)
				if err == nil {
					answers <- answer{host, cluster}
				}
				if errors.Is(err, context.Canceled) {
					return nil
				}
				return err
			})
		}()
	}

	select {
	case first := <-answers:
		return first.host, first.cluster, nil
	case <-ctx.Done():
		return "", clusterInfo{}, ctx.Err()
	}
}

// forwardTo forwards connections to a server while it answers, and notes its list of servers. Then it closes them.
func (m *nodeProcess) forwardTo(ctx context.Context, host string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	listener, err := net.Listen("tcp", balancedAPI)
	if err != nil {
		return err
	}
	defer listener.Close()

	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go forward(ctx, conn, host+":6443")
		}
	}()

	var known []string
	for pause(ctx, time.Second) {
		cluster, err := m.askSupervisor(ctx, host, nodeIdentity{})
		if err != nil {
			break
		}
		if slices.Equal(known, cluster.Servers) {
			continue
		}
		known = cluster.Servers
		if err := writeFileAtomically(serversFile, strings.Join(known, "\n")); err != nil {
			return err
		}
	}
	return nil
}

// forward copies in both directions, until one side or ctx ends.
func forward(ctx context.Context, client net.Conn, address string) {
	defer client.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	server, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	defer server.Close()

	pump := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		cancel()
	}
	go pump(client, server)
	go pump(server, client)
	<-ctx.Done()
}
