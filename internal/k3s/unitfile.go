package k3s

import (
	"maps"
	"path"
	"regexp"
	"strings"
)

// unitFile is a systemd unit with its drop-ins, except those of homelab.
type unitFile struct {
	paths      []string // the unit's own file comes first
	directives []directive
}

type directive struct{ section, key, value string }

var (
	fileHeading = regexp.MustCompile(`^# (/\S+\.service(\.d/\S+\.conf)?)$`)
	// otherHeading begins a drop-in that applies to all services.
	otherHeading = regexp.MustCompile(`^# /\S+/service\.d/\S+\.conf$`)
)

// parseUnit reads the output of systemctl cat.
func parseUnit(text string) unitFile {
	var u unitFile
	var section, begun string
	skips := false
	for line := range strings.SplitSeq(text+"\n", "\n") {
		line = strings.TrimSpace(line)
		switch heading := fileHeading.FindStringSubmatch(line); {
		case otherHeading.MatchString(line):
			skips = true
		case heading != nil:
			skips = strings.HasPrefix(path.Base(heading[1]), "hl-")
			if !skips {
				u.paths = append(u.paths, heading[1])
			}

		case skips, strings.HasPrefix(line, "#"), strings.HasPrefix(line, ";"):
		case strings.HasSuffix(line, `\`):
			begun += strings.TrimSuffix(line, `\`) + " "
		case begun == "" && strings.HasPrefix(line, "["):
			section = line
		default:
			if key, value, ok := strings.Cut(begun+line, "="); ok {
				u.directives = append(u.directives, directive{section, strings.TrimSpace(key), strings.TrimSpace(value)})
			}
			begun = ""
		}
	}
	return u
}

// values returns the values of a directive in the unit with that name. An empty value resets the list.
func (u unitFile) values(name, key string) (all []string) {
	specifiers := strings.NewReplacer("%%", "%", "%N", name)
	for _, d := range u.directives {
		switch {
		case d.key != key:
		case d.value == "":
			all = nil
		default:
			all = append(all, specifiers.Replace(d.value))
		}
	}
	return all
}

// environment returns the variables that the unit sets. files has the content of its environment files.
func (u unitFile) environment(name string, files map[string]string) map[string]string {
	env := map[string]string{}
	for _, word := range splitWords(strings.Join(u.values(name, "Environment"), " ")) {
		key, value, _ := strings.Cut(word, "=")
		env[key] = value
	}
	for _, file := range u.values(name, "EnvironmentFile") {
		maps.Copy(env, parseEnv(files[strings.TrimPrefix(file, "-")]))
	}
	return env
}

var assignment = regexp.MustCompile(`(?m)^\s*(\w+) *=(.*)$`)

// parseEnv reads an environment file.
func parseEnv(text string) map[string]string {
	env := map[string]string{}
	for _, m := range assignment.FindAllStringSubmatch(strings.ReplaceAll(text, "\\\n", ""), -1) {
		env[m[1]] = strings.Join(splitWords(m[2]), " ")
	}
	return env
}

var variable = regexp.MustCompile(`\$\$|\$\{\w+\}`)

// command returns the unit's command line, with its variables expanded as systemd does.
func (u unitFile) command(name string, env map[string]string) (argv []string) {
	for _, word := range splitWords(strings.Join(u.values(name, "ExecStart"), " ")) {
		if strings.HasPrefix(word, "$") && !variable.MatchString(word) {
			argv = append(argv, splitWords(env[word[1:]])...)
			continue
		}
		argv = append(argv, variable.ReplaceAllStringFunc(word, func(reference string) string {
			if reference == "$$" {
				return "$"
			}
			return env[strings.Trim(reference, "${}")]
		}))
	}
	return argv
}

var (
	wordPart = regexp.MustCompile(`'[^']*'|"(\\.|[^"\\])*"|\\.|\S`)
	word     = regexp.MustCompile(`(` + wordPart.String() + `)+`)
	escape   = regexp.MustCompile(`\\(.)`)
)

// splitWords splits a line at white space, and removes quotes and backslashes.
func splitWords(line string) []string {
	words := word.FindAllString(line, -1)
	for i := range words {
		words[i] = wordPart.ReplaceAllStringFunc(words[i], func(part string) string {
			if len(part) > 1 && (part[0] == '"' || part[0] == '\'') {
				part = part[1 : len(part)-1]
			}
			return escape.ReplaceAllString(part, "$1")
		})
	}
	return words
}

// standardDirective matches what the install script's unit has too, or what a takeover moves into other files.
var standardDirective = regexp.MustCompile(`^(Description|Documentation|Type|ExecStart|Environment|EnvironmentFile|KillMode|Delegate|User|` +
	`TimeoutStartSec|Restart|RestartSec|WantedBy)=|^LimitNOFILE=1048576$|^(LimitNPROC|LimitCORE|TasksMax)=infinity$|` +
	`=network-online.target$|modprobe (br_netfilter|overlay)$|nm-cloud-setup`)

// extraDirectives returns the other directives, such as a dependency on a mount, as the text of a drop-in.
func (u unitFile) extraDirectives() string {
	var b strings.Builder
	for _, d := range u.directives {
		if line := d.key + "=" + d.value; !standardDirective.MatchString(line) {
			b.WriteString(d.section + "\n" + line + "\n")
		}
	}
	return b.String()
}
