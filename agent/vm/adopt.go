package vm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
)

// adopt takes over an existing VM. It writes the mark into the VM's description and adds this
// agent's SSH key to the guest, and changes nothing else. A guest of ours that Proxmox migrated
// here already has its mark, and gets only the rest. Facts about the guest are read through its
// guest agent, if that answers.
func (s *adoption) adopt(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id, before := req.GetWant().GetIdentity(), req.GetRenamed().GetMark()
	vm, _, err := s.guests.At(ctx, id.GetVmid())
	switch {
	case err != nil:
		return nil, err
	case vm == nil:
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no VM %d on this host", id.GetVmid())
	case !fact.IsYes(vm.GetReadable()):
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the configuration of VM %d cannot be read: %s", id.GetVmid(), vm.GetReadable().GetReason())
	case vm.GetUuid() != id.GetUuid():
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d (%s) now has uuid %s and not %s, so it is not changed; to adopt the VM that is there now: hlctl guests adopt %s",
			id.GetVmid(), vm.GetName(), cmp.Or(vm.GetUuid(), "none"), id.GetUuid(), id.GetGuest())
	case vm.GetMark() != "" && vm.GetMark() != id.GetMark() && vm.GetMark() != before:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d (%s) already has a mark, so it is not changed", id.GetVmid(), vm.GetName())
	}
	adopted := vm.GetMark() != id.GetMark()
	if adopted {
		if err := s.ready(); err != nil {
			return nil, err
		}
		// The digest makes the driver refuse if the configuration has changed since the checks
		// above.
		adopt := &driverv1.AdoptRequest{Identity: id, Digest: vm.GetDigest(), Deadline: step.Remaining(ctx), Replaces: before}
		if before != "" {
			adopt.Name = id.GetGuest()
		}
		if _, err := step.ChangeVM(ctx, s.driver.Adopt, adopt, e); err != nil {
			return nil, err
		}
		if vm, err = s.guests.VM(ctx, id); err != nil {
			return nil, err
		}
	}
	if err := s.restoreUserData(ctx, s.observe(), req.GetWant(), e); err != nil {
		return nil, err
	}
	r := step.Done(adopted, "VM %d (%s) is guest %s", id.GetVmid(), vm.GetName(), id.GetGuest())
	r.Text += "; " + s.learn(ctx, vm, req.GetWant(), r.GetLearned(), e)
	return r, nil
}

// learnLimit is the timeout of each request to an adopted guest.
const learnLimit = 20 * time.Second

// learnScript prints a guest's machine-id and SSH host keys. It changes nothing.
const learnScript = `cat /etc/machine-id
cat /etc/ssh/ssh_host_*_key.pub
exit 0
`

// learn collects what it can from the VM and its guest agent, and authorizes this agent's SSH key
// in the guest. It returns a sentence that says whether the agent can now log in, and what to do if
// it cannot.
func (s *adoption) learn(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant, l *agentv1.Learned, e step.Emit) string {
	id := want.GetIdentity()
	l.Macs, l.Volumes, l.Addresses = vm.GetMacs(), vm.GetVolumes(), vm.GetAddresses()
	if config, err := s.driver.Config(ctx, id); err == nil {
		l.User = ciUser(config)
	}
	again := "; then: hlctl guests adopt " + id.GetGuest()
	agent := s.guests.Agent(vm)
	switch {
	case vm.GetPower() != homelabv1.Power_POWER_RUNNING:
		return "it does not run, so it cannot be checked; start it" + again
	case agent == nil:
		return "its guest agent does not answer, so its SSH host keys are unknown; install and start qemu-guest-agent in it" + again
	}
	sh, err := guest.OpenAgent(ctx, agent, id)
	if err != nil {
		return "it cannot be checked: " + err.Error() + again
	}
	run := func(script string) (guest.Result, error) {
		ctx, cancel := context.WithTimeout(ctx, learnLimit)
		defer cancel()
		return sh.Run(ctx, script, nil)
	}
	res, err := run(learnScript)
	if err != nil {
		return "it cannot be checked: " + err.Error() + again
	}
	for line := range strings.Lines(string(res.Stdout)) {
		words := strings.Fields(line)
		switch {
		case len(words) == 1 && len(words[0]) == 32 && strings.Trim(words[0], "0123456789abcdef") == "":
			l.MachineId = words[0]
		case len(words) >= 2 && slices.Contains([]string{"ssh-ed25519", "ssh-rsa", "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521"}, words[0]):
			l.HostKeys = append(l.HostKeys, words[0]+" "+words[1])
		}
	}
	if len(l.GetHostKeys()) == 0 {
		return "it has no SSH host keys, so it cannot be checked; install and start an SSH server in it" + again
	}
	reached := proto.CloneOf(want)
	reached.HostKeys, reached.User = l.GetHostKeys(), cmp.Or(l.GetUser(), want.GetUser())
	if s.logsIn(ctx, vm, reached) == nil {
		return "this agent can log in over SSH"
	}
	_ = e.Call(step.CallGuest, []string{"authorize", reached.GetUser()}, func() (int, error) {
		res, err = run(s.guests.Keys.AuthorizeScript(reached.GetUser()))
		return res.Exit, err
	})
	if user := strings.TrimSpace(string(res.Stdout)); err == nil && res.Exit == 0 && user != "" {
		l.User, reached.User = user, user
	}
	if err := s.awaitLogin(ctx, vm, reached, e); err != nil {
		return fmt.Sprintf("this agent cannot log in over SSH (%v); add this line to ~%s/.ssh/authorized_keys in the guest: %s", err, reached.GetUser(), s.guests.Keys.AgentLine())
	}
	return "this agent's key was added to ~" + reached.GetUser() + "/.ssh/authorized_keys in it"
}

// penaltyLimit is how long sshd may drop the connections of a host whose logins have failed. OpenSSH does that since
// version 9.8 (PerSourcePenalties), for 15 s or more.
const penaltyLimit = time.Minute

// awaitLogin is logsIn, but waits while the guest drops the connection.
func (s *adoption) awaitLogin(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant, e step.Emit) error {
	return e.Wait(ctx, step.Waiting{
		Phase: "adopting", Limit: penaltyLimit, Overdue: errors.New,
		Check: func(ctx context.Context) (bool, string, error) {
			err := s.logsIn(ctx, vm, want)
			if failure, ok := errors.AsType[*guest.SSHError](err); ok && failure.Why == guest.Broken {
				return false, "its sshd drops connections after the logins without a key", nil
			}
			return true, "", err
		},
	})
}

// logsIn returns nil if this agent can log in to the guest and become root, and the reason
// otherwise.
func (s *adoption) logsIn(ctx context.Context, vm *homelabv1.VirtualMachine, want *homelabv1.GuestWant) error {
	ctx, cancel := context.WithTimeout(ctx, learnLimit)
	defer cancel()
	t, err := s.guests.Target(want, vm.GetAddresses())
	if err != nil {
		return err
	}
	sh, err := guest.Open(ctx, t, nil, nil, guest.Who{})
	if err != nil {
		return err
	}
	defer sh.Close()
	res, err := sh.Run(ctx, ":", nil)
	if err != nil {
		return err
	}
	return res.Check("become root")
}

// ciUser returns the cloud-init user from a VM's configuration.
func ciUser(config []byte) string {
	for line := range strings.Lines(string(config)) {
		if strings.HasPrefix(line, "[") {
			break // start of a snapshot or pending section
		}
		if user, ok := strings.CutPrefix(line, "ciuser:"); ok {
			return strings.TrimSpace(user)
		}
	}
	return ""
}
