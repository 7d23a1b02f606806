package cli

import (
	"cmp"
	"errors"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/logs"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// memberDoc is one member in JSON; its fields are a contract.
type memberDoc struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Guest   string `json:"guest"`
	Role    string `json:"role"`
	Voter   bool   `json:"voter"`
	Learner bool   `json:"learner"`
	Healthy bool   `json:"healthy"`
}

// nodeDoc is one Kubernetes Node in JSON.
type nodeDoc struct {
	Name    string `json:"name"`
	Guest   string `json:"guest"`
	Role    string `json:"role"`
	Ready   *bool  `json:"ready"`
	Version string `json:"version"`
	Address string `json:"address"`
}

// clusterDoc is the cluster in JSON.
type clusterDoc struct {
	API           string `json:"api"`
	Etcd          string `json:"etcd"`
	Version       string `json:"version"`
	Voters        int32  `json:"voters"`
	HealthyVoters int32  `json:"healthyVoters"`
	Quorum        int32  `json:"quorum"`
	// MayFail is negative if the quorum is lost, and null if it is unknown.
	MayFail *int32 `json:"mayFail"`
	// LastSnapshot is the time of the last etcd snapshot. LastSnapshotOn names the hosts that have it.
	LastSnapshot   *string  `json:"lastSnapshot"`
	LastSnapshotOn []string `json:"lastSnapshotOn"`

	Nodes    []nodeDoc    `json:"nodes"`
	Members  []memberDoc  `json:"members"`
	Findings []findingDoc `json:"findings"`
}

// findingDoc is one difference between Spec, Nodes and etcd members in JSON.
type findingDoc struct {
	Kind  string `json:"kind"`
	Guest string `json:"guest"`
	Name  string `json:"name"`
	Text  string `json:"text"`
	Bad   bool   `json:"bad"`
}

func (a *app) k3sCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "k3s", Short: "Show, upgrade, snapshot and restore the k3s cluster", Args: cobra.NoArgs,
		Long: `k3s shows the cluster of the guests, and changes its members safely.

status and members exit with 3 if the k3s API does not answer.`,
		Example: "  hlctl k3s status\n  hlctl k3s members -o json\n  hlctl k3s rejoin k3s-3\n  hlctl k3s snapshot\n  hlctl k3s kubeconfig",
	}
	cmd.AddCommand(a.k3sOperations()...)
	cmd.AddCommand(a.k3sUpgradeCommand(), logs.K3sCommand(a.Env))
	cmd.AddCommand(
		&cobra.Command{
			Use: "status", Short: "Compare Kubernetes nodes, etcd members and the Spec", Args: cobra.NoArgs,
			Long: `status shows the guests of the Spec, the Kubernetes nodes and the etcd members side by
side, then every difference: nodes and members without a guest (ghosts), learners,
versions, addresses, names missing in certificates, server flags. The last line says how
many servers may fail.

Exit code 3 if the k3s API does not answer.`,
			Example: "  hlctl k3s status\n  hlctl k3s status -o json | jq '.nodes[] | select(.ready != true)'",
			RunE: func(cmd *cobra.Command, _ []string) error {
				resp, err := a.Status(cmd.Context(), true, true)
				if err != nil {
					return err
				}
				doc := clusterJSON(resp)
				if doc == nil {
					doc = &clusterDoc{API: "unknown", Etcd: "unknown", Nodes: []nodeDoc{}, Members: []memberDoc{}, Findings: []findingDoc{}, LastSnapshotOn: []string{}}
				}
				if err := a.Print(doc, func() { a.showCluster(resp) }); err != nil {
					return err
				}
				return clusterExit(resp)
			},
		},
		&cobra.Command{
			Use: "members", Short: "Show the members of the cluster", Args: cobra.NoArgs,
			Long: `members shows the servers that are members of etcd, and the agents that are Kubernetes
nodes. A member without a guest is a ghost. An etcd member is healthy if it answers and
knows its leader, an agent if its Node is Ready.

Exit code 3 if the k3s API does not answer.`,
			Example: "  hlctl k3s members\n  hlctl k3s members -o json | jq -r '.[] | select(.guest == \"\") | .id'",
			RunE: func(cmd *cobra.Command, _ []string) error {
				resp, err := a.Status(cmd.Context(), true, true)
				if err != nil {
					return err
				}
				docs, silent := membersJSON(resp), clusterExit(resp)
				err = a.Print(docs, func() {
					if len(docs) > 0 || silent == nil {
						a.showMembers(docs)
					}
				})
				return cmp.Or(err, silent)
			},
		},
		a.kubeconfigCommand(),
	)
	return cmd
}

