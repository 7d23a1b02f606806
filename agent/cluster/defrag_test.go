package cluster

import (
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/agent/cluster/etcdtest"
	"github.com/homeiac/homelab/agent/guest/guesttest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

func TestEtcdMemberKeepsVoteOnlyWithNoSpaceAlarm(t *testing.T) {
	for _, c := range []struct {
		errors, alarms []string
		votes          bool
	}{
		{nil, nil, true},
		{[]string{"memberID:1 alarm:NOSPACE "}, []string{"NOSPACE"}, true},
		{[]string{"memberID:1  alarm:CORRUPT"}, []string{"CORRUPT"}, false},
		{[]string{"memberID:1 alarm:CORRUPT", "memberID:2 alarm:NOSPACE"}, []string{"CORRUPT", "NOSPACE"}, false},
		{[]string{"something else", "memberID:2 alarm:NOSPACE"}, []string{"NOSPACE"}, false},
	} {
		s := statusOf(&clientv3.StatusResponse{Errors: c.errors})
		votes := fact.IsYes(k3s.EtcdMemberHealth(&homelabv1.EtcdMember{Healthy: s.healthy}))
		if !slices.Equal(s.alarms, c.alarms) {
			t.Errorf("%q: alarms = %v, want %v", c.errors, s.alarms, c.alarms)
		}
		if votes != c.votes {
			t.Errorf("%q: votes = %v, want %v", c.errors, votes, c.votes)
		}
		if got, want := fact.IsYes(s.healthy), c.errors == nil; got != want {
			t.Errorf("%q: healthy = %v, want %v", c.errors, got, want)
		}
	}
}

func TestOlderEtcdQuotaComesFromConfig(t *testing.T) {
	config := k3s.Reading[string]{Known: true, Value: "etcd-arg: [quota-backend-bytes=4096]"}
	if s := fillQuota(&homelabv1.EtcdSpace{}, config); s.GetQuotaBytes() != 4096 {
		t.Errorf("etcd 3.5: quota bytes = %v, want 4096", s.GetQuotaBytes())
	}
	if s := fillQuota(&homelabv1.EtcdSpace{QuotaBytes: 1024}, config); s.GetQuotaBytes() != 1024 {
		t.Errorf("a k3s that has not read its new file: %v", s)
	}
	if s := fillQuota(&homelabv1.EtcdSpace{}, k3s.Reading[string]{}); s != nil {
		t.Errorf("an unknown configuration: %v", s)
	}
}

func TestDefragNeedsSpaceAndLeavesCorruptRaised(t *testing.T) {
	ca := etcdtest.NewCA(t)
	etcd := etcdtest.StartServer(t, ca)
	s, want, srv := newGuest(t, func(c sshtest.Command) int {
		if script, _ := guesttest.Script(c); script == k3s.EtcdFilesScript {
			ca.PrintFiles(c.Stdout)
			return 0
		}
		_, _ = c.Stdout.Write([]byte("@@hl begin room\n/dev/sda1 100 99 1 99% /\n@@hl end room 0\n"))
		return 0
	})
	srv.Lock()
	srv.Forward = map[string]string{"127.0.0.1": etcd}
	srv.Unlock()
	quiet := func(*homelabv1.Event) {}
	_, err := s.defrag(t.Context(), &agentv1.RunRequest{Want: want}, quiet)
	expect.ErrorOf(t, "with 1 KiB free", err, errdefs.ErrRefused, "larger disk")

	sh, err := s.Guests.Open(t.Context(), want)
	if err != nil {
		t.Fatal(err)
	}
	defer sh.Close()
	m, err := openEtcd(t.Context(), sh)
	if err != nil {
		t.Fatal(err)
	}
	defer m.close()
	for _, alarm := range []etcdserverpb.AlarmType{etcdserverpb.AlarmType_NOSPACE, etcdserverpb.AlarmType_CORRUPT} {
		raise := &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: alarm}
		if _, err := etcdserverpb.NewMaintenanceClient(m.client.ActiveConnection()).Alarm(t.Context(), raise); err != nil {
			t.Fatal(err)
		}
	}
	v := m.readView(t.Context())
	if got, want := v.GetAlarms(), []string{"CORRUPT", "NOSPACE"}; !slices.Equal(got, want) {
		t.Errorf("with both alarms: alarms = %q, want %q", got, want)
	}
	if v.GetSpace().GetUsedBytes() == 0 {
		t.Error("with both alarms: space used bytes = 0, want more")
	}
	if checkCanPauseMember(v, true) == nil {
		t.Error("with both alarms: a member may pause, want a refusal")
	}
	changed, err := m.disarmNoSpace(t.Context(), quiet)
	if err != nil {
		t.Fatalf("disarm: %v", err)
	}
	if !changed {
		t.Error("disarm: changed = false, want true")
	}
	if alarms := m.readView(t.Context()).GetAlarms(); !slices.Equal(alarms, []string{"CORRUPT"}) {
		t.Errorf("alarms afterwards: %q", alarms)
	}
}
