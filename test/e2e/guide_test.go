//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/test/expect"
)

const (
	guideFolder = "../../docs/guide/"
	// workflowExample is the example that the guide's section about GitOps links to.
	workflowExample = "../../examples/github-actions/"
)

// guidePart is a heading of the guide, or one of its code blocks.
type guidePart struct {
	heading        string
	language, code string
}

// guideParts returns the headings and code blocks of the pages after the quick start, in the order of the guide's index.
func guideParts(t *testing.T) (parts []guidePart) {
	t.Helper()
	listed := regexp.MustCompile(`(?m)^\| \d\. \[.*?\]\((.*?)\)`).FindAllStringSubmatch(readGuidePage(t, "README.md"), -1)
	if all, _ := filepath.Glob(guideFolder + "*.md"); len(listed) != len(all)-6 { // the pages without a number have tests of their own
		t.Fatalf("the index lists %d pages, and the folder has %v", len(listed), all)
	}
	for _, page := range listed[1:] {
		parts = append(parts, partsOfPage(t, page[1])...)
	}
	return parts
}

func readGuidePage(t *testing.T, page string) string {
	text, err := os.ReadFile(guideFolder + page)
	expect.NoError(t, "ReadFile", err)
	return string(text)
}

func partsOfPage(t *testing.T, page string) (parts []guidePart) {
	for _, m := range regexp.MustCompile("(?ms)^## (.*?)$|^```(\\w+)\n(.*?)^```$").FindAllStringSubmatch(readGuidePage(t, page), -1) {
		parts = append(parts, guidePart{heading: m[1], language: m[2], code: m[3]})
	}
	return parts
}

// guideReader follows the guide in a lab.
type guideReader struct {
	*reader
	// here turns the guide's addresses, keys and folders into those of the lab.
	here *strings.Replacer
	// commands counts those that were followed.
	commands int
}

// A reader begins with one host and no keys, writes each file of the guide, and types each command. The output that the guide
// shows must appear.
func TestGuideWorksFromFirstPageToLast(t *testing.T) {
	needsProgram(t, "kubectl")

	runInParallel(t)
	g := newGuideReader(newLab(t, options{hosts: 1, more: []string{"--layout", "lvm"}}))
	g.followQuickStart()
	g.followParts(guideParts(t), g.scenes())
	if left, _ := filepath.Glob(g.l.path("pmxcfs/nodes/*/qemu-server/*.conf")); len(left) != 1 || filepath.Base(left[0]) != "117.conf" {
		t.Errorf("after leaving, only the adopted VM should exist: %v", left)
	}
}

// followParts writes the files and types the commands. A scene runs before the section with its heading.
func (g *guideReader) followParts(parts []guidePart, scenes map[string]func()) {
	for _, part := range parts {
		if scene, ok := scenes[part.heading]; ok {
			scene()
			delete(scenes, part.heading)
		}
		switch part.language {
		case "yaml":
			g.save(part.code)
		case "sh":
			for line := range strings.Lines(part.code) {
				command, _, _ := strings.Cut(line, "  #")
				g.follow(strings.TrimSpace(command), "")
			}
		case "console":
			for _, step := range strings.Split("\n"+part.code, "\n$ ")[1:] {
				command, promised, _ := strings.Cut(step, "\n")
				g.follow(command, promised)
			}
		}
	}

	for heading := range scenes {
		g.l.t.Errorf("the guide has no heading %q", heading)
	}
}

func newGuideReader(l *lab) *guideReader {
	r := newReader(l)
	r.timeout = 10 * time.Minute
	// gh keeps each secret in a file.
	r.must(`rm -r .config homelab.yaml path/ssh; mkdir .ssh secrets; cp ../hosts.ssh_config .ssh/config; cp ../pki/id_ed25519 .ssh
ssh-keygen -yf .ssh/id_ed25519 >.ssh/id_ed25519.pub; ssh-keygen -qt ed25519 -N '' -f ../anna
printf '#!/bin/sh\ncat >secrets/$3\n' >path/gh; chmod +x path/gh`)
	key := func(file string) string { return strings.Join(strings.Fields(l.read(file))[:2], " ") }
	return &guideReader{reader: r, here: strings.NewReplacer(
		"192.0.2.11", l.net+".1", "192.0.2.12", l.net+".2", "192.0.2.", l.net+".",
		"--context home", "--context homelab", "--take-over home", "--take-over homelab", // the lab's fleet has that name
		"ssh-ed25519 AAAA... you", key("reader/.ssh/id_ed25519.pub")+" you", "ssh-ed25519 AAAA... anna", key("anna.pub")+" anna",
		"/mnt/usb", l.path("usb"),
	)}
}

