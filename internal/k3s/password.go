package k3s

import (
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/crypto/scrypt"
)

// A guest proves its Node's name with the password in NodePass. The cluster has its hash in a Secret, and refuses any other.

// NodePasswordSecret returns the name of that Secret in kube-system.
func NodePasswordSecret(node string) string { return node + ".node-password.k3s" }

// NodePasswordScript prints the guest's password, or nothing if it has none.
const NodePasswordScript = "[ ! -e " + NodePass + " ] || cat " + NodePass

// SecretScript prints the Node's password Secret, or nothing when there is none.
func SecretScript(node string) string {
	return scriptEnv + "timeout -k 1 8 k3s kubectl -n kube-system get secret " + quote(NodePasswordSecret(node)) + " -o json --ignore-not-found --request-timeout=6s\n"
}

// DeleteSecretScript deletes a Node's password Secret. It succeeds if the Secret is already gone. Its timeout is above the 30 s
// that an unreachable webhook can take.
func DeleteSecretScript(node string) string {
	return scriptEnv + "timeout -k 1 40 k3s kubectl -n kube-system delete secret " + quote(NodePasswordSecret(node)) + " --ignore-not-found --timeout=10s\n"
}

// PasswordMatches reports whether the output of SecretScript has the hash of a password.
func PasswordMatches(out []byte, password Secret) (bool, error) {
	if password.IsZero() {
		return false, nil
	}
	var secret struct{ Data struct{ Hash []byte } }
	if err := decodeJSON(string(out), &secret); err != nil {
		return false, err
	}

	var (
		salt       []byte
		logN, r, p uint8
		encoded    string
	)
	_, formatErr := fmt.Sscanf(string(secret.Data.Hash), "$1:%x:%d:%d:%d:%s", &salt, &logN, &r, &p, &encoded)
	want, decodeErr := base64.RawStdEncoding.DecodeString(encoded)
	affordable := logN <= 17 && r > 0 && r <= 8 && p == 1 // k3s uses 15, 8 and 1
	if formatErr != nil || decodeErr != nil || !affordable {
		return false, errors.New("its hash has an unknown format")
	}

	got, err := scrypt.Key([]byte(strings.TrimSpace(password.Reveal())), salt, 1<<logN, int(r), int(p), len(want))
	return subtle.ConstantTimeCompare(got, want) == 1, err
}
