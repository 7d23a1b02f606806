package k3s

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

var bootstrapToken = regexp.MustCompile(`^[a-z0-9]{6}\.[a-z0-9]{16}$`)

// hasBootstrapToken reports whether a request has a bootstrap token whose Secret exists. Real k3s also admits the certificate
// of a Node that exists. The lab does not, so a worker needs its token at each start.
func (s *server) hasBootstrapToken(r *http.Request) bool {
	token, isBearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !isBearer || slices.Contains(s.cfg.list("kube-apiserver-arg"), "enable-bootstrap-token-auth=false") {
		return false
	}

	id, password, _ := strings.Cut(token, ".")
	o, err := getObject[secretObject](r.Context(), s.client, secretsKey+"kube-system/bootstrap-token-"+id)
	if err != nil || o.Type != "bootstrap.kubernetes.io/token" || string(o.Data["usage-bootstrap-authentication"]) != "true" {
		return false
	}
	return string(o.Data["token-id"]) == id && string(o.Data["token-secret"]) == password
}

func (s *server) createSecret(r *http.Request) (any, error) {
	var sent struct {
		secretObject
		StringData map[string]string `json:"stringData"`
	}
	if err := json.NewDecoder(r.Body).Decode(&sent); err != nil || sent.Meta.Name == "" {
		return nil, badRequest("a Secret has a name")
	}

	o := sent.secretObject
	o.Meta.Namespace = r.PathValue("ns")
	o.Meta.assignIdentity(time.Now())
	if o.Data == nil {
		o.Data = map[string][]byte{}
	}
	for key, text := range sent.StringData {
		o.Data[key] = []byte(text)
	}

	put, err := putAtRevision(r.Context(), s.client, secretsKey+o.Meta.Namespace+"/"+o.Meta.Name, 0, o)
	if err == nil && !put.Succeeded {
		err = errExists
	}
	return o, err
}

// deleteSecrets implements "delete secrets -l SELECTOR".
func (k *kube) deleteSecrets(ctx context.Context) error {
	secrets, err := fetchObject[list[secretObject]](ctx, k, k.path("secrets")+"?labelSelector="+url.QueryEscape(k.selector))
	for _, o := range secrets.Items {
		err = errors.Join(err, k.delete(ctx, []string{"secret", o.Meta.Name}))
	}
	return err
}
