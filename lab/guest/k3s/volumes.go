package k3s

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/google/uuid"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const volumesKey = "/registry/persistentvolumes/"

// volume is a PersistentVolume. Nothing is provisioned here: kubectl creates one as
// the local-path provisioner would, with the claim that it is bound to.
type volume struct {
	APIVersion string         `json:"apiVersion"`
	Kind       string         `json:"kind"`
	Meta       meta           `json:"metadata"`
	Spec       map[string]any `json:"spec"`
	Status     struct {
		Phase string `json:"phase"`
	} `json:"status"`
}

// localVolume is what the scheduler reads of a PersistentVolume.
type localVolume struct {
	Metadata meta
	Spec     struct {
		ClaimRef     meta
		NodeAffinity struct {
			Required struct{ NodeSelectorTerms []selector }
		}
	}
}

func (s *store) localVolumes(ctx context.Context) ([]localVolume, error) {
	got, err := s.c.Get(ctx, volumesKey, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	var volumes []localVolume
	for _, kv := range got.Kvs {
		v, err := decode[localVolume](kv.Value)
		if err != nil {
			return nil, err
		}
		volumes = append(volumes, v)
	}
	return volumes, nil
}

func (s *server) volumes(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/v1/persistentvolumes", s.authorized(s.listVolumes))
	mux.HandleFunc("POST /api/v1/persistentvolumes", s.authorized(s.createVolume))
	mux.HandleFunc("GET /api/v1/persistentvolumes/{name}", s.authorized(s.getOrDeleteVolume))
	mux.HandleFunc("DELETE /api/v1/persistentvolumes/{name}", s.authorized(s.getOrDeleteVolume))
	mux.HandleFunc("DELETE "+deployedPath("persistentvolumeclaims", "{ns}", "{name}"), s.authorized(s.deleteClaim))
}

// getOrDeleteVolume deletes at once, whereas Kubernetes waits until the volume's claim is gone.
func (s *server) getOrDeleteVolume(w http.ResponseWriter, r *http.Request) {
	if !permitted(w, r, "") {
		return
	}

	name := r.PathValue("name")
	got, err := s.client.Get(r.Context(), volumesKey+name)
	if err == nil && got.Count == 0 {
		err = errMissing
	}
	if err == nil && r.Method == http.MethodDelete {
		_, err = s.client.Delete(r.Context(), volumesKey+name)
	}
	if err != nil {
		failed(w, "persistentvolumes", name, err)
		return
	}
	reply(w, json.RawMessage(got.Kvs[0].Value))
}

func (s *server) deleteClaim(w http.ResponseWriter, r *http.Request) {
	if !permitted(w, r, "") {
		return
	}
	claim := meta{Namespace: r.PathValue("ns"), Name: r.PathValue("name")}
	if err := s.store().dropClaim(r.Context(), claim); err != nil {
		failed(w, "persistentvolumeclaims", claim.Name, err)
		return
	}
	reply(w, namespaceObject{APIVersion: "v1", Kind: "PersistentVolumeClaim", Meta: claim})
}

// dropClaim deletes a claim and its volume, and leaves the files. A claim exists here as soon as a volume names it.
func (s *store) dropClaim(ctx context.Context, claim meta) error {
	volumes, err := s.localVolumes(ctx)
	if err != nil {
		return err
	}
	keys := []string{deployedKey("persistentvolumeclaims", claim.Namespace, claim.Name)}
	for _, v := range volumes {
		if v.Spec.ClaimRef.key() == claim.key() {
			keys = append(keys, volumesKey+v.Metadata.Name)
		}
	}

	result := errMissing
	for _, key := range keys {
		gone, err := s.c.Delete(ctx, key)
		if err != nil {
			return err
		}
		if gone.Deleted > 0 {
			result = nil
		}
	}
	return result
}

func (s *server) listVolumes(w http.ResponseWriter, r *http.Request) {
	if !permitted(w, r, "") {
		return
	}
	got, err := s.client.Get(r.Context(), volumesKey, clientv3.WithPrefix())
	if err != nil {
		failed(w, "persistentvolumes", "", err)
		return
	}

	out := []volume{}
	for _, kv := range got.Kvs {
		v, err := decode[volume](kv.Value)
		if err != nil {
			failed(w, "persistentvolumes", "", err)
			return
		}
		v.Meta.Version = version(kv.ModRevision)
		out = append(out, v)
	}
	reply(w, listOf("PersistentVolumeList", out, got.Header.Revision))
}

// createVolume also does what the volume controller does: one that names a claim is
// bound to it.
func (s *server) createVolume(w http.ResponseWriter, r *http.Request) {
	if !permitted(w, r, "") {
		return
	}
	var v volume
	if err := json.NewDecoder(r.Body).Decode(&v); err != nil || v.Meta.Name == "" {
		refuse(w, http.StatusBadRequest, "BadRequest", "a PersistentVolume has a name")
		return
	}

	v.APIVersion = "v1"
	v.Kind = "PersistentVolume"
	v.Meta.UID = uuid.NewString()
	v.Meta.Created = time.Now().UTC().Truncate(time.Second)
	v.Status.Phase = "Available"
	if v.Spec["claimRef"] != nil {
		v.Status.Phase = "Bound"
	}
	b, err := json.Marshal(v)
	if err != nil {
		refuse(w, http.StatusBadRequest, "BadRequest", err.Error())
		return
	}

	key := volumesKey + v.Meta.Name
	put, err := putAtRevision(r.Context(), s.client, key, 0, b)
	if err == nil && !put.Succeeded {
		err = errExists
	}
	if err != nil {
		failed(w, "persistentvolumes", v.Meta.Name, err)
		return
	}
	w.WriteHeader(http.StatusCreated)
	reply(w, v)
}

// several prints resources of several kinds in one list, as "get nodes,pods" does.
func (k *kube) several(ctx context.Context, kinds string) error {
	all := list[json.RawMessage]{APIVersion: "v1", Kind: "List", Meta: map[string]string{"resourceVersion": ""}, Items: []json.RawMessage{}}
	for word := range strings.SplitSeq(kinds, ",") {
		res, _ := kind([]string{word})
		if res == "" || k.output != "json" {
			return errUnsupported
		}
		b, err := k.call(ctx, http.MethodGet, k.path(res), nil)
		if err != nil {
			return err
		}
		one, err := decode[list[json.RawMessage]](b)
		if err != nil {
			return err
		}
		all.Items = append(all.Items, one.Items...)
	}

	b, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return k.show("", b, true)
}
