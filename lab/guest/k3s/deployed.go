package k3s

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// annoOwner names, at an object, the manifest that it came from last, and annoApplied the labels that it had there.
	annoOwner   = "objectset.rio.cattle.io/owner-name"
	annoApplied = "objectset.rio.cattle.io/applied"
	labelPrune  = "objectset.rio.cattle.io/prune"
)

// deployedKinds are the kinds that a manifest can make here, with their resources. Of an object only its
// metadata are kept, and the spec of a DaemonSet or a chart.
var deployedKinds = map[string]string{
	"Namespace": "namespaces", "ConfigMap": "configmaps", "PersistentVolumeClaim": "persistentvolumeclaims", "DaemonSet": "daemonsets",
	"HelmChart": "helmcharts", "HelmChartConfig": "helmchartconfigs",
}

// startFlannel leaves the file by which a guest shows that flannel has run since its boot.
func (s *server) startFlannel() error {
	if s.cfg.get("flannel-backend") == "none" {
		return nil
	}
	return s.v.Put("/run/flannel/subnet.env", []byte("FLANNEL_NETWORK=10.42.0.0/16\n"), 0o644)
}

// hasCNI reports whether pods get a network: from flannel, or from a deployed chart or DaemonSet of Cilium or Calico.
func (s *server) hasCNI(ctx context.Context) bool {
	if s.cfg.get("flannel-backend") != "none" {
		return true
	}
	return slices.ContainsFunc([]string{
		deployedKey("helmcharts", "kube-system", "cilium"), deployedKey("daemonsets", "kube-system", "cilium"), deployedKey("daemonsets", "kube-system", "calico-node"),
	}, func(key string) bool {
		r, err := s.client.Get(ctx, key)
		return err == nil && len(r.Kvs) > 0
	})
}

// deployedKey returns where an object is in etcd.
func deployedKey(resource, namespace, name string) string {
	if resource == "namespaces" {
		return spacesKey + name
	}
	return "/registry/" + resource + "/" + cmp.Or(namespace, "default") + "/" + name
}

// changeDeployed changes one object. change gets one without a uid if there is none.
func (s *store) changeDeployed(ctx context.Context, key string, change func(*namespaceObject) error) (namespaceObject, error) {
	for {
		var o namespaceObject
		r, err := s.c.Get(ctx, key)
		if err != nil {
			return o, err
		}
		rev := int64(0)
		for _, kv := range r.Kvs {
			rev = kv.ModRevision
			if json.Unmarshal(kv.Value, &o) != nil {
				return o, fmt.Errorf("%s is damaged", key)
			}
		}

		if o.Meta.Labels == nil {
			o.Meta.Labels = map[string]string{}
		}
		if err := change(&o); err != nil {
			return o, err
		}

		put, err := putAtRevision(ctx, s.c, key, rev, o)
		if err != nil || put.Succeeded {
			return o, err
		}
	}
}

