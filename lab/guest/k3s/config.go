package k3s

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/lab/guest/tree"
)

const (
	configFile = "/etc/rancher/k3s/config.yaml"
	dataDir    = "/var/lib/rancher/k3s"
)

// The flags that k3s takes here. Those with a value end in an equals sign. The lab treats a flag that it does not simulate as unknown.
var (
	agentFlags = strings.Fields(`alsologtostderr bind-address= config= data-dir= debug flannel-iface= kube-proxy-arg= kubelet-arg= node-external-ip= node-ip=
	node-label= node-name= node-taint= protect-kernel-defaults resolv-conf= rootless selinux server= snapshotter= token= token-file=
	v= with-node-id`)
	serverFlags = append(strings.Fields(`advertise-address= agent-token= agent-token-file= cluster-cidr= cluster-dns= cluster-domain= cluster-init cluster-reset
	cluster-reset-restore-path= default-local-storage-path= disable= disable-cloud-controller disable-helm-controller
	disable-kube-proxy disable-network-policy egress-selector-mode= embedded-registry etcd-arg= etcd-disable-snapshots
	etcd-expose-metrics etcd-s3 etcd-s3-access-key= etcd-s3-bucket= etcd-s3-endpoint= etcd-s3-secret-key= etcd-snapshot-dir=
	etcd-snapshot-retention= etcd-snapshot-schedule-cron= flannel-backend= kube-apiserver-arg= kube-controller-manager-arg=
	kube-scheduler-arg= secrets-encryption service-cidr= tls-san= tls-san-security write-kubeconfig= write-kubeconfig-mode=`), agentFlags...)
)

// findFlag reports whether a role has a flag, and whether that flag takes a value.
func findFlag(role, name string) (known, takesValue bool) {
	flags := serverFlags
	if role == "agent" {
		flags = agentFlags
	}
	takesValue = slices.Contains(flags, name+"=")
	return takesValue || slices.Contains(flags, name), takesValue
}

// environment gives the flag of a variable of the unit's environment file.
var environment = map[string]string{
	"K3S_URL": "server", "K3S_TOKEN": "token", "K3S_TOKEN_FILE": "token-file", "K3S_AGENT_TOKEN": "agent-token",
	"K3S_NODE_NAME": "node-name", "K3S_KUBECONFIG_MODE": "write-kubeconfig-mode", "K3S_CLUSTER_INIT": "cluster-init",
	"K3S_AGENT_TOKEN_FILE": "agent-token-file", "K3S_DATA_DIR": "data-dir", "K3S_CONFIG_FILE": "config",
}

// config is the settings of one k3s process: by flag name, every value given.
type config map[string][]string

func (c config) get(name string) string {
	if v := c[name]; len(v) > 0 {
		return v[len(v)-1]
	}
	return ""
}

func (c config) isEnabled(name string) bool {
	b, err := strconv.ParseBool(c.get(name))
	return err == nil && b
}

// list returns a flag that may be repeated or hold several values.
func (c config) list(name string) []string {
	var out []string
	for _, v := range c[name] {
		for p := range strings.SplitSeq(v, ",") {
			p = strings.TrimSpace(p)
			if p != "" {
				out = append(out, p)
			}
		}
	}
	return out
}

