//go:build kubernetes

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
)

var bootstrapToken = regexp.MustCompile(`^[a-z0-9]{6}\.[a-z0-9]{16}$`)

// k3s answers /v1-k3s/readyz on the API's port. With these objects, the API server answers 404 there, and refuses the same
// tokens as k3s.
var readyzAccess = map[string]string{
	"clusterroles": `{"metadata": {"name": "k3s-readyz"}, "rules": [{"nonResourceURLs": ["/v1-k3s/readyz"], "verbs": ["get"]}]}`,
	"clusterrolebindings": `{"metadata": {"name": "k3s-readyz"}, "roleRef": {"kind": "ClusterRole", "name": "k3s-readyz"},
	"subjects": [{"kind": "Group", "name": "system:bootstrappers"}]}`,
}

func (a api) permitReadyz(ctx context.Context) error {
	for resource, object := range readyzAccess {
		err := a.call(ctx, http.MethodPost, "/apis/rbac.authorization.k8s.io/v1/"+resource, object, nil)
		if err != nil && !errors.Is(err, errExists) {
			return err
		}
	}
	return nil
}

// bootstrapTokenFlag returns the flag of the API server that k3s always sets. kube-apiserver-arg can override it.
func (c config) bootstrapTokenFlag() string {
	const disabled = "enable-bootstrap-token-auth=false"
	if slices.Contains(c.flags["kube-apiserver-arg"], disabled) {
		return "--" + disabled
	}
	return "--enable-bootstrap-token-auth"
}

// isBootstrapper reports whether the API server accepts a bootstrap token.
func (a api) isBootstrapper(ctx context.Context, token string) bool {
	var review struct {
		Status struct{ User struct{ Groups []string } }
	}
	err := a.call(ctx, http.MethodPost, "/apis/authentication.k8s.io/v1/tokenreviews", fmt.Sprintf(`{"spec": {"token": %q}}`, token), &review)
	return err == nil && slices.Contains(review.Status.User.Groups, "system:bootstrappers")
}

// isAuthorized checks the token of a request. An agent that runs no longer names its Node, and k3s would admit it by its certificate.
func (s *supervisor) isAuthorized(ctx context.Context, r *http.Request) bool {
	role, password, _ := r.BasicAuth()
	switch {
	case role != "agent":
		return password == s.password
	case bootstrapToken.MatchString(password):
		return r.Header.Get("k3s-Node-Name") == "" || s.kube.isBootstrapper(ctx, password)
	}
	return password == s.agentPassword
}
