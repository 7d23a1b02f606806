package k3s

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/lab/guest/shell"
	"github.com/homeiac/homelab/lab/guest/system"
)

// kube is one kubectl call.
type kube struct {
	c    *shell.Call
	o    *system.OS
	base string
	http *http.Client

	namespace, output, selector string
	field                       string
	all, wait, overwrite        bool
	ignoreMissing, noHeaders    bool
	timeout                     time.Duration // of the deletion; 0: for ever
	request                     time.Duration // of one request; 0: kubectl's own 30 s to connect
	raw                         string
	until                       string // --for
	file                        string
	patch, patchType, manager   string
	replicas                    string
	showManaged                 bool
}

// apiError is an error response of the API. refused means that the connection failed.
type apiError struct {
	status
	refused bool
}

func (e *apiError) Error() string {
	switch {
	case e.refused:
		return e.Message
	case e.Reason == "":
		return "Error from server: " + e.Message
	}
	return fmt.Sprintf("Error from server (%s): %s", e.Reason, e.Message)
}

// apiFailure returns an answer of the API other than success.
func apiFailure(code int, reason, message string) error {
	return &apiError{Code: code, Reason: reason, Message: message}
}

// hasCode reports whether err is an answer of the API with that HTTP status.
func hasCode(err error, code int) bool {
	api, ok := errors.AsType[*apiError](err)
	return ok && api.Code == code
}

func kubectl(ctx context.Context, c *shell.Call, o *system.OS, args []string) int {
	k := &kube{c: c, o: o, namespace: "default", wait: true}
	config := cmp.Or(c.Env["KUBECONFIG"], kubeconfigFile)

	var words []string
	for i := 0; i < len(args); i++ {
		a := args[i]
		name, v, eq := strings.Cut(a, "=")
		val := func() string {
			if !eq {
				i++
				if i < len(args) {
					v = args[i]
				}
			}
			return v
		}

		var err error
		switch {
		case a == "--":
			words = append(words, args[i+1:]...)
			i = len(args)
		case name == "--kubeconfig":
			config = val()
		case name == "-n" || name == "--namespace":
			k.namespace = val()
		case name == "-o" || name == "--output":
			k.output = val()
		case strings.HasPrefix(a, "-o") && len(a) > 2 && !strings.HasPrefix(a, "-o="):
			k.output = a[2:]
		case name == "-l" || name == "--selector":
			k.selector = val()
		case name == "--field-selector":
			k.field = val()
		case a == "-A" || a == "--all-namespaces":
			k.all = true
		case name == "--wait":
			k.wait = !eq || v == "true"
		case name == "--for":
			k.until = val()
		case name == "--timeout":
			k.timeout, err = kubeDuration(val())
		case name == "--request-timeout":
			k.request, err = kubeDuration(val())
		case a == "--ignore-not-found" || a == "--ignore-not-found=true":
			k.ignoreMissing = true
		case a == "--no-headers" || a == "--no-headers=true":
			k.noHeaders = true
		case a == "--overwrite" || a == "--overwrite=true":
			k.overwrite = true
		case name == "--replicas":
			k.replicas = val()
		case name == "--raw":
			k.raw = val()
		case name == "-f" || name == "--filename":
			k.file = val()
		case name == "-p" || name == "--patch":
			k.patch = val()
		case name == "--type":
			k.patchType = val()
		case name == "--field-manager":
			k.manager = val()
		case a == "--show-managed-fields":
			k.showManaged = true
		case name == "--grace-period":
			val()
		case a == "--ignore-daemonsets", a == "--ignore-daemonsets=true", a == "--delete-emptydir-data", a == "--delete-emptydir-data=true",
			a == "--force", a == "--force=true", a == "--client", a == "--client=true", a == "--disable-eviction", a == "--now":
			if a == "--client" || a == "--client=true" {
				words = append(words, "--client")
			}
		case strings.HasPrefix(a, "-") && len(a) > 1:
			return c.Refuse("option " + a)
		default:
			words = append(words, a)
		}
		if err != nil {
			return printUsageError(c, "error: %v", err)
		}
	}

	if len(words) == 0 {
		return c.Refuse("no command")
	}
	if len(words) > 1 && words[0] == "version" && words[1] == "--client" {
		c.Printf("Client Version: %s\nKustomize Version: v5.7.1\n", c.Rest)
		return 0
	}

	if err := k.loadKubeconfig(config); err != nil {
		return printUsageError(c, "%v", err)
	}
	err := k.run(ctx, words)
	var ae *apiError
	switch {
	case err == nil:
		return 0
	case errors.Is(err, errAlreadyPrinted):
		return 1
	case errors.Is(err, errUnsupported):
		return c.Refuse(strings.Join(words, " "))
	case ctx.Err() != nil:
		return shell.SignalExitCode(ctx)
	case errors.As(err, &ae):
		return printUsageError(c, "%v", ae)
	}
	return printUsageError(c, "error: %v", err)
}

