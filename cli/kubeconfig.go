package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/cli/client"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/durable"
)

func (a *app) kubeconfigCommand() *cobra.Command {
	var merge bool
	cmd := &cobra.Command{
		Use: "kubeconfig", Short: "Print the cluster's admin kubeconfig (a secret)", Args: cobra.NoArgs,
		Long: `kubeconfig prints the admin kubeconfig of the cluster, with the address of the Spec's
endpoint or of a healthy server. Keep it secret: it gives full access to the cluster.

--merge adds it to ~/.kube/config, or to the file in $KUBECONFIG, as a context with the
name of your fleet. The other contexts stay.`,
		Example: "  hlctl kubeconfig --merge\n  kubectl --context homelab get nodes\n  (umask 077; hlctl kubeconfig > ~/.kube/homelab)",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			resp, err := client.Ask(cmd.Context(), c.Kubeconfig, &controllerv1.KubeconfigRequest{})
			if err != nil {
				return err
			}
			if merge {
				status, err := client.Ask(cmd.Context(), c.Status, &controllerv1.StatusRequest{})
				if err != nil {
					return err
				}
				return a.mergeKubeconfig(resp.GetKubeconfig(), cmp.Or(status.GetFleet(), "homelab"))
			}
			if a.Format == "json" {
				v, err := readKubeconfig(resp.GetKubeconfig())
				if err != nil {
					return err
				}
				return a.Print(v, nil)
			}
			_, err = a.Out.Write(resp.GetKubeconfig())
			return err
		},
	}
	cmd.Flags().BoolVar(&merge, "merge", false, "add it to your own kubeconfig")
	return cmd
}

// readKubeconfig reads a kubeconfig. Its text is secret, so an error does not quote it.
func readKubeconfig(text []byte) (map[string]any, error) {
	config := map[string]any{}
	if err := yaml.Unmarshal(text, &config); err != nil {
		return nil, errors.New("the kubeconfig is not YAML; to see it: hlctl kubeconfig")
	}
	return config, nil
}

// kubeconfigFile is the file that kubectl would change.
func kubeconfigFile() (string, error) {
	if list := filepath.SplitList(os.Getenv("KUBECONFIG")); len(list) > 0 && list[0] != "" {
		return list[0], nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".kube", "config"), err
}

var serverLine = regexp.MustCompile(`(?m)^\s*server: (https://\S+)`)

func (a *app) mergeKubeconfig(text []byte, name string) error {
	file, err := kubeconfigFile()
	if err != nil {
		return err
	}
	ours, err := readKubeconfig(text)
	if err != nil {
		return err
	}
	old, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	mine := map[string]any{}
	if err := yaml.Unmarshal(old, &mine); err != nil {
		return fmt.Errorf("%s is not YAML and was not changed; use another file: hlctl kubeconfig > FILE", file)
	}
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
	if err := durable.Write(file, merged); err != nil {
		return err
	}
	fmt.Fprintf(a.Out, "%s now has the context %s.   kubectl --context %[2]s get nodes\n", file, name)
	if server := serverLine.FindSubmatch(text); server != nil {
		fmt.Fprintf(a.Out, "It uses %s. If nothing answers there later, run this again.\n", server[1])
	}
	return nil
}

// mergeContext adds the cluster, user and context of one kubeconfig to another, under one name. What had that
// name is replaced.
func mergeContext(into, from map[string]any, name string) error {
	for list, inner := range map[string]string{"clusters": "cluster", "users": "user", "contexts": "context"} {
		entries, _ := from[list].([]any)
		if len(entries) == 0 {
			return fmt.Errorf("the cluster's kubeconfig has no %s", list)
		}
		entry, _ := entries[0].(map[string]any)
		value := entry[inner]
		if inner == "context" {
			value = map[string]any{"cluster": name, "user": name}
		}
		have, ok := into[list].([]any)
		if !ok && into[list] != nil {
			return fmt.Errorf("%s is not a list", list)
		}
		have = slices.DeleteFunc(slices.Clone(have), func(e any) bool {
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
