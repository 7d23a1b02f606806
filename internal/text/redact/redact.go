// Package redact recognises secrets in settings that users wrote, so that they are not printed.
// It knows them by their names, in any case and with any separators, and as logins in addresses.
package redact

import (
	"regexp"
	"strings"
)

// Hidden replaces a secret.
const Hidden = "***"

var (
	// secretName matches how the names of secrets end. The name of a file, such as token-file, ends otherwise.
	secretName = regexp.MustCompile(`(?i)(token|secret|passw(or)?d|passphrase|signature|vpn.?auth|(secret|access|api|private|join|auth).?key(.?id)?|(^|[-_.])(pass|pwd|sig))$`)
	// assignment matches name=value in arguments, lists and queries.
	assignment = regexp.MustCompile(`([\w.-]+)=([^\s,&"'\]]+)`)
	// login matches the user of a URL, and user:password@ without a scheme, as proxies take it.
	login = regexp.MustCompile(`(://)[^\s/]*@|(^|[\s=,\[])[^\s=,\[/:@]+:[^\s/]+@`)
)

// IsSecretName reports whether a setting with that name holds a secret.
func IsSecretName(name string) bool {
	name = strings.TrimRight(strings.TrimLeft(name, "-"), "+")
	switch name {
	case "t": // k3s's short flag for token
		return true
	case "etcd-s3-config-secret": // only the name of a Secret
		return false
	}
	return secretName.MatchString(name)
}

// Value returns the value of a setting with its secrets replaced by Hidden.
func Value(name, value string) string {
	if IsSecretName(name) && !isSwitch(value) {
		return Hidden
	}
	if strings.Contains(value, "@") {
		value = hideLogins(value)
	}

	var b strings.Builder
	for {
		at := assignment.FindStringSubmatchIndex(value)
		if at == nil {
			return b.String() + value
		}

		key := value[at[2]:at[3]]
		start, end := at[4], at[5]
		b.WriteString(value[:start])
		if len(key) > 1 && IsSecretName(key) && !isSwitch(value[start:end]) {
			b.WriteString(Hidden)
			value = value[end:]
		} else {
			value = value[start:] // the value may contain further assignments
		}
	}
}

// Settings applies Value to each line of a flat YAML mapping, such as k3s's config.yaml.
func Settings(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		name, value, ok := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		if !ok {
			b.WriteString(Value("", line))
			continue
		}
		b.WriteString(name + ": " + Value(strings.TrimSpace(name), value) + "\n")
	}
	return b.String()
}

func hideLogins(text string) string {
	if strings.Contains(text, "@sha256:") && !strings.Contains(text, "://") {
		return text // an image with a tag and a digest
	}
	return login.ReplaceAllString(text, "${1}${2}"+Hidden+"@")
}

func isSwitch(value string) bool { return value == "" || value == "true" || value == "false" }
