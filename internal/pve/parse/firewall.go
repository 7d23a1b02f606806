package parse

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Firewall is one of Proxmox's firewall files: cluster.fw, or a host's host.fw.
type Firewall struct {
	Options map[string]string // by name in lower case
	Rules   []FirewallRule
	Groups  map[string][]FirewallRule // security groups, by name in lower case
	Aliases map[string]string         // addresses, by name in lower case
	Sets    map[string][]string       // IP sets, by name in lower case; an entry may begin with !
}

// FirewallRule is an enabled firewall rule. Empty fields match everything.
type FirewallRule struct {
	Type                                       string // in, out, forward or group
	Action                                     string // ACCEPT, DROP, REJECT, or the name of a security group
	Macro                                      string
	Interface, Proto, DestPort, Source, Target string
	// HasOtherConditions is true if the rule has conditions that the other fields do not represent.
	HasOtherConditions bool
}

var (
	firewallSection = regexp.MustCompile(`^\[(\S+)(?:\s+(\S+))?\]`)
	firewallMacro   = regexp.MustCompile(`^(\S+)\((ACCEPT|DROP|REJECT)\)$`)
)

// ReadFirewall parses a firewall file. It skips the lines that Proxmox would skip.
func ReadFirewall(text string) Firewall {
	f := Firewall{Options: map[string]string{}, Groups: map[string][]FirewallRule{}, Aliases: map[string]string{}, Sets: map[string][]string{}}
	section := ""
	name := ""
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		line = strings.TrimSpace(line)
		if m := firewallSection.FindStringSubmatch(line); m != nil {
			section = strings.ToLower(m[1])
			name = strings.ToLower(m[2])
			continue
		}

		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		switch section {
		case "options":
			key, value, _ := strings.Cut(line, ":")
			f.Options[strings.ToLower(key)] = strings.TrimSpace(value)
		case "aliases":
			if len(words) == 2 {
				f.Aliases[strings.ToLower(words[0])] = words[1]
			}
		case "ipset":
			f.Sets[name] = append(f.Sets[name], strings.Join(words, ""))
		case "rules":
			if r, ok := readFirewallRule(words); ok {
				f.Rules = append(f.Rules, r)
			}
		case "group":
			if r, ok := readFirewallRule(words); ok {
				f.Groups[name] = append(f.Groups[name], r)
			}
		}
	}
	return f
}

func readFirewallRule(words []string) (r FirewallRule, ok bool) {
	if len(words) < 2 || strings.HasPrefix(words[0], "|") { // a leading | disables the rule
		return r, false
	}

	r.Type = strings.ToLower(words[0])
	r.Action = words[1]
	if m := firewallMacro.FindStringSubmatch(r.Action); m != nil {
		r.Macro = m[1]
		r.Action = m[2]
	}

	for options := words[2:]; len(options) > 0; options = options[2:] {
		if len(options) == 1 {
			return r, false
		}
		key := strings.TrimLeft(options[0], "-")
		value := options[1]
		switch key {
		case "i":
			r.Interface = value
		case "p", "proto":
			r.Proto = value
		case "dport":
			r.DestPort = value
		case "source":
			r.Source = value
		case "dest":
			r.Target = value
		case "log":
		default:
			r.HasOtherConditions = true
		}
	}
	return r, true
}

// MatchesPort reports whether a rule matches the protocol and port, regardless of the source. Macros
// never match, because they stand for well-known services and our ports are not among them.
func (r FirewallRule) MatchesPort(proto string, port int) bool {
	otherProtocol := r.Proto != "" && !strings.EqualFold(r.Proto, proto)
	if r.Macro != "" || otherProtocol {
		return false
	}
	return r.DestPort == "" || slices.ContainsFunc(strings.Split(r.DestPort, ","), func(one string) bool {
		first, last, isRange := strings.Cut(one, ":")
		from, err := strconv.Atoi(first)
		to := from
		if isRange && err == nil {
			to, err = strconv.Atoi(last)
		}
		return err == nil && from <= port && port <= to
	})
}
