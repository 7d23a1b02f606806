package k3s

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/sys/sh"
)

// Proxy holds proxy variables as NAME=value.
type Proxy []string

const noProxy = "NO_PROXY"

// envInAnyCase returns a variable in upper or lower case, because programs differ in which one they read.
func (x Extras) envInAnyCase(name string) string {
	return cmp.Or(x.Env[name], x.Env[strings.ToLower(name)])
}

// fullEnv returns Env. If that names a proxy, NO_PROXY also has the addresses in Direct. k3s itself
// adds only the ranges of pods and services, so its nodes would reach each other through the proxy.
func (x Extras) fullEnv() map[string]string {
	if x.envInAnyCase("HTTP_PROXY")+x.envInAnyCase("HTTPS_PROXY") == "" {
		return x.Env
	}
	explicit := strings.FieldsFunc(x.Env[noProxy]+","+x.Env["no_proxy"], func(r rune) bool { return r == ',' || r == ' ' })
	var all []string
	for _, host := range slices.Concat(explicit, []string{"localhost", "127.0.0.0/8"}, x.Direct) {
		if !slices.Contains(all, host) {
			all = append(all, host)
		}
	}
	env := maps.Clone(x.Env)
	delete(env, "no_proxy")
	env[noProxy] = strings.Join(all, ",")
	return env
}

// Proxy returns the proxy variables of Env in both cases, sorted. It returns nil without a proxy.
func (x Extras) Proxy() (p Proxy) {
	x.Env = x.fullEnv()
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", noProxy} {
		if value := x.envInAnyCase(name); value != "" && (name != noProxy || p != nil) {
			p = append(p, name+"="+value, strings.ToLower(name)+"="+value)
		}
	}
	slices.Sort(p)
	return p
}

// Export returns the shell line that sets the variables, or "" if there are none.
func (p Proxy) Export() string {
	if len(p) == 0 {
		return ""
	}
	return "export " + sh.Line(p) + "\n"
}

// AptConfig returns the same settings in the syntax of apt.conf. apt can exempt only single hosts.
func (p Proxy) AptConfig() string {
	var b strings.Builder
	for _, variable := range p {
		switch name, value, _ := strings.Cut(variable, "="); name {
		case "http_proxy", "https_proxy":
			if !strings.Contains(value, "://") {
				value = "http://" + value
			}
			b.WriteString("Acquire::" + strings.TrimSuffix(name, "_proxy") + `::Proxy "` + value + "\";\n")
		case "no_proxy":
			for host := range strings.SplitSeq(value, ",") {
				if !strings.ContainsAny(host, `/:*";{}#`) && !strings.HasPrefix(host, ".") {
					b.WriteString("Acquire::http::Proxy::" + host + " \"DIRECT\";\nAcquire::https::Proxy::" + host + " \"DIRECT\";\n")
				}
			}
		}
	}
	return b.String()
}
