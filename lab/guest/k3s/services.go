package k3s

import "time"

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
