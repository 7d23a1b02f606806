package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	facts "github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/version"
)

// checkDoc is one check of the doctor in JSON.
type checkDoc struct {
	Check    string   `json:"check"`
	OK       bool     `json:"ok"`
	Text     string   `json:"text"`
	Problems []string `json:"problems"`
}

func doctorCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "Check everything, and say what to type", Args: cobra.NoArgs,
		Long: `doctor checks the controller, the hosts, their clocks and storages, the guests, the
cluster's quorum, the certificates, the versions and Proxmox's firewall. For each
problem it says what to type. It changes nothing.

Exit code 0 when all is well, 3 when something is not, 1 when no controller answers.`,
		Example: "  hlctl doctor\n  hlctl doctor -o json | jq '.[] | select(.ok | not)'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			docs, err := runChecks(cmd.Context(), env)
			if err != nil {
				return err
			}
			err = env.Print(docs, func() { showChecks(env.Terminal, docs) })
			if err == nil && slices.ContainsFunc(docs, func(d checkDoc) bool { return !d.OK }) {
				return &exit.Error{Code: exit.Partial}
			}
			return err
		},
	}
}

func runChecks(ctx context.Context, env *command.Env) ([]checkDoc, error) {
	c, err := env.Connect(ctx)
	if err != nil {
		return nil, err
	}
	program := c.Program
	c.Close()
	resp, err := env.Status(ctx, true, true)
	if err != nil {
		return nil, err
	}
	var docs []checkDoc
	check := func(name, well string, problems []string) {
		docs = append(docs, checkDoc{name, len(problems) == 0, well, append([]string{}, problems...)})
	}
	var enabled []*homelabv1.HostStatus
	for _, h := range resp.GetHosts() {
		if hosts.State(h) != "disabled" {
			enabled = append(enabled, h)
		}
	}
	check("controller", program.GetName()+" answers, "+program.GetVersion(), nil)
	check("versions", "all programs have "+version.String(), otherVersions(program.GetVersion(), enabled))
	check("hosts", terminal.Plural(len(enabled), "host is", "hosts are")+" online", problemsOf(enabled, func(h *homelabv1.HostStatus) string {
		if state := hosts.State(h); state != "online" {
			text := fmt.Sprintf("%s is %s%s", h.GetName(), state, bracketed(h.GetReason()))
			if strings.Contains(text, "hlctl ") || strings.Contains(text, "on the host: ") {
				return text
			}
			return text + "; if it is on, run there: systemctl status hl-agent"
		}
		return ""
	}))
	check("clocks", "all agree", problemsOf(enabled, func(h *homelabv1.HostStatus) string {
		if ms := h.GetClockOffsetMs(); hosts.Answers(h) && (ms > maxOffset || ms < -maxOffset) {
			return fmt.Sprintf("the clock of %s is wrong by %.1f s; on the host: timedatectl, then systemctl restart chrony", h.GetName(), float64(ms)/1000)
		}
		return ""
	}))
	used := map[[2]string]bool{} // by host and storage
	for _, g := range allGuests(resp) {
		for _, d := range disksOf(g) {
			used[[2]string{g.GetHost(), d.Storage}] = true
		}
	}
	check("storages", "all are active and have free space", problemsOf(enabled, func(h *homelabv1.HostStatus) string { return badStorages(h, used) }))
	check("guests", terminal.Plural(len(resp.GetGuests()), "guest has", "guests have")+" no problem", problemsOf(resp.GetGuests(), func(g *controllerv1.GuestStatus) string {
		switch h := healthText(g); {
		case stoppedOnPurpose(g):
			return g.GetName() + " is stopped " + reasonText(g)
		case h == "healthy" || h == "standby":
			return ""
		case slices.ContainsFunc(enabled, func(on *homelabv1.HostStatus) bool { return on.GetName() == g.GetHost() && !hosts.Answers(on) }):
			return fmt.Sprintf("%s cannot be checked, because its host %s does not answer; when that is back: hlctl apply", g.GetName(), g.GetHost())
		case strings.Contains(g.GetReason(), "hlctl "):
			return fmt.Sprintf("%s is %s: %s", g.GetName(), h, g.GetReason())
		default:
			return fmt.Sprintf("%s is %s%s; to repair it: hlctl apply; to see why: hlctl why %[1]s", g.GetName(), h, bracketed(g.GetReason()))
		}
	}))
	if cluster := resp.GetCluster(); cluster != nil {
		check("cluster", votersText(cluster), clusterProblems(resp))
	}
	check("certificates", "all are valid, and renewed in time", problemsOf(resp.GetEnding(), func(s *controllerv1.CertificateStatus) string {
		return fmt.Sprintf("the certificate of %s@%s expires %s; see: hlctl trust", s.GetRole(), s.GetName(), terminal.Day(terminal.Time(s.GetNotAfter()), false))
	}))
	check("firewall", "no port of homelab was found closed", hosts.Firewalls(ctx, env.Now(), enabled))
	if resp.GetPaused() != "" {
		check("changes", "", []string{"paused: " + withNext(resp.GetPaused(), "hlctl resume")})
	}
	return docs, nil
}

