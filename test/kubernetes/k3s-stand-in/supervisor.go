//go:build kubernetes

package main

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver"
)

// k3s's supervisor shares the port of the API server. The upstream API server needs that port for itself.
const supervisorPort = ":9345"

// clusterInfo is what a supervisor tells a node.
type clusterInfo struct {
	CA      authority
	Servers []string // their addresses
}

// supervisor lets nodes join. It starts once its API server is ready.
type supervisor struct {
	password, agentPassword string

	ca   authority
	etcd *etcdserver.EtcdServer
	kube api
}

func (s *supervisor) serve(ctx context.Context) error {
	handle := func(w http.ResponseWriter, r *http.Request) { s.answer(ctx, w, r) }
	server := &http.Server{Addr: supervisorPort, Handler: http.HandlerFunc(handle)}
	context.AfterFunc(ctx, func() { server.Close() })
	return server.ListenAndServe()
}

func (s *supervisor) answer(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	if !s.isAuthorized(ctx, r) {
		http.Error(w, "not authorized", http.StatusUnauthorized)
		return
	}
	if node := (nodeIdentity{r.Header.Get("k3s-Node-Name"), r.Header.Get("k3s-Node-Password")}); node.name != "" {
		if err := s.kube.admitNode(ctx, node); err != nil {
			pause(ctx, 5*time.Second) // each attempt costs a scrypt
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
	}

	info := clusterInfo{CA: s.ca}
	for _, m := range s.etcd.Cluster().Members() {
		info.Servers = append(info.Servers, strings.TrimSuffix(strings.TrimPrefix(m.PeerURLs[0], "https://"), ":2380"))
	}
	_ = json.NewEncoder(w).Encode(info) // the node asks again
}

// askSupervisor asks the server at host. That checks the Node's password, unless node is empty.
func (c config) askSupervisor(ctx context.Context, host string, node nodeIdentity) (clusterInfo, error) {
	var info clusterInfo
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+host+supervisorPort, nil)
	if err != nil {
		return info, err
	}
	request.SetBasicAuth(c.args[0], c.password)
	request.Header.Set("k3s-Node-Name", node.name)
	request.Header.Set("k3s-Node-Password", node.password)
	client := &http.Client{Timeout: 3 * time.Second}
	if node.name != "" {
		client.Timeout = 20 * time.Second // the server may wait for a webhook
	}
	err = exchange(client, request, &info)
	return info, err
}
