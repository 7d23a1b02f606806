package cli

import (
	"net"
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
	"github.com/homeiac/homelab/test/expect"
)

func TestEndpointGetsAWarningUntilItAnswers(t *testing.T) {
	r := newRig(t)
	r.Planned = healthyPlan()
	r.ExternalEndpoint = loopbacktest.Address(t)
	host, _, _ := net.SplitHostPort(r.ExternalEndpoint)
	commands := []string{"apply", "kubeconfig"}

	for _, name := range commands {
		got := r.Run(name)
		expect.Equal(t, "exit code of "+name, got.Code, 0)
		clitest.Contains(t, got.Err, "nothing answers at k3s.endpoint", "k3s: {endpoint: {vip: "+host+"}}")
	}

	listener, err := net.Listen("tcp", r.ExternalEndpoint)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	for _, name := range commands {
		expect.Equal(t, "standard error of "+name, r.Run(name).Err, "")
	}
}

func TestEndpointTimeoutIsNotReportedAsAbsence(t *testing.T) {
	got := endpointWarning("k3s.example.org:6443", &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded})
	expect.Contains(t, got, "did not answer this machine within 2s", "{vip: ADDRESS}")
	expect.Equal(t, "says that nothing answers", strings.Contains(got, "nothing answers"), false)
}
