package agent

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

func TestWorkerKeepsTheServerTokenOnlyIfThatCuresItsJoin(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
		l.mustRun(1, a)
		l.mustRun(2, a)
	}
	l.mustRun(1, initStep)

	through := l.joinThroughFirstServer()
	login := "K10" + joinCA(through) + "::"
	withUnknownToken := func(r *agentv1.RunRequest) {
		r.K3S.Role = homelabv1.Role_ROLE_AGENT
		r.Want.JoinTimeout = durationpb.New(8 * time.Second)
		r.BootstrapToken = []byte(login + "abcdef.0123456789abcdef")
	}

	_, err := l.runStep(2, joinStep, through, withUnknownToken, func(r *agentv1.RunRequest) { r.Token = []byte(login + "server:wrong") })
	expect.ErrorText(t, "a join with two wrong tokens", err, "the token was refused")
	l.runInGuest(2, "grep ::abcdef. "+k3s.TokenPath)

	l.run++
	joined := l.mustRun(2, joinStep, through, withUnknownToken)
	expect.Contains(t, fmt.Sprint(joined.events), "this worker gets the server token", "the join with a bootstrap token failed")
	l.runInGuest(2, "grep ::server: "+k3s.TokenPath)
}
