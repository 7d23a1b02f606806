package k3s

import "testing"

func TestQuotaIsReadFromEtcdArg(t *testing.T) {
	for config, want := range map[string]int64{
		"":                                   2 << 30,
		"etcd-arg: [heartbeat-interval=500]": 2 << 30,
		"etcd-arg: quota-backend-bytes=0":    2 << 30,
		"etcd-arg: quota-backend-bytes=-1":   -1,
		"etcd-arg: [quota-backend-bytes=1, --quota-backend-bytes=8589934592]":     8 << 30,
		"etcd-arg: [quota-backend-bytes=1]\netcd-arg+: [quota-backend-bytes=512]": 512,
	} {
		if got := QuotaIn(config); got != want {
			t.Errorf("%q: quota %d, want %d", config, got, want)
		}
	}
}

func TestVoterPausesOnlyIfWaitingWouldNotHelp(t *testing.T) {
	for _, c := range []struct {
		voters, healthy int
		full, want      bool
	}{
		{voters: 1, healthy: 1, full: false, want: true},
		{voters: 2, healthy: 2, full: false, want: true},
		{voters: 3, healthy: 3, full: false, want: true},
		{voters: 5, healthy: 4, full: false, want: true},
		{voters: 3, healthy: 2, full: false, want: false},
		{voters: 3, healthy: 2, full: true, want: true},
		{voters: 3, healthy: 1, full: true, want: false},
	} {
		if got, why := CanPause(c.voters, c.healthy, c.full); got != c.want {
			t.Errorf("CanPause = %t (%s), want %+v", got, why, c)
		}
	}
}
