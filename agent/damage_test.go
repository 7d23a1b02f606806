package agent

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/daemon"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/enrol"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/test/expect"
)

// Each damaged file of the agent heals with one line in the log, or gives one message with a command that repairs it.
func TestDamagedFileHealsOrNamesItsFix(t *testing.T) {
	p := newFleet(t)
	at := p.serveEnrolment(&enroller{issueAs: pki.Identity{Role: pki.RoleAgent, Name: "pve1"}, list: p.revocationList(5, "abc")})
	const heals, reenrol, newSnapshot = "", "hlctl hosts add root@127.0.0.1 --replace", "hlctl k3s snapshot"
	files := map[string]string{
		"fence.json": heals, "controllers.json": heals, "ssh_key": heals, "hostkeys/home_k3s-1_1": heals, "intents/201.json": heals,
		"driver/calls/qm-1-1.run": heals, "life.json": heals, "snapshots/one.json": heals,
		"snapshots/one.db": newSnapshot, "snapshots/one.token": newSnapshot,
		"ca.crt": reenrol, "agent.crt": reenrol, "agent.key": reenrol, "revocations.pem": reenrol, "gossip.keys": reenrol,
	}
	damages := map[string]func([]byte) []byte{
		"empty":     func([]byte) []byte { return nil },
		"cut short": func(b []byte) []byte { return b[:len(b)/2] },
		"garbage":   func(b []byte) []byte { return bytes.Repeat([]byte("\x00\xff~"), 30) },
	}

	for name, repair := range files {
		for how, damage := range damages {
			t.Run(name+" "+how, func(t *testing.T) {
				t.Parallel()
				a := newEnrolledAgent(t, at, p.token(pki.RoleAgent))
				file := filepath.Join(a.cfg.State, name)
				data, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				a.writeStateFile(name, string(damage(data)))

				said, err := a.start()
				if repair == reenrol != errors.Is(err, errdefs.ErrInvalid) {
					t.Fatalf("start: got %v, want ErrInvalid if and only if an enrolment is needed; log:\n%v", err, said)
				}
				if repair != reenrol && (err != nil || strings.Count(said, "\n") != 1) {
					t.Fatalf("start: got %v, want success with one line in the log:\n%v", err, said)
				}
				if err != nil {
					said += err.Error()
				}
				if strings.Count(said, " damaged")+strings.Count(said, `"damaged`) != 1 {
					t.Errorf("want the damage named once in:\n%v", said)
				}
				expect.Contains(t, said, file, repair)

				if repair == newSnapshot {
					return
				}
				if repair == reenrol {
					a.enrol() // as hlctl hosts add does on the host
				}
				said, err = a.start()
				if err != nil {
					t.Fatalf("afterwards: %v", err)
				}
				if said != "" {
					t.Errorf("afterwards: log = %q, want none", said)
				}
				list, err := a.service.cluster.Snapshots.List()
				if err != nil {
					t.Fatalf("after the repair: %v", err)
				}
				if len(list) != 1 {
					t.Errorf("after the repair: snapshots = %v, want 1", list)
				}
				if got := a.trust.creds.Revocations().Number(); got != 5 {
					t.Errorf("after the repair: revocations number = %v, want 5", got)
				}
			})
		}
	}
}

// enrolledAgent is an agent that has one state file of each kind.
type enrolledAgent struct {
	t       *testing.T
	request enrol.Request
	cfg     Config
	trust   *trust
	service *Service
}

func newEnrolledAgent(t *testing.T, controller, token string) *enrolledAgent {
	t.Helper()
	dir := t.TempDir()
	a := &enrolledAgent{t: t, request: enrol.Request{
		Controller: controller, Token: token, Config: filepath.Join(dir, "agent.yaml"), State: filepath.Join(dir, "state"), Advertise: "127.0.0.1", Out: new(bytes.Buffer),
	}}
	a.enrol()
	var err error
	if a.cfg, err = LoadConfig(a.request.Config); err != nil {
		t.Fatal(err)
	}

	page := make([]byte, 512)
	sum := sha256.Sum256(page)
	for name, text := range map[string]string{
		"fence.json": `{"fleet":"home","epoch":"2","run":"7"}`, "controllers.json": "[ ]", "intents/201.json": `{"identity":{"vmid":201}}`,
		"driver/calls/qm-1-1.run": `{"pid":1}`, "snapshots/one.json": `{"name":"one","bytes":"544"}`, "snapshots/one.db": string(page) + string(sum[:]),
		"snapshots/one.token": "K10" + strings.Repeat("a", 64) + "::server:secret\n",
	} {
		a.writeStateFile(name, text)
	}

	said, err := a.start()
	if err != nil {
		t.Fatalf("without damage: %v", err)
	}
	if said != "" {
		t.Fatalf("without damage: log = %q, want none", said)
	}
	if _, err := a.service.guests.Keys.MakeHostKey("home", "k3s-1", 1); err != nil {
		t.Fatal(err)
	}
	return a
}

func (a *enrolledAgent) enrol() {
	a.t.Helper()
	if err := Enrol(a.t.Context(), a.request); err != nil {
		a.t.Fatal(err)
	}
}

func (a *enrolledAgent) writeStateFile(name, text string) {
	a.t.Helper()
	file := filepath.Join(a.cfg.State, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		a.t.Fatal(err)
	}
}

// start reads the state as Agent.Run does, and returns the warnings in the log.
func (a *enrolledAgent) start() (said string, err error) {
	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn}))
	if a.trust, err = openState(a.t.Context(), a.cfg, log); err == nil {
		a.service, err = NewService(a.cfg, "home", nil, log)
	}
	if err == nil {
		_, err = gossip.ReadKeys(a.cfg.GossipKeys)
		daemon.RecordStart(a.cfg.State, log)
	}
	return out.String(), err
}