const (
	// maxOffset is the clock offset, in milliseconds, above which a host gets no steps that involve etcd.
	maxOffset = 1000
	// leastFree is the share of a storage that should stay free, in percent.
	leastFree = 10
)

// problemsOf collects the non-empty results of wrong for the elements of a list.
func problemsOf[T any](list []T, wrong func(T) string) (problems []string) {
	for _, one := range list {
		if text := wrong(one); text != "" {
			problems = append(problems, text)
		}
	}
	return problems
}

func otherVersions(controller string, list []*homelabv1.HostStatus) []string {
	problems := problemsOf(list, func(h *homelabv1.HostStatus) string {
		if h.GetVersion() != "" && h.GetVersion() != controller {
			return fmt.Sprintf("the agent of %s has %s, the controller %s; hlctl hosts upgrade", h.GetName(), h.GetVersion(), controller)
		}
		return ""
	})
	if mine := version.String(); mine != controller {
		problems = append(problems, fmt.Sprintf("this hlctl has %s, the controller %s; install the same release", mine, controller))
	}
	return problems
}

// badStorages describes a host's storages that are nearly full, or that are inactive although a guest has a disk on
// them.
func badStorages(h *homelabv1.HostStatus, used map[[2]string]bool) string {
	var wrong []string
	for _, s := range h.GetObservation().GetStorages() {
		switch {
		case facts.IsNo(s.GetActive()) && used[[2]string{h.GetName(), s.GetName()}]:
			wrong = append(wrong, s.GetName()+" is not active")
		case facts.IsYes(s.GetSpaceKnown()) && s.GetTotalBytes() > 0 && s.GetFreeBytes()*100 < s.GetTotalBytes()*leastFree:
			wrong = append(wrong, fmt.Sprintf("%s has %s left", s.GetName(), terminal.Used(s.GetFreeBytes(), s.GetTotalBytes())))
		}
	}
	if len(wrong) == 0 {
		return ""
	}
	return fmt.Sprintf("%s: %s; on the host: pvesm status; to free space: hlctl images prune, hlctl orphans", h.GetName(), strings.Join(wrong, ", "))
}

func clusterProblems(resp *controllerv1.StatusResponse) []string {
	c := resp.GetCluster()
	var problems []string
	if !facts.IsYes(c.GetApi()) {
		why, next := silentAPI(c)
		problems = append(problems, withNext(why, next))
	}
	return append(problems, problemsOf(c.GetFindings(), func(f *controllerv1.ClusterFinding) string {
		// The check of the guests ignores standby guests.
		standby := slices.ContainsFunc(resp.GetGuests(), func(g *controllerv1.GuestStatus) bool {
			return g.GetName() == f.GetGuest() && g.GetHealth() == controllerv1.Health_HEALTH_STANDBY
		})
		if f.GetBad() && (standby || !shownElsewhere(resp, f)) {
			return findingText(f)
		}
		return ""
	})...)
}

func showChecks(term *terminal.Terminal, docs []checkDoc) {
	const column = 17
	for _, d := range docs {
		if d.OK {
			fmt.Fprintf(term.Out, "%s %-*s%s\n", term.Paint(terminal.Green, "+"), column-2, d.Check, d.Text)
		}
		for _, p := range d.Problems {
			fmt.Fprintf(term.Out, "%s %-*s%s\n", term.Paint(terminal.Red, "!"), column-2, d.Check, term.Wrap(p, column))
		}
	}
}
