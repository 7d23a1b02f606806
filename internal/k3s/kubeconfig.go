package k3s

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"

	"go.yaml.in/yaml/v3"
)

// RewriteKubeconfig adapts a server's k3s.yaml for remote use. The original points to 127.0.0.1,
// and names everything "default". The result points to serverURL (https://IP:6443), and uses name
// for the cluster, user and context. Both files are secret.
func RewriteKubeconfig(data []byte, serverURL, name string) ([]byte, error) {
	if u, err := url.Parse(serverURL); err != nil || u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("kubeconfig: %q is not an https URL", serverURL)
	}
	if name == "" {
		return nil, errors.New("kubeconfig: it needs a name")
	}

	var c map[string]any
	if err := yaml.Unmarshal(data, &c); err != nil {
		return nil, errors.New("kubeconfig: it is not YAML") // the parser's error may quote a private key
	}

	item := func(section, key string) (body map[string]any, err error) {
		list, _ := c[section].([]any)
		if len(list) != 1 {
			return nil, fmt.Errorf("kubeconfig: %d %s where k3s writes one", len(list), section)
		}
		named, _ := list[0].(map[string]any)
		body, _ = named[key].(map[string]any)
		if body == nil {
			return nil, fmt.Errorf("kubeconfig: %s has no %s", section, key)
		}
		named["name"] = name
		return body, nil
	}

	cluster, err := item("clusters", "cluster")
	if err != nil {
		return nil, err
	}
	if _, err := item("users", "user"); err != nil {
		return nil, err
	}
	context, err := item("contexts", "context")
	if err != nil {
		return nil, err
	}

	cluster["server"] = serverURL
	context["cluster"] = name
	context["user"] = name
	c["current-context"] = name

	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := encoder.Encode(c); err != nil {
		return nil, errors.New("kubeconfig: it cannot be written as YAML")
	}
	return out.Bytes(), nil
}

// ParseKubeconfig returns the API's URL and the client's credentials from a server's k3s.yaml.
func ParseKubeconfig(data []byte) (server string, config *tls.Config, err error) {
	var file struct {
		Clusters []struct{ Cluster map[string]string }
		Users    []struct{ User map[string]string }
	}
	if yaml.Unmarshal(data, &file) != nil || len(file.Clusters) != 1 || len(file.Users) != 1 {
		return "", nil, errors.New("kubeconfig: k3s has not written it") // the parser's error may quote a private key
	}
	cluster := file.Clusters[0].Cluster
	user := file.Users[0].User

	decode := func(text string) []byte {
		pem, _ := base64.StdEncoding.DecodeString(text) // the callers reject what is not PEM
		return pem
	}
	roots := x509.NewCertPool()
	pair, err := tls.X509KeyPair(decode(user["client-certificate-data"]), decode(user["client-key-data"]))
	if err != nil || !roots.AppendCertsFromPEM(decode(cluster["certificate-authority-data"])) {
		return "", nil, errors.New("kubeconfig: it contains no valid credentials")
	}
	return cluster["server"], &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, Certificates: []tls.Certificate{pair}}, nil
}
