//go:build kubernetes

package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// keyPair is a certificate and its key, in PEM.
type keyPair struct{ Cert, Key string }

// save writes NAME.crt and NAME.key.
func (p keyPair) save(name string) error {
	return errors.Join(writeFileAtomically(name+".key", p.Key), writeFileAtomically(name+".crt", p.Cert))
}

// authority is the cluster's only CA.
type authority struct{ keyPair }

const caName = tlsDir + "/server-ca"

func newAuthority() (authority, error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "k3s-stand-in-ca"}, KeyUsage: x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true,
	}
	pair, err := newKeyPair(template, nil)
	return authority{pair}, err
}

func loadAuthority() (authority, error) {
	cert, certErr := os.ReadFile(caName + ".crt")
	key, keyErr := os.ReadFile(caName + ".key")
	return authority{keyPair{string(cert), string(key)}}, errors.Join(certErr, keyErr)
}

// newKeyPair makes a key and its certificate, for a year. Without an issuer, the certificate signs itself.
func newKeyPair(template *x509.Certificate, issuer *tls.Certificate) (keyPair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return keyPair{}, err
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}

	template.NotBefore = time.Now().Add(-time.Hour)
	template.NotAfter = time.Now().AddDate(1, 0, 0)
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	keyDER, keyErr := x509.MarshalECPrivateKey(key)
	return keyPair{
		Cert: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})),
		Key:  string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: keyDER})),
	}, errors.Join(certErr, keyErr)
}

// issue writes NAME.crt and NAME.key, which serve both ends of a connection.
func (a authority) issue(name string, subject pkix.Name, hosts ...string) error {
	issuer, err := tls.X509KeyPair([]byte(a.Cert), []byte(a.Key))
	if err != nil {
		return err
	}

	template := &x509.Certificate{Subject: subject, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}

	pair, err := newKeyPair(template, &issuer)
	if err != nil {
		return err
	}
	return pair.save(name)
}

const kubeconfigText = `apiVersion: v1
kind: Config
current-context: default
contexts: [{name: default, context: {cluster: default, user: default}}]
clusters:
- name: default
  cluster:
    server: https://%s
    certificate-authority-data: %s
users:
- name: default
  user:
    client-certificate-data: %s
    client-key-data: %s
`

// issueKubeconfig issues the certificate name, and writes a kubeconfig with it.
func (a authority) issueKubeconfig(file, endpoint, name string, subject pkix.Name) error {
	if err := a.issue(name, subject); err != nil {
		return err
	}
	cert, certErr := os.ReadFile(name + ".crt")
	key, keyErr := os.ReadFile(name + ".key")
	if err := errors.Join(certErr, keyErr); err != nil {
		return err
	}
	encode := base64.StdEncoding.EncodeToString
	return writeFileAtomically(file, fmt.Sprintf(kubeconfigText, endpoint, encode([]byte(a.Cert)), encode(cert), encode(key)))
}

// userSubject returns the subject of a certificate for a user of Kubernetes.
func userSubject(name string, groups ...string) pkix.Name {
	return pkix.Name{CommonName: name, Organization: groups}
}
