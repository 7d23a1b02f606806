package cluster

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
)

// admit lets a guest join under its Node's name: it deletes the name's password Secret, unless that matches the guest's password.
func (s *Steps) admit(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	shell, err := s.Guests.Open(ctx, req.GetThrough())
	if err != nil {
		return nil, err
	}
	defer shell.Close()

	node := req.GetMember().GetNode()
	secret, err := readPasswordSecret(ctx, shell, node)
	if err != nil {
		return nil, err
	}
	if secret == nil {
		return step.Done(false, "the cluster has no password for node %s", node), nil
	}

	matches, err := k3s.PasswordMatches(secret, k3s.NewSecret(string(req.GetNodePassword())))
	if err != nil {
		e.Warn("the password Secret of node " + node + " was not deleted, because it cannot be compared: " + err.Error())
	}
	if matches || err != nil {
		return step.Done(false, "node %s keeps its password", node), nil
	}

	if err := deletePassword(ctx, shell, req, e); err != nil {
		return nil, err
	}
	return step.Done(true, "deleted the password of an earlier VM of node %s", node), nil
}

// readPasswordSecret returns the Node's password Secret, or nil if the cluster has none.
func readPasswordSecret(ctx context.Context, shell *guest.Shell, node string) ([]byte, error) {
	res, err := shell.Run(ctx, k3s.SecretScript(node), nil)
	switch {
	case err != nil:
		return nil, err
	case res.Exit != 0:
		return nil, errNoAnswer(errors.New(guest.Tail(res.Stderr, 1)))
	case len(bytes.TrimSpace(res.Stdout)) == 0:
		return nil, nil
	}
	return res.Stdout, nil
}

// deletePassword deletes the password Secret of the request's Node. It waits for a webhook, whose pods may be starting on
// another node.
func deletePassword(ctx context.Context, shell *guest.Shell, req *agentv1.RunRequest, e step.Emit) error {
	node := req.GetMember().GetNode()
	webhook := ""
	return e.Wait(ctx, step.Condition{
		Phase:   action.Of(req.GetStep().GetAction()).Phase,
		Timeout: min(action.WebhookTimeout, action.JoinTimeout(req.GetWant())),
		Pause:   10 * time.Second,
		Check: func(context.Context) (bool, string, error) {
			err := runOnNode(ctx, shell, e, "delete-password", node, k3s.DeleteSecretScript(node))
			if err == nil {
				return true, "", nil
			}
			webhook = k3s.UnreachableWebhook(err.Error())
			if webhook == "" {
				return true, "", err
			}
			return false, "the old node password cannot be deleted while the admission webhook " + webhook + " is down", nil
		},
		OnTimeout: func(string) error {
			bypass := bypassWebhookCommand(ctx, shell, webhook)
			pass := remediation.InGuest(req.GetThrough().GetIdentity().GetGuest(), "to admit requests while the webhook is down", bypass[0], bypass[1:]...)
			return errdefs.Errorf(errdefs.ErrRefused, "the old password of node %s cannot be deleted, because the admission webhook %s does not respond\n"+
				"%v\nwhen the webhook is running again, set its failurePolicy back to Fail in the same way",
				node, webhook, pass.Then(remediation.Apply))
		},
	})
}

// bypassWebhookCommand returns the command that lets requests pass an unreachable webhook. If its configuration cannot be read, a person
// must fill in the name.
func bypassWebhookCommand(ctx context.Context, shell *guest.Shell, webhook string) []string {
	for _, kind := range k3s.WebhookKinds {
		res, _ := shell.Run(ctx, k3s.PageScript(kind.Collection(), ""), nil)
		configurations, _, _ := k3s.ParsePage[k3s.WebhookConfiguration](res.Stdout)
		for _, c := range configurations {
			for _, w := range c.Webhooks {
				if w.Name == webhook {
					return k3s.IgnoreWebhookCommand(kind, c.Metadata.Name, webhook)
				}
			}
		}
	}
	return k3s.IgnoreWebhookCommand(k3s.WebhookKinds[0], "NAME", webhook)
}
