package cli

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/text/textfile"
	"github.com/homeiac/homelab/internal/xslices"
)

func kubeconfigCommand(env *command.Env) *cobra.Command {
	var merge bool
	cmd := &cobra.Command{
		Use: "kubeconfig", Short: "Print the cluster's admin kubeconfig (a secret)", Args: cobra.NoArgs,
		Long: `kubeconfig prints the admin kubeconfig of the cluster, with the address of the Spec's
endpoint or of a healthy server. Keep it secret: it gives full access to the cluster.

--merge adds it to ~/.kube/config, or to the file in $KUBECONFIG, as a context with the
name of your fleet. A second Spec gets the context FLEET-SPEC. The other contexts stay.
If another cluster had that name, a copy of the old file is kept beside it.`,
		Example: "  hlctl kubeconfig --merge\n  kubectl --context homelab get nodes\n  (umask 077; hlctl kubeconfig > ~/.kube/homelab)",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := env.Connect(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()

			resp, err := client.Ask(cmd.Context(), c.Kubeconfig, &controllerv1.KubeconfigRequest{})
			if err != nil {
				return err
			}
			if warning := resp.GetWarning(); warning != "" {
				fmt.Fprintln(env.ErrOut, env.Wrap(warning, 0))
			}
			defer checkEndpoint(cmd.Context(), env.Terminal, resp.GetExternalEndpoint())

			if merge {
				status, err := client.Ask(cmd.Context(), c.Status, &controllerv1.StatusRequest{})
				if err != nil {
					return err
				}
				return mergeKubeconfig(env.Terminal, resp.GetKubeconfig(), status)
			}

			defer showCertExpiry(env.Terminal, env.ErrOut, resp.GetKubeconfig())
			if env.Format == "json" {
				v, err := readKubeconfig(resp.GetKubeconfig())
				if err != nil {
					return err
				}
				return env.Print(v, nil)
			}
			_, err = env.Out.Write(resp.GetKubeconfig())
			return err
		},
	}

	cmd.Flags().BoolVar(&merge, "merge", false, "add the cluster to your own kubeconfig")
	return cmd
}

// readKubeconfig reads a kubeconfig. Its text is secret, so an error does not quote it.
func readKubeconfig(text []byte) (map[string]any, error) {
	config := map[string]any{}
	if err := yaml.Unmarshal(text, &config); err != nil {
		return nil, remediation.Errorf("the kubeconfig is not YAML; %v", remediation.Command("kubeconfig").To("to see it"))
	}
	return config, nil
}

// kubeconfigFile returns the file that kubectl would change.
func kubeconfigFile() (string, error) {
	if list := filepath.SplitList(os.Getenv("KUBECONFIG")); len(list) > 0 && list[0] != "" {
		return list[0], nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".kube", "config"), err
}

var serverLine = regexp.MustCompile(`(?m)^\s*server: (https://\S+)`)