// clusterExit returns exit code 3 if there is a cluster whose API does not answer.
func clusterExit(resp *controllerv1.StatusResponse) error {
	c := resp.GetCluster()
	if c == nil || c.GetApi().GetTruth() == homelabv1.Truth_TRUTH_YES {
		return nil
	}
	why, next := silentAPI(c)
	if next != "" {
		why += "; see the guests: " + next
	}
	return &exit.Error{Code: exit.Partial, Err: errors.New(why)}
}

// silentAPI returns why the k3s API does not answer, and the next command if the reason lacks one.
func silentAPI(c *controllerv1.ClusterStatus) (why, next string) {
	switch r := c.GetApi().GetReason(); {
	case c.GetLost() != "":
		return c.GetLost(), ""
	case r != "":
		return "the k3s API did not answer: " + r, "hlctl guests"
	}
	return "the k3s API did not answer", "hlctl guests"
}

func truthWord(f *homelabv1.Fact) string {
	switch f.GetTruth() {
	case homelabv1.Truth_TRUTH_YES:
		return "yes"
	case homelabv1.Truth_TRUTH_NO:
		return "no"
	}
	return "unknown"
}

func clusterJSON(resp *controllerv1.StatusResponse) *clusterDoc {
	c := resp.GetCluster()
	if c == nil {
		return nil
	}
	doc := &clusterDoc{
		API: truthWord(c.GetApi()), Etcd: truthWord(c.GetEtcd()), Version: c.GetVersion(), Voters: c.GetVoters(),
		HealthyVoters: c.GetHealthyVoters(), Quorum: c.GetQuorum(), Nodes: []nodeDoc{}, Members: membersJSON(resp),
	}
	doc.LastSnapshot, doc.LastSnapshotOn = terminal.TimeOrNull(terminal.Time(c.GetLastSnapshot())), append([]string{}, c.GetLastSnapshotOn()...)
	if c.GetVoters() > 0 {
		n := c.GetMayFail()
		doc.MayFail = &n
	}
	doc.Findings = []findingDoc{}
	for _, f := range c.GetFindings() {
		doc.Findings = append(doc.Findings, findingDoc{f.GetKind(), f.GetGuest(), f.GetName(), f.GetText(), f.GetBad()})
	}
	for _, n := range c.GetNodes() {
		node := nodeDoc{Name: n.GetName(), Guest: guestOfNode(resp, n.GetName()), Role: nodeRole(n), Version: n.GetVersion(), Address: n.GetAddress(), Ready: truthOrNull(n.GetReady())}
		doc.Nodes = append(doc.Nodes, node)
	}
	return doc
}

func nodeRole(n *homelabv1.Node) string {
	if n.GetServer() {
		return "server"
	}
	return "agent"
}

// guestOfNode returns the guest with that node name, or "".
func guestOfNode(resp *controllerv1.StatusResponse, node string) string {
	for _, g := range resp.GetGuests() {
		if g.GetNodeName() == node && g.GetRole() != homelabv1.Role_ROLE_UNSPECIFIED {
			return g.GetName()
		}
	}
	return ""
}

// membersJSON lists the etcd members, and then the k3s agents, which have no id and no vote.
func membersJSON(resp *controllerv1.StatusResponse) []memberDoc {
	docs := []memberDoc{}
	for _, m := range resp.GetCluster().GetMembers() {
		e := m.GetMember()
		docs = append(docs, memberDoc{
			Name: e.GetName(), ID: e.GetId(), Guest: m.GetGuest(), Role: "server", Voter: !e.GetLearner(), Learner: e.GetLearner(),
			Healthy: e.GetHealthy().GetTruth() == homelabv1.Truth_TRUTH_YES,
		})
	}
	for _, n := range resp.GetCluster().GetNodes() {
		if !n.GetServer() {
			docs = append(docs, memberDoc{
				Name: n.GetName(), Guest: guestOfNode(resp, n.GetName()), Role: "agent",
				Healthy: n.GetReady().GetTruth() == homelabv1.Truth_TRUTH_YES,
			})
		}
	}
	return docs
}
