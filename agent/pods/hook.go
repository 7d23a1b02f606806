package pods

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// hook is a container's preStop handler. At most one field is set.
type hook struct {
	Exec    *struct{ Command []string }
	Sleep   *struct{ Seconds int }
	HTTPGet *httpHook
}

type httpHook struct {
	Scheme, Host, Path string
	Port               json.RawMessage // a number, or the name of a port
	HTTPHeaders        []struct{ Name, Value string }
}

func (c container) preStopHook() (h hook) {
	_ = json.Unmarshal([]byte(c.Annotations.PreStop), &h) // most containers have none
	return h
}

// hookCommand returns the command that runs a container's hook from the guest, or nil.
func (c container) hookCommand(p *pod) []string {
	switch h := c.preStopHook(); {
	case h.Exec != nil:
		return append([]string{"k3s", "crictl", "exec", "--sync", c.ID}, h.Exec.Command...)
	case h.Sleep != nil:
		return []string{"sleep", strconv.Itoa(h.Sleep.Seconds)}
	case h.HTTPGet != nil:
		return c.httpHookCommand(h.HTTPGet, p.address)
	}
	return nil
}

// httpHookCommand returns the command for an HTTP hook. Like the kubelet, it verifies no certificate.
func (c container) httpHookCommand(get *httpHook, podAddress string) []string {
	command := []string{"curl", "--silent", "--insecure", "--globoff", "--noproxy", "*"}
	for _, header := range get.HTTPHeaders {
		command = append(command, "--header", header.Name+": "+header.Value)
	}
	host := cmp.Or(get.Host, podAddress, "127.0.0.1") // a pod in the guest's network has no address of its own
	scheme := strings.ToLower(cmp.Or(get.Scheme, "HTTP"))
	return append(command, scheme+"://"+net.JoinHostPort(host, c.resolvePort(get.Port))+"/"+strings.TrimPrefix(get.Path, "/"))
}

func (c container) resolvePort(numberOrName json.RawMessage) string {
	var ports []struct {
		Name          string
		ContainerPort int
	}
	_ = json.Unmarshal([]byte(c.Annotations.Ports), &ports) // a number needs no list
	name := strings.Trim(string(numberOrName), `"`)
	for _, p := range ports {
		if p.Name == name {
			return strconv.Itoa(p.ContainerPort)
		}
	}
	return name
}

// findAddress reads the address of a pod that has an HTTP hook.
func (m Node) findAddress(ctx context.Context, p *pod) error {
	hasHTTPHook := func(c container) bool { return c.preStopHook().HTTPGet != nil }
	if !slices.ContainsFunc(slices.Concat(p.containers, p.sidecars), hasHTTPHook) {
		return nil
	}

	res, err := m.Shell.Run(ctx, guest.LocalPath+"timeout -k 1 15 k3s crictl --timeout 10s inspectp -o json "+sh.Quote(p.sandbox), nil)
	if err != nil {
		return err
	}
	var sandbox struct {
		Status struct{ Network struct{ IP string } }
	}
	if err := json.Unmarshal(res.Stdout, &sandbox); err != nil {
		return fmt.Errorf("%w: the address of %s: %w", errNoRuntime, p.name, err)
	}
	p.address = sandbox.Status.Network.IP
	return nil
}
