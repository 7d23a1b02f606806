package k3s

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"
)

// registerConfigMapRoutes lets ConfigMaps be created and listed. They are stored with those of manifests (deployed.go).
func (s *server) registerConfigMapRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/v1/namespaces/{ns}/configmaps", s.forAdmins("configmaps", s.listConfigMaps))
	mux.HandleFunc("POST /api/v1/namespaces/{ns}/configmaps", s.requireClientCert(s.createConfigMap))
	mux.HandleFunc("GET /api/v1/namespaces/kube-system/configmaps/local-path-config", s.requireClientCert(s.localPathConfig))
}

func (s *server) listConfigMaps(r *http.Request) (any, error) {
	return s.listDeployed(r, "ConfigMap", deployedKey("configmaps", r.PathValue("ns"), ""))
}

func (s *server) listDeployed(r *http.Request, kind, prefix string) (any, error) {
	objects, rev, err := listObjects[json.RawMessage](r.Context(), s.client, prefix)
	return listOf(kind+"List", objects, rev), err
}

func (s *server) createConfigMap(w http.ResponseWriter, r *http.Request) {
	if !requireAdminOrNode(w, r, "") {
		return
	}
	var sent namespaceObject
	if err := json.NewDecoder(r.Body).Decode(&sent); err != nil || sent.Meta.Name == "" {
		writeAPIError(w, http.StatusBadRequest, "BadRequest", "a ConfigMap has a name")
		return
	}

	sent.Meta.Namespace = r.PathValue("ns")
	sent.Meta.assignIdentity(time.Now())
	_, err := s.store().changeDeployed(r.Context(), deployedKey("configmaps", sent.Meta.Namespace, sent.Meta.Name), func(o *namespaceObject) error {
		if o.Meta.UID != "" {
			return errExists
		}
		*o = sent
		return nil
	})
	if err != nil {
		writeStoreError(w, "configmaps", sent.Meta.Name, err)
		return
	}

	w.WriteHeader(http.StatusCreated)
	replyJSON(w, sent)
}

// createConfigMap implements "create configmap NAME".
func (k *kube) createConfigMap(ctx context.Context, name string) error {
	_, err := k.call(ctx, http.MethodPost, k.path("configmaps"), namespaceObject{APIVersion: "v1", Kind: "ConfigMap", Meta: meta{Name: name}})
	if err == nil {
		k.c.Printf("configmap/%s created\n", name)
	}
	return err
}

func (s *server) isAddonDisabled(addon string) bool {
	return slices.Contains(s.cfg.list("disable"), addon)
}

func (s *server) localPathConfig(w http.ResponseWriter, r *http.Request) {
	const helper = "apiVersion: v1\nkind: Pod\nspec:\n  containers:\n  - name: helper-pod\n    image: \"rancher/mirrored-library-busybox:1.37.0\"\n"
	switch {
	case !requireAdminOrNode(w, r, ""):
	case s.isAddonDisabled("local-storage"):
		writeStoreError(w, "configmaps", "local-path-config", errMissing)
	default:
		replyJSON(w, map[string]any{
			"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta{Name: "local-path-config", Namespace: "kube-system"},
			"data": map[string]string{"helperPod.yaml": helper},
		})
	}
}