// deployManifest does what k3s does with one manifest. It takes over the objects that exist, from whichever manifest, and
// keeps the labels that others gave them. It deletes those that came from this one and have left it, unless they
// have labelPrune.
func (s *store) deployManifest(ctx context.Context, addon string, objects []object) error {
	var wanted []string
	for _, o := range objects {
		resource := deployedKinds[o.Kind]
		if resource == "" {
			continue
		}

		key := deployedKey(resource, o.Meta.Namespace, o.Meta.Name)
		wanted = append(wanted, key)
		_, err := s.changeDeployed(ctx, key, func(d *namespaceObject) error {
			if d.Meta.UID == "" {
				d.APIVersion = "v1"
				d.Kind = o.Kind
				d.Meta.Name = o.Meta.Name
				d.Meta.Namespace = o.Meta.Namespace
				d.Meta.assignIdentity(time.Now())
			}

			for label := range strings.FieldsSeq(d.Meta.Annotations[annoApplied]) {
				delete(d.Meta.Labels, label)
			}
			if o.Kind == "DaemonSet" || strings.HasPrefix(o.Kind, "HelmChart") {
				d.Spec = o.Spec
			}
			maps.Copy(d.Meta.Labels, o.Meta.Labels)
			applied := slices.Sorted(maps.Keys(o.Meta.Labels))
			d.Meta.Annotations = patchMap(d.Meta.Annotations, map[string]*string{annoOwner: &addon, annoApplied: new(strings.Join(applied, " "))})
			maps.Copy(d.Meta.Annotations, o.Meta.Annotations)
			return nil
		})
		if err != nil {
			return err
		}
	}

	for _, resource := range deployedKinds {
		r, err := s.c.Get(ctx, "/registry/"+resource+"/", clientv3.WithPrefix())
		if err != nil {
			return err
		}
		for _, kv := range r.Kvs {
			o, err := decode[namespaceObject](kv.Value)
			prunable := o.Meta.Annotations[annoOwner] == addon && o.Meta.Labels[labelPrune] != "false"
			if err == nil && prunable && !slices.Contains(wanted, string(kv.Key)) {
				err = s.dropDeployed(ctx, string(kv.Key), o)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// dropDeployed deletes an object, and with a Namespace all that is in it.
func (s *store) dropDeployed(ctx context.Context, key string, o namespaceObject) error {
	ops := []clientv3.Op{clientv3.OpDelete(key)}
	for _, resource := range deployedKinds {
		if o.Kind == "Namespace" && resource != "namespaces" {
			ops = append(ops, clientv3.OpDelete(deployedKey(resource, o.Meta.Name, ""), clientv3.WithPrefix()))
		}
	}
	_, err := s.c.Txn(ctx).Then(ops...).Commit()
	return err
}

// registerDeployedRoutes lets those objects be read, and their labels be changed.
func (s *server) registerDeployedRoutes(mux *http.ServeMux) {
	for kind, api := range map[string]string{
		"DaemonSet": "/apis/apps/v1/", "PersistentVolumeClaim": "/api/v1/", "HelmChart": "/apis/helm.cattle.io/v1/", "HelmChartConfig": "/apis/helm.cattle.io/v1/",
	} {
		resource := deployedKinds[kind]
		mux.HandleFunc("GET "+api+resource, s.forAdmins(resource, func(r *http.Request) (any, error) { return s.listDeployed(r, kind, "/registry/"+resource+"/") }))
	}

	mux.HandleFunc("GET /apis/k3s.cattle.io/v1/namespaces/kube-system/addons", s.forAdmins("addons", func(r *http.Request) (any, error) {
		return s.listDeployed(r, "Addon", "/registry/addons/")
	}))
	mux.HandleFunc("GET /apis/batch/v1/namespaces/kube-system/jobs", s.forAdmins("jobs", func(r *http.Request) (any, error) {
		return s.listDeployed(r, "Job", "/registry/jobs/") // the lab installs no chart
	}))

	for _, resource := range deployedKinds {
		path := deployedPath(resource, "{ns}", "{name}")
		mux.HandleFunc("GET "+path, s.forAdmins(resource, func(r *http.Request) (any, error) {
			return getObject[json.RawMessage](r.Context(), s.client, deployedKey(resource, r.PathValue("ns"), r.PathValue("name")))
		}))
		mux.HandleFunc("PATCH "+path, s.forAdmins(resource, func(r *http.Request) (any, error) { return s.labelDeployed(r, resource) }))
	}
}

func deployedPath(resource, namespace, name string) string {
	if resource == "namespaces" {
		return "/api/v1/namespaces/" + name
	}
	return "/api/v1/namespaces/" + namespace + "/" + resource + "/" + name
}

// labelPatch sets labels and annotations, and removes those without a value.
type labelPatch struct {
	Meta struct {
		Labels      map[string]*string `json:"labels,omitempty"`
		Annotations map[string]*string `json:"annotations,omitempty"`
	} `json:"metadata"`
}

func (patch labelPatch) applyTo(m *meta) {
	m.Labels = patchMap(m.Labels, patch.Meta.Labels)
	m.Annotations = patchMap(m.Annotations, patch.Meta.Annotations)
}

func patchMap(old map[string]string, patch map[string]*string) map[string]string {
	patched := map[string]string{}
	maps.Copy(patched, old)
	for key, value := range patch {
		delete(patched, key)
		if value != nil {
			patched[key] = *value
		}
	}
	return patched
}

func (s *server) labelDeployed(r *http.Request, resource string) (any, error) {
	var patch labelPatch
	if err := json.NewDecoder(r.Body).Decode(&patch); err != nil {
		return nil, badRequest(err.Error())
	}

	return s.store().changeDeployed(r.Context(), deployedKey(resource, r.PathValue("ns"), r.PathValue("name")), func(o *namespaceObject) error {
		if o.Meta.UID == "" {
			return errMissing
		}
		patch.applyTo(&o.Meta)
		return nil
	})
}

// errAlreadyPrinted is returned by a command that has printed its own errors.
var errAlreadyPrinted = errors.New("told already")

// labelNamed implements "label -f - LABEL" and the same for annotate, with JSON documents on its standard input. It goes on after an object that
// is missing.
func (k *kube) labelNamed(ctx context.Context, verb string, w []string) error {
	if len(w) != 1 || k.file != "-" {
		return errUnsupported
	}

	var patch labelPatch
	if key, value, set := strings.Cut(w[0], "="); set {
		patch.Meta.Labels = map[string]*string{key: &value}
	} else {
		patch.Meta.Labels = map[string]*string{strings.TrimSuffix(key, "-"): nil}
	}
	done := "labeled"
	if verb == "annotate" {
		patch.Meta.Labels, patch.Meta.Annotations = nil, patch.Meta.Labels
		done = "annotated"
	}

	var result error
	for in := json.NewDecoder(k.c.In(ctx)); ; {
		var o namespaceObject
		if err := in.Decode(&o); errors.Is(err, io.EOF) {
			return result
		} else if err != nil {
			return fmt.Errorf("error parsing STDIN: %w", err)
		}

		resource := deployedKinds[o.Kind]
		err := fmt.Errorf("resource mapping not found for name: %q namespace: %q from \"STDIN\": no matches for kind %q in version %q\nensure CRDs are installed first",
			o.Meta.Name, o.Meta.Namespace, o.Kind, o.APIVersion)
		if resource != "" {
			_, err = k.call(ctx, http.MethodPatch, deployedPath(resource, cmp.Or(o.Meta.Namespace, k.namespace), o.Meta.Name), patch)
		}
		if err != nil {
			fmt.Fprintln(k.c.Stderr, err)
			result = errAlreadyPrinted
			continue
		}
		k.c.Printf("%s/%s %s\n", strings.ToLower(o.Kind), o.Meta.Name, done)
	}
}
