// Package kubernetes tests our programs against real Kubernetes, in containers that stand for VMs. A stand-in takes
// the place of k3s. docs/developers/kubernetes.md says what is real, and how to run the tests.
package kubernetes
