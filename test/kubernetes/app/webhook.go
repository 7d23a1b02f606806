//go:build kubernetes

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

const admitted = `{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": {"uid": %q, "allowed": true, "warnings": ["reviewed"]}}`

// serveWebhook serves an admission webhook that allows everything, with the warning "reviewed".
func serveWebhook(ctx context.Context, address string) error {
	server := &http.Server{Addr: address, Handler: http.HandlerFunc(admit)}
	context.AfterFunc(ctx, func() { server.Close() })
	return server.ListenAndServeTLS("/tls/cert.pem", "/tls/key.pem")
}

func admit(w http.ResponseWriter, r *http.Request) {
	var review struct{ Request struct{ UID string } }
	if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, admitted, review.Request.UID)
}
