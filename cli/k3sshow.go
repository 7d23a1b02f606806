package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

func showNodes(env *command.Env, docs []clusterNodeDoc) {
	if len(docs) == 0 {
		env.Println("No nodes were found.  " + env.CommandLine(remediation.K3sStatus))
		return
	}

	heading := []string{"GUEST", "ROLE", "ETCD", "HEALTH", "NAME", "ID"}
	measured := slices.ContainsFunc(docs, func(m clusterNodeDoc) bool { return m.FsyncSeconds != nil })
	if measured {
		heading = append(heading, "FSYNC")
	}

	var rows [][]terminal.Cell
	for _, m := range docs {
		vote := "-"
		health := terminal.Cell{Text: "unhealthy", Colour: terminal.Red}
		switch {
		case m.ID == k3s.SQLiteMember:
			vote = "none (SQLite)"
		case m.Voter:
			vote = "member"
		case m.Learner:
			vote = "learner"
		}
		if m.Healthy {
			health = terminal.Cell{Text: "healthy", Colour: terminal.Green}
		}
		guest := terminal.Plain(m.Guest)
		if m.Guest == "" {
			guest = terminal.Cell{Text: "none (stale)", Colour: terminal.Red}
		}

		row := []terminal.Cell{guest, terminal.Plain(m.Role), terminal.Plain(vote), health, terminal.Plain(m.Name), terminal.Plain(m.ID)}
		if measured {
			row = append(row, fsyncCell(m.FsyncSeconds))
		}
		rows = append(rows, row)
	}
	env.PrintTable(heading, rows)
}

// fsyncCell shows how long an etcd member waits for its disk. seconds is nil if that is unknown.
func fsyncCell(seconds *float64) terminal.Cell {
	if seconds == nil {
		return terminal.Plain("-")
	}
	return terminal.Plain(human.Latency(time.Duration(*seconds * float64(time.Second))))
}

func showCluster(term *terminal.Terminal, resp *controllerv1.StatusResponse) {
	name := problem.NameAmongSeveral(resp)
	if name != "" {
		term.Printf("Spec %s\n\n", name)
	}

	c := resp.GetCluster()
	if c == nil {
		term.Println("There is no k3s cluster yet.  " + remediation.Apply.To("", "-f", "homelab.yaml").ForSpec(name).Line())
		return
	}

	version := c.GetVersion()
	runsVersion := func(n *homelabv1.Node) bool { return n.GetVersion() == version }
	if len(c.GetNodes()) > 0 && !slices.ContainsFunc(c.GetNodes(), runsVersion) {
		version += " (desired)"
	}
	term.Printf("k3s %s   %s\n", version, serversText(c))
	showProblems(term, problem.Of(resp, term.Now()).OfSpec(resp).AboutCluster(resp.GetGuests()))

	if rows := clusterRows(resp); len(rows) > 0 {
		term.Println()
		heading := []string{"GUEST", "NODE", "READY", "VERSION", "ROLE", "ETCD"}
		// Drop the column NODE if every Node has its guest's name.
		if !slices.ContainsFunc(rows, func(r []terminal.Cell) bool { return r[1].Text != r[0].Text && r[1].Text != "-" }) {
			heading = slices.Delete(heading, 1, 2)
			for i := range rows {
				rows[i] = slices.Delete(rows[i], 1, 2)
			}
		}
		term.PrintTable(heading, rows)
	}

	term.Printf("\n%s\n", term.Wrap(quorumText(c), 0))
	if at := terminal.Time(c.GetLastSnapshot()); !at.IsZero() {
		text := fmt.Sprintf("Last etcd snapshot: %s, on %s.", words.FormatTime(at, term.Now()), cmp.Or(human.Enumerate(c.GetLastSnapshotOn()), "a removed host"))
		term.Println(term.Wrap(text, 0))
	}
}

// serversText summarises the state of etcd, such as "3 servers (1 can fail)".
func serversText(c *controllerv1.ClusterStatus) string {
	if c.GetSplit() != "" {
		return "several etcd clusters"
	}
	if k3s.UsesSQLite(c) {
		return "1 server (SQLite)"
	}

	outside := len(c.GetUnmanagedServers())
	if c.GetVoters() == 0 && outside == 0 {
		return "servers unknown"
	}

	text := terminal.Plural(int(cmp.Or(c.GetVoters(), c.GetVoterCount().GetAll())), "server", "servers")
	if outside > 0 {
		text += fmt.Sprintf(", %d outside the Spec", outside)
	}
	if c.GetVoters() == 0 {
		return text
	}
	if c.GetHealthyVoters() != c.GetVoters() {
		text += fmt.Sprintf(", %d healthy", c.GetHealthyVoters())
	}
	if c.GetMayFail() < 0 {
		return text + " (no etcd quorum)"
	}
	if c.GetMayFail() == 0 && c.GetVoters() <= 2 {
		return text + " (not highly available)"
	}
	return text + fmt.Sprintf(" (%d can fail)", c.GetMayFail())
}

