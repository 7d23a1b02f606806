package k3s

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

func (k *kube) node(ctx context.Context, name string) (node, error) {
	return fetchObject[node](ctx, k, "/api/v1/nodes/"+name)
}

// mergePatch implements "patch node|pod NAME --type=merge -p JSON".
func (k *kube) mergePatch(ctx context.Context, w []string) error {
	res, names := parseResource(w)
	supported := res == "nodes" || res == "pods"
	if !supported || len(names) != 1 || k.patchType != "merge" || !json.Valid([]byte(k.patch)) {
		return errUnsupported
	}
	path := k.path(res) + "/" + names[0] + "?fieldManager=" + url.QueryEscape(cmp.Or(k.manager, "kubectl-patch"))
	if _, err := k.call(ctx, http.MethodPatch, path, json.RawMessage(k.patch)); err != nil {
		return err
	}
	k.c.Printf("%s/%s patched\n", strings.TrimSuffix(res, "s"), names[0])
	return nil
}

// taint sets (key=value:effect) and removes (key:effect-) taints of a Node. A taint is its key and its effect:
// --overwrite with another effect adds a second one.
func (k *kube) taint(ctx context.Context, w []string) error {
	res, rest := parseResource(w)
	if res != "nodes" || len(rest) < 2 {
		return errUnsupported
	}
	n, err := k.node(ctx, rest[0])
	if err != nil {
		return err
	}

	var added []taint
	did := "untainted"
	for _, a := range rest[1:] {
		word, removed := strings.CutSuffix(a, "-")
		key, effect, ok := strings.Cut(word, ":")
		if !ok {
			return errUnsupported
		}
		key, value, _ := strings.Cut(key, "=")

		same := func(t taint) bool { return t.Key == key && t.Effect == effect }
		switch there := slices.ContainsFunc(n.Spec.Taints, same); {
		case removed && !there:
			return fmt.Errorf("taint %q not found", word)
		case !removed && there && !k.overwrite:
			return fmt.Errorf("node %s already has %s taint(s) with same effect(s) and --overwrite is false", rest[0], key)
		case !removed:
			added = append(added, taint{Key: key, Value: value, Effect: effect})
			did = "tainted"
		}
		n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, same)
	}

	patch := map[string]any{"spec": map[string]any{"taints": append(added, n.Spec.Taints...)}}
	if _, err := k.call(ctx, http.MethodPatch, "/api/v1/nodes/"+rest[0], patch); err != nil {
		return err
	}

	if k.overwrite {
		did = "modified"
	}
	k.c.Printf("node/%s %s\n", rest[0], did)
	return nil
}

// cordon implements cordon, uncordon and drain.
func (k *kube) cordon(ctx context.Context, verb string, names []string) error {
	if len(names) == 0 {
		return errUnsupported
	}

	for _, name := range names {
		name = strings.TrimPrefix(name, "node/")
		n, err := k.node(ctx, name)
		if err != nil {
			return err
		}

		wanted := verb != "uncordon"
		did := "cordoned"
		if !wanted {
			did = "uncordoned"
		}
		if n.Spec.Unschedulable == wanted {
			did = "already " + did
		} else if _, err := k.call(ctx, http.MethodPatch, "/api/v1/nodes/"+name, map[string]any{"spec": map[string]any{"unschedulable": wanted}}); err != nil {
			return err
		}
		k.c.Printf("node/%s %s\n", name, did)

		if verb == "drain" {
			if err := k.drain(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// withoutManagers returns an object or a list as kubectl prints it unless --show-managed-fields is given.
func withoutManagers(b []byte) ([]byte, error) {
	doc, err := decode[map[string]any](b)
	if err != nil {
		return nil, err
	}
	items, _ := doc["items"].([]any)
	for _, item := range append(items, doc) {
		object, _ := item.(map[string]any)
		metadata, _ := object["metadata"].(map[string]any)
		delete(metadata, "managedFields")
	}
	return json.Marshal(doc)
}