func kubeDuration(s string) (time.Duration, error) {
	if s == "0" {
		return 0, nil
	}
	if strings.Trim(s, "0123456789") == "" {
		s += "s"
	}
	return time.ParseDuration(s)
}

// loadKubeconfig reads the kubeconfig.
func (k *kube) loadKubeconfig(file string) error {
	b, err := k.c.FS().ReadFile(k.c.Abs(file))
	if err != nil {
		if strings.Contains(err.Error(), "permission denied") {
			return fmt.Errorf("time=%q level=warning msg=\"Unable to read %s, please start server with --write-kubeconfig-mode or --write-kubeconfig-group to modify kube config permissions\"\nerror: error loading config file %q: open %s: permission denied", time.Now().UTC().Format(time.RFC3339), file, file, file)
		}
		// Without a configuration kubectl turns to localhost:8080.
		return errors.New("The connection to the server localhost:8080 was refused - did you specify the right host or port?") //nolint:staticcheck // the real text
	}

	var doc struct {
		Clusters []struct {
			Cluster struct {
				CA     string `yaml:"certificate-authority-data"`
				CAFile string `yaml:"certificate-authority"`
				Server string `yaml:"server"`
			} `yaml:"cluster"`
		} `yaml:"clusters"`
		Users []struct {
			User struct {
				Cert     string `yaml:"client-certificate-data"`
				Key      string `yaml:"client-key-data"`
				CertFile string `yaml:"client-certificate"`
				KeyFile  string `yaml:"client-key"`
			} `yaml:"user"`
		} `yaml:"users"`
	}
	if err := yaml.Unmarshal(b, &doc); err != nil || len(doc.Clusters) == 0 || len(doc.Users) == 0 {
		return fmt.Errorf("error: error loading config file %q", file)
	}

	cluster := doc.Clusters[0].Cluster
	who := doc.Users[0].User
	ca, err1 := k.inlineOrFile(cluster.CA, cluster.CAFile)
	cert, err2 := k.inlineOrFile(who.Cert, who.CertFile)
	key, err3 := k.inlineOrFile(who.Key, who.KeyFile)
	if err := errors.Join(err1, err2, err3); err != nil {
		return fmt.Errorf("error: %w", err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("error: %w", err)
	}

	k.base = cluster.Server
	limit := 60 * time.Second
	if k.request > 0 {
		limit = k.request
	}
	k.http = k.o.HTTP(&tls.Config{RootCAs: certPool(ca), Certificates: []tls.Certificate{pair}}, limit)
	return nil
}

// inlineOrFile returns what a kubeconfig holds itself or names by file.
func (k *kube) inlineOrFile(data, file string) ([]byte, error) {
	if data == "" && file != "" {
		return k.c.FS().ReadFile(k.c.Abs(file))
	}
	return base64.StdEncoding.DecodeString(data)
}

// call asks the API.
func (k *kube) call(ctx context.Context, method, path string, body any) ([]byte, error) {
	c := &conn{base: k.base, http: k.http, head: http.Header{}}
	if method == http.MethodPatch {
		c.head.Set("Content-Type", "application/merge-patch+json")
	}

	b, code, err := c.do(ctx, method, path, body)
	if err != nil {
		host := strings.TrimPrefix(k.base, "https://")
		text := fmt.Sprintf("The connection to the server %s was refused - did you specify the right host or port?", host)
		switch s := err.Error(); {
		case strings.Contains(s, "x509") || strings.Contains(s, "certificate"):
			text = "Unable to connect to the server: " + s
		case strings.Contains(s, "dial tcp") && (strings.Contains(s, "timeout") || strings.Contains(s, "deadline")):
			text = fmt.Sprintf("Unable to connect to the server: dial tcp %s: i/o timeout", host)
		case strings.Contains(s, "Client.Timeout"):
			text = "Unable to connect to the server: net/http: request canceled (Client.Timeout exceeded while awaiting headers)"
		case strings.Contains(s, "deadline") || strings.Contains(s, "Timeout"):
			text = "Unable to connect to the server: net/http: TLS handshake timeout"
		}
		return nil, &apiError{refused: true, Message: text}
	}

	if code >= 400 {
		e := &apiError{}
		if json.Unmarshal(b, &e.status) != nil || e.Message == "" {
			e.status = status{Message: strings.TrimSpace(string(b)), Reason: "InternalError", Code: code}
		}
		return nil, e
	}
	return b, nil
}

// fetchObject gets an object from the API.
func fetchObject[T any](ctx context.Context, k *kube, path string) (object T, err error) {
	b, err := k.call(ctx, http.MethodGet, path, nil)
	if err != nil {
		return object, err
	}
	return decode[T](b)
}

var errUnsupported = errors.New("not simulated")

func (k *kube) run(ctx context.Context, w []string) error {
	switch w[0] {
	case "get":
		return k.get(ctx, w[1:])
	case "create":
		if res, names := parseResource(w[1:]); res == "configmaps" && len(names) == 1 {
			return k.createConfigMap(ctx, names[0])
		}
		return k.create(ctx, w[1:])
	case "scale":
		return k.scale(ctx, w[1:])
	case "exec":
		return k.exec(ctx, w[1:])
	case "delete":
		return k.delete(ctx, w[1:])
	case "label", "annotate":
		if k.file != "" {
			return k.labelNamed(ctx, w[0], w[1:])
		}
		return k.label(ctx, w[0], w[1:])
	case "patch":
		return k.mergePatch(ctx, w[1:])
	case "taint":
		return k.taint(ctx, w[1:])
	case "cordon", "uncordon", "drain":
		return k.cordon(ctx, w[0], w[1:])
	case "wait":
		return k.awaitReady(ctx, w[1:])
	case "version":
		v, err := fetchObject[map[string]string](ctx, k, "/version")
		if err != nil {
			return err
		}
		k.c.Printf("Client Version: %s\nKustomize Version: v5.7.1\nServer Version: %s\n", k.c.Rest, v["gitVersion"])
		return nil
	case "cluster-info":
		if _, err := k.call(ctx, http.MethodGet, "/healthz", nil); err != nil {
			return err
		}
		k.c.Printf("Kubernetes control plane is running at %s\n", k.base)
		return nil
	}
	return errUnsupported
}

// resourceNames has a line for each resource: its canonical name, and then its other names.
var resourceNames = []string{
	"nodes node no",
	"secrets secret",
	"pods pod po",
	"persistentvolumes persistentvolume pv",
	"poddisruptionbudgets poddisruptionbudget pdb",
	"configmaps configmap cm",
	"persistentvolumeclaims persistentvolumeclaim pvc",
	"deployments deployment deploy deployment.apps deployments.apps",
	"replicasets replicaset rs replicaset.apps replicasets.apps",
	"statefulsets statefulset sts statefulset.apps statefulsets.apps",
	"services service svc",
	"daemonsets daemonset.apps",
	"events event",
	"namespaces namespace ns",
	"networkpolicies networkpolicy netpol networkpolicies.networking.k8s.io",
	"customresourcedefinitions crd",
}

// parseResource returns a resource's canonical name, and the object's name of "node/x".
func parseResource(w []string) (string, []string) {
	if len(w) == 0 {
		return "", nil
	}
	first, name, slash := strings.Cut(w[0], "/")
	names := w[1:]
	if slash {
		names = append([]string{name}, names...)
	}

	for _, line := range resourceNames {
		if words := strings.Fields(line); slices.Contains(words, first) {
			return words[0], names
		}
	}
	return "", names
}

// groupPath returns the path of a resource's API group.
func groupPath(res string) string {
	switch res {
	case "poddisruptionbudgets":
		return "/apis/policy/v1"
	case "deployments", "replicasets", "statefulsets":
		return "/apis/apps/v1"
	case "endpointslices":
		return "/apis/discovery.k8s.io/v1"
	case "networkpolicies":
		return "/apis/networking.k8s.io/v1"
	}
	return "/api/v1"
}

// pathIn returns where a resource's objects in a namespace are. The empty namespace stands for all.
func pathIn(namespace, res string) string {
	if namespace == "" || res == "nodes" || res == "persistentvolumes" || res == "namespaces" {
		return groupPath(res) + "/" + res
	}
	return groupPath(res) + "/namespaces/" + namespace + "/" + res
}

// path returns where a resource's objects are, given -n and -A.
func (k *kube) path(res string) string {
	if k.all {
		return pathIn("", res)
	}
	return pathIn(k.namespace, res)
}

func (k *kube) get(ctx context.Context, w []string) error {
	if k.raw != "" {
		b, err := k.call(ctx, http.MethodGet, k.raw, nil)
		if err == nil {
			k.c.Printf("%s", b)
		}
		return err
	}
	if len(w) == 1 && strings.Contains(w[0], ",") {
		return k.getSeveralKinds(ctx, w[0])
	}

	res, names := parseResource(w)
	if res == "" {
		return unknownKind(w)
	}
	path := k.path(res)

	if len(names) == 0 {
		query := url.Values{}
		if k.selector != "" {
			query.Set("labelSelector", k.selector)
		}
		if k.field != "" {
			query.Set("fieldSelector", k.field)
		}
		if len(query) > 0 {
			path += "?" + query.Encode()
		}
		b, err := k.call(ctx, http.MethodGet, path, nil)
		if err != nil {
			return err
		}
		return k.show(res, b, true)
	}

	if len(names) > 1 {
		return errUnsupported
	}
	b, err := k.call(ctx, http.MethodGet, path+"/"+names[0], nil)
	if k.ignoreMissing && hasCode(err, http.StatusNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return k.show(res, b, false)
}

// unknownKind returns the error for a kind that the lab lacks. It has no custom resources, and says so as Kubernetes does.
func unknownKind(w []string) error {
	if len(w) == 0 {
		return errUnsupported
	}
	name, group, _ := strings.Cut(w[0], ".")
	if custom := strings.Contains(group, ".") && !strings.HasSuffix(group, ".k8s.io"); custom {
		return fmt.Errorf("the server doesn't have a resource type %q", name)
	}
	return errUnsupported
}

// awaitReady implements "kubectl wait --for=condition=Ready node/NAME".
func (k *kube) awaitReady(ctx context.Context, w []string) error {
	res, names := parseResource(w)
	if res != "nodes" || len(names) != 1 || k.until != "condition=Ready" {
		return errUnsupported
	}

	ctx, cancel := context.WithTimeout(ctx, cmp.Or(k.timeout, 30*time.Second))
	defer cancel()
	for {
		n, err := fetchObject[node](ctx, k, k.path(res)+"/"+names[0])
		if err != nil {
			return err
		}

		if n.isReady() {
			k.c.Printf("node/%s condition met\n", names[0])
			return nil
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return fmt.Errorf("timed out waiting for the condition on nodes/%s", names[0])
		}
	}
}

func (k *kube) delete(ctx context.Context, w []string) error {
	res, names := parseResource(w)
	if res == "pods" && len(names) == 0 && k.selector != "" {
		return k.deletePods(ctx)
	}
	if res == "secrets" && len(names) == 0 && k.selector != "" {
		return k.deleteSecrets(ctx)
	}
	deletable := slices.Contains([]string{"nodes", "secrets", "poddisruptionbudgets", "pods", "deployments", "services", "networkpolicies", "persistentvolumeclaims", "persistentvolumes"}, res)
	if !deletable || len(names) == 0 {
		return errUnsupported
	}

	path := k.path(res)
	deadline := time.Now().Add(365 * 24 * time.Hour)
	if k.timeout > 0 {
		deadline = time.Now().Add(k.timeout)
	}

	for _, n := range names {
		_, err := k.call(ctx, http.MethodDelete, path+"/"+n, nil)
		if k.ignoreMissing && hasCode(err, http.StatusNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		single := strings.TrimSuffix(res, "s")
		k.c.Printf("%s %q deleted\n", single, n)

		for k.wait {
			_, err := k.call(ctx, http.MethodGet, path+"/"+n, nil)
			if hasCode(err, http.StatusNotFound) {
				break
			}
			if time.Now().After(deadline) {
				return fmt.Errorf("timed out waiting for the condition on %s/%s", res, n)
			}
			if !sleep.For(ctx, 100*time.Millisecond) {
				return ctx.Err()
			}
		}
	}
	return nil
}

func (k *kube) label(ctx context.Context, verb string, w []string) error {
	res, rest := parseResource(w)
	supported := res == "nodes" || (res == "deployments" && verb == "annotate")
	if !supported || len(rest) < 2 {
		return errUnsupported
	}

	path := k.path(res) + "/" + rest[0]
	set := map[string]any{}
	for _, a := range rest[1:] {
		key, v, ok := strings.Cut(a, "=")
		switch {
		case ok:
			set[key] = v
		case strings.HasSuffix(a, "-"):
			set[strings.TrimSuffix(a, "-")] = nil
		default:
			return errUnsupported
		}
	}
	field := verb + "s"
	if verb == "annotate" {
		field = "annotations"
	}

	n, err := fetchObject[namedObject](ctx, k, path)
	if err != nil {
		return err
	}

	old := n.Meta.Labels
	if field == "annotations" {
		old = n.Meta.Annotations
	}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		current, there := old[key]
		replaces := there && set[key] != nil && current != set[key]
		if replaces && !k.overwrite {
			return fmt.Errorf("'%s' already has a value (%s), and --overwrite is false", key, current)
		}
	}

	if _, err := k.call(ctx, http.MethodPatch, path, map[string]any{"metadata": map[string]any{field: set}}); err != nil {
		return err
	}
	k.c.Printf("%s/%s %sed\n", strings.TrimSuffix(res, "s"), rest[0], strings.TrimSuffix(verb, "e"))
	return nil
}