func mergeKubeconfig(term *terminal.Terminal, text []byte, status *controllerv1.StatusResponse) error {
	name := cmp.Or(status.GetFleet(), "homelab")
	if label := problem.Label(status); label != "" {
		name += "-" + label
	}

	file, err := kubeconfigFile()
	if err != nil {
		return err
	}
	ours, err := readKubeconfig(text)
	if err != nil {
		return err
	}

	old, err := textfile.ReadRaw(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	mine := map[string]any{}
	if err := yaml.Unmarshal(old, &mine); err != nil {
		export := remediation.Command("kubeconfig").To("").Line()
		elsewhere := remediation.OnHost("", "use another file", "%s > FILE", sh.Code(export))
		return remediation.Errorf("%s is not YAML and was not changed; %v", file, elsewhere)
	}

	other := namesAnotherCluster(mine, ours, name)
	if err := mergeContext(mine, ours, name); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	merged, err := yaml.Marshal(mine)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	if other {
		sum := sha256.Sum256(old)
		saved := fmt.Sprintf("%s.old-%x", file, sum[:4])
		if err := durable.Write(saved, old); err != nil {
			return err
		}
		term.Printf("The context %s belonged to another cluster. The old file is saved as %s\n", name, saved)
	}
	if err := durable.Rewrite(file, merged); err != nil {
		return err
	}

	term.Printf("%s now has the context %s. To try it:\n  kubectl --context %[2]s get nodes\n", file, name)
	if server := serverLine.FindSubmatch(text); server != nil {
		term.Println(term.Wrap(serverText(string(server[1]), status), 0))
	}
	showCertExpiry(term, term.Out, text)
	return nil
}

// showCertExpiry says when the certificate in a kubeconfig expires. That is a year after k3s issued it, however late it is fetched.
func showCertExpiry(term *terminal.Terminal, to io.Writer, kubeconfig []byte) {
	config, _ := readKubeconfig(kubeconfig)
	encoded, _ := kubeconfigEntry(config, "user", "")["client-certificate-data"].(string)
	certificate, _ := base64.StdEncoding.DecodeString(encoded)
	end := k3s.EarliestExpiry(certificate)
	if end.IsZero() {
		return
	}
	text := "This kubeconfig expires on %s. To renew it, restart its server within 90 days of that date, then run this command again."
	if !end.After(term.Now()) {
		text = "This kubeconfig expired on %s. To renew it, restart its server, then run this command again."
	}
	fmt.Fprintln(to, term.Wrap(fmt.Sprintf(text, end.Format(time.DateOnly)), 0))
}

// serverText describes the address in a kubeconfig. It suggests fetching a new kubeconfig only if the address is a
// single server, and not the endpoint of the Spec.
func serverText(server string, status *controllerv1.StatusResponse) string {
	if u, err := url.Parse(server); err == nil {
		for _, n := range status.GetCluster().GetNodes() {
			if n.GetAddress() == u.Hostname() {
				return fmt.Sprintf("The context uses the server %s (%s). If that server is down, run this command again.", n.GetName(), server)
			}
		}
	}
	return "The context uses " + server + "."
}

// kubeconfigEntry returns a kubeconfig's cluster, user or context with that name, or nil. An empty name selects the first
// entry.
func kubeconfigEntry(config map[string]any, kind, name string) map[string]any {
	entries, _ := config[kind+"s"].([]any)
	for _, e := range entries {
		if entry, _ := e.(map[string]any); name == "" || entry["name"] == name {
			value, _ := entry[kind].(map[string]any)
			return value
		}
	}
	return nil
}

// namesAnotherCluster reports whether config uses the name for another cluster than that of ours. config may hold
// the only copy of that cluster's credentials.
func namesAnotherCluster(config, ours map[string]any, name string) bool {
	const ca = "certificate-authority-data"
	if cluster := kubeconfigEntry(config, "cluster", name); cluster != nil {
		return !reflect.DeepEqual(cluster[ca], kubeconfigEntry(ours, "cluster", "")[ca])
	}
	return kubeconfigEntry(config, "user", name) != nil || kubeconfigEntry(config, "context", name) != nil
}

// mergeContext adds the cluster, user and context of one kubeconfig to another, under one name. It replaces
// existing entries with that name.
func mergeContext(into, from map[string]any, name string) error {
	for _, inner := range []string{"cluster", "user", "context"} {
		list := inner + "s"
		value := kubeconfigEntry(from, inner, "")
		if value == nil {
			return fmt.Errorf("the cluster's kubeconfig has no %s", list)
		}
		if inner == "context" {
			value = map[string]any{"cluster": name, "user": name}
		}

		have, ok := into[list].([]any)
		if !ok && into[list] != nil {
			return fmt.Errorf("%s is not a list", list)
		}
		have = xslices.Without(have, func(e any) bool {
			m, _ := e.(map[string]any)
			return m["name"] == name
		})
		into[list] = append(have, map[string]any{"name": name, inner: value})
	}

	for key, value := range map[string]any{"apiVersion": "v1", "kind": "Config", "current-context": name} {
		if into[key] == nil || into[key] == "" {
			into[key] = value
		}
	}
	return nil
}
