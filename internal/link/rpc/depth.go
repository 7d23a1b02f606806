package rpc

import controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"

// Depth says how much the controller observes for a status. Each depth includes those before it.
type Depth int

// The depths.
const (
	Cached       Depth = iota // use the latest observations
	ObserveHosts              // observe the hosts now
	ProbeGuests               // also probe the guests from inside
)

// DepthOf returns the depth that a request asks for.
func DepthOf(req *controllerv1.StatusRequest) Depth {
	switch {
	case req.GetLooks():
		return ProbeGuests
	case req.GetFresh():
		return ObserveHosts
	}
	return Cached
}

// Request returns the request for a status of that depth.
func (d Depth) Request() *controllerv1.StatusRequest {
	return &controllerv1.StatusRequest{Fresh: d >= ObserveHosts, Looks: d == ProbeGuests}
}