// quorumText explains the quorum, and what the next failure would mean.
func quorumText(c *controllerv1.ClusterStatus) string {
	if k3s.UsesSQLite(c) {
		return k3s.SQLiteLimits
	}
	if c.GetVoters() == 0 {
		return "The state of the etcd quorum is unknown."
	}

	text := fmt.Sprintf("etcd: %s, %d healthy, %d needed for quorum. ", terminal.Plural(int(c.GetVoters()), "member", "members"), c.GetHealthyVoters(), c.GetQuorum())
	switch left := c.GetMayFail(); {
	case left < 0:
		return text + fmt.Sprintf("The quorum is lost, so Kubernetes is down until %d more %s healthy.", -left, show.IsAre(int(-left)))
	case left == 0 && c.GetVoters() == 1:
		return text + "The cluster is not highly available."
	case left == 0:
		return text + "Kubernetes will be down if one more server fails."
	default:
		return text + terminal.Plural(int(left), "server", "servers") + " can fail."
	}
}

// clusterRows returns a row for each guest of the Spec with its Node and etcd member, followed by the Nodes and
// etcd members without a guest.
func clusterRows(resp *controllerv1.StatusResponse) [][]terminal.Cell {
	c := resp.GetCluster()
	known := c.GetApi().GetTruth() == homelabv1.Truth_TRUTH_YES
	nodes := map[string]*homelabv1.Node{}
	members := map[string]*controllerv1.MemberStatus{}
	for _, n := range c.GetNodes() {
		nodes[n.GetName()] = n
	}
	for _, m := range c.GetMembers() {
		if m.GetGuest() != "" {
			members[m.GetGuest()] = m
		}
	}

	var rows [][]terminal.Cell
	for _, g := range resp.GetGuests() {
		n := nodes[g.GetNodeName()]
		m := members[g.GetName()]
		idleStandby := n == nil && m == nil && g.GetHealth() == controllerv1.Health_HEALTH_STANDBY
		if g.GetRole() == homelabv1.Role_ROLE_UNSPECIFIED || idleStandby {
			continue
		}

		row := nodeCells(n, known)
		if n == nil {
			row[3] = terminal.Plain(roleWord(g.GetRole()))
		}
		expected := g.GetRole() == homelabv1.Role_ROLE_SERVER && c.GetEtcd().GetTruth() == homelabv1.Truth_TRUTH_YES
		rows = append(rows, slices.Concat(terminal.PlainRow(g.GetName()), row, []terminal.Cell{etcdCell(m, expected)}))
	}

	// The servers of an existing cluster have no guests, and are not ghosts.
	ghost := terminal.Plain("none")
	isGhost := func(f *controllerv1.ClusterFinding) bool {
		return f.GetBad() && strings.HasPrefix(f.GetKind(), "ghost")
	}
	if slices.ContainsFunc(c.GetFindings(), isGhost) {
		ghost = terminal.Cell{Text: "none (stale)", Colour: terminal.Red}
	}

	for _, n := range c.GetNodes() {
		if guestOfNode(resp, n.GetName()) != "" {
			continue
		}
		var own *controllerv1.MemberStatus
		for _, m := range c.GetMembers() {
			if m.GetGuest() == "" && m.GetNode() == n.GetName() {
				own = m
			}
		}
		rows = append(rows, slices.Concat([]terminal.Cell{ghost}, nodeCells(n, known), []terminal.Cell{etcdCell(own, false)}))
	}

	for _, m := range c.GetMembers() {
		if m.GetGuest() == "" && (m.GetNode() == "" || nodes[m.GetNode()] == nil) {
			rows = append(rows, []terminal.Cell{ghost, terminal.Plain("-"), terminal.Plain("-"), terminal.Plain("-"), terminal.Plain("-"), etcdCell(m, false)})
		}
	}
	return rows
}

// nodeCells returns the columns NODE, READY, VERSION and ROLE. n may be nil.
func nodeCells(n *homelabv1.Node, known bool) []terminal.Cell {
	if n == nil {
		none := terminal.Cell{Text: "unknown", Colour: terminal.Yellow}
		if known {
			none = terminal.Cell{Text: "no node", Colour: terminal.Red}
		}
		return []terminal.Cell{terminal.Plain("-"), none, terminal.Plain("-"), terminal.Plain("-")}
	}

	ready := terminal.Cell{Text: "unknown", Colour: terminal.Yellow}
	switch n.GetReady().GetTruth() {
	case homelabv1.Truth_TRUTH_YES:
		ready = terminal.Cell{Text: "Ready", Colour: terminal.Green}
	case homelabv1.Truth_TRUTH_NO:
		ready = terminal.Cell{Text: "NotReady", Colour: terminal.Red}
	}
	return []terminal.Cell{terminal.Plain(n.GetName()), ready, terminal.Plain(n.GetVersion()), terminal.Plain(nodeRole(n))}
}

// etcdCell returns the role and health of an etcd member.
func etcdCell(m *controllerv1.MemberStatus, expected bool) terminal.Cell {
	switch e := m.GetMember(); {
	case m == nil && expected:
		return terminal.Cell{Text: "not a member", Colour: terminal.Red}
	case m == nil:
		return terminal.Plain("-")
	case e.GetId() == k3s.SQLiteMember:
		return terminal.Plain("none (SQLite)")
	case e.GetHealthy().GetTruth() != homelabv1.Truth_TRUTH_YES:
		return terminal.Cell{Text: voteWord(e) + ", unhealthy", Colour: terminal.Red}
	case e.GetLearner():
		return terminal.Cell{Text: "learner, healthy", Colour: terminal.Yellow}
	default:
		return terminal.Cell{Text: "member, healthy", Colour: terminal.Green}
	}
}

func voteWord(e *homelabv1.EtcdMember) string {
	if e.GetLearner() {
		return "learner"
	}
	return "member"
}