// follow types a command, or does in its place what the lab offers.
func (g *guideReader) follow(command, promised string) {
	g.l.t.Helper()
	g.commands++
	for _, s := range g.standIns() {
		if strings.HasPrefix(command, s.command) && !strings.Contains(command, "--no-ssh") {
			g.l.t.Logf("left to %s: %s", s.testedBy, command)
			s.instead()
			return
		}
	}
	g.typeAndSee(g.here.Replace(command), g.here.Replace(promised))
}

// save writes a YAML block into the file that its first line names, as that line says.
func (g *guideReader) save(block string) {
	t := g.l.t
	first, text, _ := strings.Cut(g.here.Replace(block), "\n")
	name, how, _ := strings.Cut(strings.TrimPrefix(first, "# "), ": ")
	if how == "" && strings.HasPrefix(text, "apiVersion: homelab/") {
		text = withDefaults(text, "timeouts: {soak: 1s}")
	}
	file := filepath.Join(g.dir, name)
	if how != "" {
		var change doc
		if err := yaml.Unmarshal([]byte(text), &change); err != nil {
			t.Fatalf("%v in:\n%s", err, block)
		}
		edit := map[string]func(into, change doc){"add or change": merge, "remove": removeKeys}[how]
		text = g.l.read(filepath.Base(g.l.writeEditedSpec(file, func(d doc) { edit(d, change) })))
	}

	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	mustWrite(t, file, text)
}

// withDefaults adds lines to the section defaults of a Spec, and adds the section if it is missing.
func withDefaults(spec string, lines ...string) string {
	const key = "\ndefaults:\n"
	section := key + "  " + strings.Join(lines, "\n  ") + "\n"
	if strings.Contains(spec, key) {
		return strings.Replace(spec, key, section, 1)
	}
	return spec + section
}

// removeKeys deletes the keys that have no value in a change.
func removeKeys(from, change doc) {
	for key, value := range change {
		if below, ok := value.(doc); ok {
			removeKeys(at(from, key), below)
		} else {
			delete(from, key)
		}
	}
}

// runWorkflow sets up the example for GitHub Actions. It then runs the scripts of both jobs with their secrets, as a runner
// without keys of its own would: for a pull request with a change, for one with a mistake, and for the merge.
func (g *guideReader) runWorkflow() {
	t := g.l.t
	for _, command := range codeOf(t, workflowExample+"README.md") {
		g.follow(command, "")
	}

	text, err := os.ReadFile(workflowExample + "homelab.yml")
	expect.NoError(t, "ReadFile", err)
	var workflow struct {
		Jobs map[string]struct {
			Steps []struct {
				Env map[string]string
				Run string
			}
		}
	}
	if err := yaml.Unmarshal(text, &workflow); err != nil {
		t.Fatal(err)
	}

	job := func(name string) result {
		step := workflow.Jobs[name].Steps[1]
		secret := strings.TrimSuffix(strings.TrimPrefix(step.Env["ACCESS"], "${{ secrets."), " }}")
		return g.sh(fmt.Sprintf("export RUNNER_TEMP=%s HOME=%s ACCESS=$(cat secrets/%s)\n%s", t.TempDir(), t.TempDir(), secret, step.Run))
	}

	g.l.mustSay(job("plan"), 0, "nothing to do")
	g.save("# homelab.yaml: add or change\nguests: {worker-1: {memory: much}}")
	g.l.mustSay(job("plan"), 1, "worker-1")
	g.save("# homelab.yaml: remove\nguests: {worker-1: }")
	g.save("# homelab.yaml: add or change\nguests: {worker-1: {tags: [from-ci]}}")
	g.l.mustSay(job("plan"), 0, "from-ci")
	g.l.mustSay(job("apply"), 0, "from-ci")
	g.typeAndSee("hlctl plan -f homelab.yaml", "nothing to do")
}

func TestGuideWorkflowPassesActionlint(t *testing.T) {
	needsProgram(t, "actionlint")
	cmd := exec.CommandContext(t.Context(), "actionlint", workflowExample+"homelab.yml")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("actionlint: %v\n%s", err, out)
	}
}

// acceptsTheGuidesApplication needs a real API server, because the lab has no Ingresses.
func (a *apiServer) acceptsTheGuidesApplication(t *testing.T) {
	manifest, err := os.ReadFile("../../examples/hello.yaml")
	expect.NoError(t, "ReadFile", err)
	r := a.run("k3s kubectl apply --validate=strict -o name -f -", string(manifest))
	r.mustExit(t, 0)
	expect.DeepEqual(t, "objects", strings.Fields(r.stdout), []string{
		"persistentvolumeclaim/hello", "deployment.apps/hello", "service/hello", "ingress.networking.k8s.io/hello",
	})
}
