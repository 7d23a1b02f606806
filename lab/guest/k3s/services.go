package k3s

import (
	"encoding/json"
	"slices"
	"time"
)

// service is a Service. It only says which pods it selects.
type service struct {
	Kind string `json:"kind"`
	Meta meta   `json:"metadata"`
	Spec struct {
		Selector map[string]string `json:"selector,omitempty"`
	} `json:"spec"`
}

func (s *service) metadata() *meta { return &s.Meta }

func (w *workloads) addService(s *service, now time.Time) {
	s.Kind = "Service"
	s.Meta.stamp(now)
	w.Services = append(without(w.Services, s.Meta.key()), s)
}

// isEndpoint reports whether a Service sends requests to a pod.
func (w *workloads) isEndpoint(p *pod) bool {
	return slices.ContainsFunc(w.Services, func(s *service) bool {
		return s.Meta.Namespace == p.Meta.Namespace && len(s.Spec.Selector) > 0 && (&selector{Labels: s.Spec.Selector}).matches(p.Meta.Labels)
	})
}

// endpointSlice is an EndpointSlice. The lab has one for each pod that is an endpoint.
type endpointSlice struct {
	Meta      meta              `json:"metadata"`
	Endpoints []map[string]meta `json:"endpoints"`
}

func (s *endpointSlice) metadata() *meta { return &s.Meta }

func (w *workloads) endpointSlices() (all []*endpointSlice) {
	for _, p := range filter(w.Pods, w.isEndpoint) {
		all = append(all, &endpointSlice{p.Meta, []map[string]meta{{"targetRef": p.Meta}}})
	}
	return all
}

// networkPolicy is a NetworkPolicy. It is only stored.
type networkPolicy struct {
	APIVersion string          `json:"apiVersion"`
	Meta       meta            `json:"metadata"`
	Spec       json.RawMessage `json:"spec"`
}

func (p *networkPolicy) metadata() *meta { return &p.Meta }
