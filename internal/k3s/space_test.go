package k3s

import "testing"

func TestTheQuotaIsReadFromEtcdArg(t *testing.T) {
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

func TestAVoterPausesOnlyIfWaitingForAnotherWouldNotHelp(t *testing.T) {
	for _, c := range []struct {
		voters, healthy int
		full, want      bool
	}{
		{1, 1, false, true},
		{2, 2, false, true},
		{3, 3, false, true},
		{5, 4, false, true},
		{3, 2, false, false},
		{3, 2, true, true},
		{3, 1, true, false},
	} {
		if got, why := CanPause(c.voters, c.healthy, c.full); got != c.want {
			t.Errorf("%+v: %v (%s)", c, got, why)
		}
	}
}
