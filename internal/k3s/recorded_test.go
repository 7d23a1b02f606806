package k3s

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// The inputs are the output of k3s v1.36.3 after failed joins. Some journals begin with lines of earlier
// attempts that failed for other reasons.
func TestClassifyExplainsRecordedJoinFailures(t *testing.T) {
	w := FailureContext{Guest: "k3s-2", Node: "node-2", Server: "k3s-1"}
	for name, c := range map[string]struct {
		kind FailureKind
		line string // part of the line that is shown
		next string
	}{
		"install-agent-wrong-password":   {FailureToken, "not authorized", "hlctl k3s status"},
		"install-agent-wrong-ca":         {FailureCA, "token CA hash does not match", "hlctl k3s status"},
		"install-agent-duplicate-node":   {FailureNodePassword, "Node password rejected", "hlctl exec k3s-1 -- sudo k3s kubectl get node node-2"},
		"install-server-wrong-password":  {FailureToken, "not authorized", "hlctl k3s status"},
		"install-server-unreachable":     {FailureUnreachable, "connect: no route to", "hlctl k3s status"},
		"install-server-duplicate-node":  {FailureDuplicateName, "duplicate node name found", "hlctl k3s members"},
		"install-server-learner-stuck":   {FailurePeers, "cannot fetch cluster info from peer urls", "hlctl k3s members"},
		"journal-server-config-mismatch": {FailureConfig, "critical configuration mismatched: flannel-backend", "hlctl k3s status"},
		"journal-removed-while-running":  {FailureRemoved, "please restart k3s to rejoin the cluster", "hlctl k3s members"},
	} {
		text := readTestdata(t, "records/"+name+".txt")
		if in := ParseInstall([]byte(text)); in.Exit >= 0 {
			text = in.Output + "\n" + in.Journal
		}

		f := ClassifyFailure(text, w)
		if f.Kind != c.kind {
			t.Errorf("%s: kind = %v, want %v", name, f.Kind, c.kind)
		}
		if !strings.Contains(f.Line, c.line) {
			t.Errorf("%s: line = %q, want %q in it", name, f.Line, c.line)
		}
		if got := f.Next.Line(); got != c.next {
			t.Errorf("%s: next step = %q, want %q", name, got, c.next)
		}
		if strings.Contains(f.Error(), "use of closed network connection") {
			t.Errorf("%s: a consequence is no reason: %s", name, f)
		}
	}

	if in := ParseInstall([]byte(readTestdata(t, "records/install-server-after-stuck-learner.txt"))); in.Exit != 0 || !in.Active {
		t.Errorf("a successful join = %+v, want exit code 0 and an active unit", in)
	}
}

func TestClosedConnectionIsNotReportedAsCause(t *testing.T) {
	f := ClassifyFailure("level=error msg=\"disk is full\"\nlevel=error msg=\"accept tcp 127.0.0.1:2381: use of closed network connection\"\nk3s.service: Failed with result 'exit-code'.", FailureContext{})
	if f.Line != `level=error msg="disk is full"` {
		t.Errorf("line = %q, want the one about the full disk", f.Line)
	}
}

func TestRunningUnitIsExplainedOnlyByLatestStart(t *testing.T) {
	const start = "Starting k3s.service - Lightweight Kubernetes...\n"
	const removed = "time=x level=info msg=\"This node has been removed from the cluster - please restart k3s to rejoin the cluster\"\n"
	if f, ok := ClassifyJournal(start+removed, FailureContext{}); !ok || f.Kind != FailureRemoved {
		t.Errorf("ClassifyJournal = %+v, %t, want FailureRemoved", f, ok)
	}
	if f, ok := ClassifyJournal(start+removed+start+"time=x level=info msg=\"k3s is up and running\"\n", FailureContext{}); ok {
		t.Errorf("failure after a good start = %+v, want none", f)
	}
}

func TestNodesOfRealClustersAreParsed(t *testing.T) {
	for name, want := range map[string][]string{
		"nodes-3-servers-1-agent": {"k3s-1 10.77.0.101 k3s-1-dfec5799", "k3s-2 10.77.0.102 k3s-2-8743af64", "k3s-3 10.77.0.103 k3s-3-48749e3f", "k3s-4 10.77.0.104 "},
		"nodes-existing":          {"new-6 10.77.0.106 new-6-a7db61ef", "new-7 10.77.0.107 new-7-719bdc95", "new-8 10.77.0.108 ", "test-5 10.77.0.105 test-5-92e34e6f"},
	} {
		nodes, err := ParseNodes([]byte(readTestdata(t, "records/"+name+".json")))
		if err != nil {
			t.Fatalf("%s: ParseNodes: %v", name, err)
		}

		var got []string
		for _, n := range nodes {
			got = append(got, n.Name+" "+n.InternalIP+" "+n.EtcdName)
			if n.Ready != True {
				t.Errorf("%s: Ready = %v, want %v", n.Name, n.Ready, True)
			}
			if want := "v1.36.3+k3s1"; n.Version != want {
				t.Errorf("%s: Version = %q, want %q", n.Name, n.Version, want)
			}
			if want := n.EtcdName != ""; n.Server != want {
				t.Errorf("%s: Server = %v, want %v", n.Name, n.Server, want)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: nodes = %v, want %v", name, got, want)
		}
	}
}

// The recording has the output of cloud-init's status command. The probe reads cloud-init's files instead.
func TestProbeOfRealServerIsParsed(t *testing.T) {
	p, err := ParseProbe([]byte(readTestdata(t, "records/probe-server.txt")))

	if err != nil {
		t.Fatalf("ParseProbe: %v", err)
	}
	got := fmt.Sprintln(p.Hostname.Value, p.Version.Value, p.ServerUnit.Value, p.AgentUnit.Value,
		p.ServerData.Value, p.AgentUninstall.Value, len(p.Nodes.Value), p.Addresses.Value[0].Prefix)
	if want := "k3s-1 v1.36.3+k3s1 active inactive true false 1 10.77.0.101/24\n"; got != want {
		t.Errorf("probe = %q, want %q", got, want)
	}
}

func TestLeftoversOfRealUninstallScriptsAreParsed(t *testing.T) {
	agent := []byte(readTestdata(t, "records/clean-agent.txt"))
	if s := ParseStopResult(agent, true); !s.Cleaned {
		t.Errorf("the agent: %+v", s)
	}
	if s := ParseStopResult([]byte(readTestdata(t, "records/wipe-server.txt")), true); !s.Cleaned {
		t.Errorf("the server: %+v", s)
	}
}

// A healthy start logs many errors.
func TestJournalOfHealthyStartShowsNoFailure(t *testing.T) {
	for _, name := range []string{"journal-first-server", "journal-second-server"} {
		if f, known := ClassifyJournal(readTestdata(t, "records/"+name+".txt"), FailureContext{}); known {
			t.Errorf("%s: failure = %+v, want none", name, f)
		}
	}
}
