package k3s

import (
	"errors"
	"net/url"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// A removed member stops its server and keeps its port open.
func TestStoppedEtcdRefusesCallsAndDoesNotPanic(t *testing.T) {
	cfg := embed.NewConfig()
	anyPort := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	cfg.ListenPeerUrls = anyPort
	cfg.ListenClientUrls = anyPort
	cfg.Dir = t.TempDir()
	cfg.UnsafeNoFsync = true
	cfg.EnableGRPCGateway = false
	cfg.LogLevel = "fatal"
	cfg.TickMs = 10
	cfg.ElectionMs = 100

	etcd, err := startGated(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer etcd.Close()
	<-etcd.Server.ReadyNotify()

	conn, err := grpc.NewClient(etcd.Clients[0].Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	status := func() error {
		_, err := etcdserverpb.NewMaintenanceClient(conn).Status(t.Context(), &etcdserverpb.StatusRequest{})
		return err
	}
	if err := status(); err != nil {
		t.Fatal(err)
	}

	etcd.Server.Stop()
	if err := status(); !errors.Is(err, rpctypes.ErrGRPCStopped) {
		t.Errorf("Status after the stop = %v, want %v", err, rpctypes.ErrGRPCStopped)
	}
}
