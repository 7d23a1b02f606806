package k3s

import (
	"fmt"
	"regexp"
	"strings"
)

// A bootstrap token lets a worker join. Unlike the server token, it does not open the keys of the cluster's CAs. It has the
// form ID.SECRET, of which the id is public, and is valid while its Secret exists. Ours does not expire, because a worker needs
// it again when its Node is gone or its certificate has expired.

const (
	// BootstrapTokenPrefix is followed by a token's id in the etcd key of its Secret.
	BootstrapTokenPrefix = "/registry/secrets/kube-system/bootstrap-token-"
	// workerTokenLabel marks the Secret of the token that homelab gives to workers.
	workerTokenLabel = "homelab/worker-token"
	// TokenTestPath is a path of a server that admits each client that may join as a worker.
	TokenTestPath = "/v1-k3s/readyz"
)

// The lengths of a bootstrap token's parts.
const bootstrapIDLength, bootstrapSecretLength = 6, 16

var bootstrapToken = regexp.MustCompile(`^([a-z0-9]{6})\.[a-z0-9]{16}$`)

// bootstrapTokenGlob is bootstrapToken as a shell pattern.
var bootstrapTokenGlob = strings.Repeat("[a-z0-9]", bootstrapIDLength) + "." + strings.Repeat("[a-z0-9]", bootstrapSecretLength)

// BootstrapTokenID returns the id of a full or short bootstrap token, or "" for any other token.
func BootstrapTokenID(s Secret) string {
	t, _ := ParseToken(s) // an invalid token has no password
	match := bootstrapToken.FindStringSubmatch(t.Password.Reveal())
	if match == nil || t.User != "" {
		return ""
	}
	return match[1]
}

// Scripts for a server. The first prints the input of ParseWorkerToken, and the second reads the manifest of NewWorkerToken.
const (
	WorkerTokenScript       = scriptEnv + "timeout -k 1 8 k3s kubectl -n kube-system get secrets -l " + workerTokenLabel + " -o json --request-timeout=6s\n"
	CreateWorkerTokenScript = scriptEnv + "timeout -k 1 40 k3s kubectl create -f -\n" // an unreachable webhook can take 30 s
)

// BootstrapTokensOff is the argument of kube-apiserver with which a server refuses all bootstrap tokens.
const BootstrapTokensOff = "enable-bootstrap-token-auth=false"

// FindBootstrapTokensOffScript succeeds if a server's configuration or unit has that argument.
const FindBootstrapTokensOffScript = "cat " + ConfigPath + " " + ConfigPath + ".d/* /etc/systemd/system/k3s*.service 2>/dev/null" +
	" | grep -q " + BootstrapTokensOff

// workerTokenManifest is the Secret that k3s token create --ttl 0 makes, with our label.
const workerTokenManifest = `apiVersion: v1
kind: Secret
type: bootstrap.kubernetes.io/token
metadata:
  name: bootstrap-token-%[1]s
  namespace: kube-system
  labels: {` + workerTokenLabel + `: "true"}
stringData:
  description: The workers of homelab join with this token.
  token-id: %[1]q
  token-secret: %[2]q
  usage-bootstrap-authentication: "true"
  auth-extra-groups: system:bootstrappers:k3s:default-node-token
`

// NewWorkerToken returns a bootstrap token, and the manifest of its Secret. random is a result of crypto/rand.Text.
func NewWorkerToken(random string) (token, manifest Secret) {
	id := strings.ToLower(random[:bootstrapIDLength])
	secret := strings.ToLower(random[bootstrapIDLength:][:bootstrapSecretLength])
	return NewSecret(id + "." + secret), NewSecret(fmt.Sprintf(workerTokenManifest, id, secret))
}

// ParseWorkerToken returns the first token in the output of WorkerTokenScript, or the zero Secret if there is none.
func ParseWorkerToken(out []byte) (Secret, error) {
	var list struct {
		Items []struct{ Data map[string][]byte }
	}
	if err := decodeJSON(string(out), &list); err != nil {
		return Secret{}, err
	}

	for _, item := range list.Items {
		token := NewSecret(string(item.Data["token-id"]) + "." + string(item.Data["token-secret"]))
		if BootstrapTokenID(token) != "" {
			return token, nil
		}
	}
	return Secret{}, nil
}
