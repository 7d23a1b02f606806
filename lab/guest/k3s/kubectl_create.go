package k3s

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// create makes the objects that standard input describes (create -f -).
func (k *kube) create(ctx context.Context, words []string) error {
	if len(words) != 0 || k.file != "-" {
		return errUnsupported
	}
	if k.raw != "" {
		return k.createRaw(ctx)
	}

	in := yaml.NewDecoder(k.c.In(ctx))
	for {
		var doc map[string]any
		err := in.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("error parsing STDIN: %w", err)
		}
		if err := k.createObject(ctx, doc); err != nil {
			return err
		}
	}
}

func (k *kube) createObject(ctx context.Context, doc map[string]any) error {
	text, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	o, err := decode[namespaceObject](text)
	if err != nil {
		return err
	}
	if node := o.Meta.Annotations["volume.kubernetes.io/selected-node"]; o.Kind == "PersistentVolumeClaim" && node != "" {
		return k.provisionVolume(ctx, o.Meta, node)
	}
	if !slices.Contains([]string{"PersistentVolume", "PodDisruptionBudget", "Pod", "Deployment", "Service", "NetworkPolicy", "Secret"}, o.Kind) {
		return errUnsupported
	}

	singular := strings.ToLower(o.Kind)
	resource, _ := parseResource([]string{singular})
	if _, err := k.call(ctx, http.MethodPost, pathIn(cmp.Or(o.Meta.Namespace, k.namespace), resource), doc); err != nil {
		return err
	}
	k.c.Printf("%s/%s created\n", singular, o.Meta.Name)
	return nil
}

// createRaw implements "create --raw PATH -f -".
func (k *kube) createRaw(ctx context.Context) error {
	var body json.RawMessage
	if err := json.NewDecoder(k.c.In(ctx)).Decode(&body); err != nil {
		return badRequest(err.Error())
	}
	answer, err := k.call(ctx, http.MethodPost, k.raw, body)
	k.c.Printf("%s", answer)
	return err
}

// provisionVolume creates the volume of a claim as the local-path provisioner does, but not its folder.
func (k *kube) provisionVolume(ctx context.Context, claim meta, node string) error {
	const provisioned = `{kind: PersistentVolume, metadata: {name: %[1]s}, spec: {claimRef: {namespace: %[2]s, name: %[3]s}, local: {path: %[5]s/storage/%[1]s_%[2]s_%[3]s},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%[4]s]}]}]}}}}`

	var doc map[string]any
	if err := yaml.Unmarshal(fmt.Appendf(nil, provisioned, "pvc-"+randomHex(4), cmp.Or(claim.Namespace, k.namespace), claim.Name, node, dataDir), &doc); err != nil {
		return err
	}
	return k.createObject(ctx, doc)
}
