package k3s

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"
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

func (v *volume) metadata() *meta { return &v.Meta }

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
	volumes, _, err := listObjects[localVolume](ctx, s.c, volumesKey)
	return volumes, err
}

func (s *server) registerVolumeRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/v1/persistentvolumes", s.forAdmins("persistentvolumes", s.listVolumes))
	mux.HandleFunc("POST /api/v1/persistentvolumes", s.requireClientCert(s.createVolume))
	mux.HandleFunc("GET /api/v1/persistentvolumes/{name}", s.forAdmins("persistentvolumes", s.getOrDeleteVolume))
	mux.HandleFunc("DELETE /api/v1/persistentvolumes/{name}", s.forAdmins("persistentvolumes", s.getOrDeleteVolume))
	mux.HandleFunc("DELETE "+deployedPath("persistentvolumeclaims", "{ns}", "{name}"), s.forAdmins("persistentvolumeclaims", s.deleteClaim))
}

// getOrDeleteVolume deletes at once, whereas Kubernetes waits until the volume's claim is gone.
func (s *server) getOrDeleteVolume(r *http.Request) (any, error) {
	key := volumesKey + r.PathValue("name")
	object, err := getObject[json.RawMessage](r.Context(), s.client, key)
	if err == nil && r.Method == http.MethodDelete {
		_, err = s.client.Delete(r.Context(), key)
	}
	return object, err
}

func (s *server) deleteClaim(r *http.Request) (any, error) {
	claim := meta{Namespace: r.PathValue("ns"), Name: r.PathValue("name")}
	if err := s.store().dropClaim(r.Context(), claim); err != nil {
		return nil, err
	}
	return namespaceObject{APIVersion: "v1", Kind: "PersistentVolumeClaim", Meta: claim}, nil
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

func (s *server) listVolumes(r *http.Request) (any, error) {
	volumes, rev, err := listObjects[volume](r.Context(), s.client, volumesKey)
	return listOf("PersistentVolumeList", volumes, rev), err
}

// createVolume also does what the volume controller does: one that names a claim is
// bound to it.
func (s *server) createVolume(w http.ResponseWriter, r *http.Request) {
	if !requireAdminOrNode(w, r, "") {
		return
	}
	var v volume
	if err := json.NewDecoder(r.Body).Decode(&v); err != nil || v.Meta.Name == "" {
		writeAPIError(w, http.StatusBadRequest, "BadRequest", "a PersistentVolume has a name")
		return
	}

	v.APIVersion = "v1"
	v.Kind = "PersistentVolume"
	v.Meta.assignIdentity(time.Now())
	v.Status.Phase = "Available"
	if v.Spec["claimRef"] != nil {
		v.Status.Phase = "Bound"
	}
	put, err := putAtRevision(r.Context(), s.client, volumesKey+v.Meta.Name, 0, v)
	if err == nil && !put.Succeeded {
		err = errExists
	}
	if err != nil {
		writeStoreError(w, "persistentvolumes", v.Meta.Name, err)
		return
	}
	w.WriteHeader(http.StatusCreated)
	replyJSON(w, v)
}

// getSeveralKinds prints resources of several kinds in one list, as "get nodes,pods" does.
func (k *kube) getSeveralKinds(ctx context.Context, kinds string) error {
	all := list[json.RawMessage]{APIVersion: "v1", Kind: "List", Meta: map[string]string{"resourceVersion": ""}, Items: []json.RawMessage{}}
	for word := range strings.SplitSeq(kinds, ",") {
		res, _ := parseResource([]string{word})
		if res == "" || k.output != "json" {
			return errUnsupported
		}
		one, err := fetchObject[list[json.RawMessage]](ctx, k, k.path(res))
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