// readConfig collects the settings: the files become flags before those of the command line, and a variable counts
// only for a flag that is not given. It also returns those flags as the Node records them.
func readConfig(v *tree.View, role string, args []string, env map[string]string) (config, []string, error) {
	cli := config{}
	for i := 0; i < len(args) && strings.HasPrefix(args[i], "-"); i++ { // k3s reads no flag after another word
		name, val, eq := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		switch name {
		case "s":
			name = "server"
		case "t":
			name = "token"
		case "c":
			name = "config"
		}

		known, takes := findFlag(role, name)
		if !known {
			return nil, nil, fmt.Errorf("flag provided but not defined: -%s", name)
		}
		switch {
		case takes && !eq:
			i++
			if i >= len(args) {
				return nil, nil, fmt.Errorf("flag needs an argument: -%s", name)
			}
			val = args[i]
		case !takes && !eq:
			val = "true"
		}
		cli[name] = append(cli[name], val)
	}

	file := cmp.Or(env["K3S_CONFIG_FILE"], cli.get("config"), configFile)
	out := config{}
	names := []string{file}
	if es, err := v.ReadDir(file + ".d"); err == nil {
		for _, e := range es {
			if strings.HasSuffix(e.Name(), ".yaml") || strings.HasSuffix(e.Name(), ".yml") {
				names = append(names, file+".d/"+e.Name())
			}
		}
	}

	for _, n := range names {
		if err := readConfigFile(v, role, n, out); err != nil {
			return nil, nil, err
		}
	}

	recorded := recordedArgs(out, args)
	for k, x := range cli {
		out[k] = append(out[k], x...)
	}
	for k, name := range environment {
		if known, _ := findFlag(role, name); known && env[k] != "" && len(out[name]) == 0 {
			out[name] = []string{env[k]}
		}
	}

	if path.Clean(out.get("data-dir")) == dataDir {
		delete(out, "data-dir")
	}
	for _, k := range []string{"data-dir", "write-kubeconfig", "rootless", "bind-address", "advertise-address"} {
		if len(out[k]) > 0 && out.get(k) != "false" {
			return nil, nil, fmt.Errorf("%s is not simulated by hl-lab", k)
		}
	}
	return out, recorded, nil
}

// recordedArgs returns the flags for the annotation k3s.io/node-args, with the secrets masked.
func recordedArgs(files config, args []string) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for _, value := range files[name] {
			all = append(all, "--"+name, value)
		}
	}
	for _, arg := range args {
		if strings.HasPrefix(arg, "--") {
			all = append(all, strings.SplitN(arg, "=", 2)...)
		} else {
			all = append(all, arg)
		}
	}

	for i := 1; i < len(all); i++ {
		if slices.Contains([]string{"-t", "--token", "--agent-token", "--etcd-s3-access-key", "--etcd-s3-secret-key"}, all[i-1]) {
			all[i] = "********"
		}
	}
	return all
}

// readConfigFile adds a file's settings; "key+" appends, "key" replaces.
func readConfigFile(v *tree.View, role, name string, out config) error {
	b, err := v.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	var doc map[string]yaml.Node
	if err := yaml.Unmarshal(b, &doc); err != nil {
		return fmt.Errorf("failed to parse %s: %w", name, err)
	}

	keys := slices.Sorted(maps.Keys(doc))
	for _, k := range keys {
		n := doc[k]
		flag, more := strings.CutSuffix(k, "+")
		if known, _ := findFlag(role, flag); !known {
			if role == "server" { // only a server skips unknown keys
				continue
			}
			return fmt.Errorf("flag provided but not defined: -%s", flag)
		}

		var vals []string
		switch n.Kind {
		case yaml.ScalarNode:
			vals = []string{n.Value}
		case yaml.SequenceNode:
			for _, x := range n.Content {
				vals = append(vals, x.Value)
			}
		default:
			return fmt.Errorf("%s: %s has no value", name, k)
		}

		if more {
			vals = append(slices.Clone(out[flag]), vals...)
		}
		out[flag] = vals
	}
	return nil
}

// token returns the cluster's token as configured, "" when none is.
func (c config) token(v *tree.View) (string, error) { return c.secret(v, "token") }

// secret returns the content of the file in FLAG-file, or else the value of the flag.
func (c config) secret(v *tree.View, flag string) (string, error) {
	f := c.get(flag + "-file")
	if f == "" {
		return strings.TrimSpace(c.get(flag)), nil
	}
	b, err := v.ReadFile(f)
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(string(b)), nil
}
