package k3s

import (
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/redact"
)

// FindUnits is the beginning of each script that names the unit of k3s. It sets the variables server_unit and agent_unit.
//
//go:embed scripts/find-units.sh
var FindUnits string

// unitVariable returns the shell word for the role's unit in a script that begins with FindUnits.
func (r Role) unitVariable() string { return `"$` + string(cmp.Or(r, Server)) + `_unit"` }

//go:embed scripts/installation.sh
var installationChecks string

// Installation is a k3s that another tool has installed. It holds secrets, so only its Description leaves the agent.
type Installation struct {
	Role   Role
	Unit   string
	Layout homelabv1.K3SLayout

	unit      unitFile
	files     map[string]string // by path
	userFiles []string
	flags     Values // those on the command line
	settings  Values
	env       map[string]string // without the variables that are settings
	ignored   []string          // the flags and variables that have no effect
	obstacles []string
}

// readInstallation returns nil if homelab has installed k3s, or if the guest has no unit that runs k3s.
func readInstallation(sections map[string]Section, userFiles []string) (in *Installation, unknown string) {
	heading, _ := readSection(sections, "installation", 0)
	words := strings.Fields(heading)
	if len(words) < 2 {
		return nil, ""
	}
	unit, noUnit := readSection(sections, "installation-unit", 0)
	files, noFiles := readSection(sections, "installation-files", 0)
	if unknown = cmp.Or(noUnit, noFiles); unknown != "" {
		return nil, "the unit and the configuration files of k3s could not be read" // the reason could quote a secret
	}

	in = &Installation{Role: Role(words[0]), Unit: words[1], unit: parseUnit(unit), files: map[string]string{}, userFiles: userFiles}
	for line := range strings.SplitSeq(files, "\n") {
		file, text, _ := strings.Cut(line, ":")
		in.files[file] += text + "\n"
	}
	in.env = in.unit.environment(in.Unit, in.files)
	in.flags = in.readCommand()
	in.readSettings(in.flags)

	if units := slices.Compact(slices.Sorted(slices.Values(words[1:]))); len(units) > 1 {
		in.addObstacle("k3s has several units that run or are enabled (%s)", strings.Join(units, ", "))
	}
	switch standardUnit := in.Unit == in.Role.Unit() && len(in.flags)+len(in.obstacles) == 0; {
	case in.files[movingPath] != "":
		in.Layout = homelabv1.K3SLayout_K3S_LAYOUT_MOVING
	case standardUnit && in.files[managedPath] != "" && strings.HasPrefix(in.files[ConfigPath], header):
		in.Layout = homelabv1.K3SLayout_K3S_LAYOUT_MANAGED
	default:
		in.Layout = homelabv1.K3SLayout_K3S_LAYOUT_FOREIGN
	}
	return in, ""
}

// IsForeign reports whether there is an installation whose files homelab does not control yet. in may be nil.
func (in *Installation) IsForeign() bool {
	return in != nil && in.Layout != homelabv1.K3SLayout_K3S_LAYOUT_MANAGED
}

func (in *Installation) addObstacle(format string, args ...any) {
	in.obstacles = append(in.obstacles, fmt.Sprintf(format, args...))
}

// specifier matches what systemd replaces in a command line, such as %H for the hostname.
var specifier = regexp.MustCompile(`%[a-zA-Z]\b`)

// readCommand returns the flags on the unit's command line.
func (in *Installation) readCommand() Values {
	argv := in.unit.command(in.Unit, in.env)
	if len(argv) < 2 || path.Base(argv[0]) != "k3s" || argv[1] != string(in.Role) {
		in.addObstacle("the unit %s does not run \"k3s %s\" directly, so the flags of k3s are unknown", in.Unit, in.Role)
		return Values{}
	}
	if argv[0] != BinaryPath {
		in.addObstacle("the k3s binary is %s, and homelab expects %s", argv[0], BinaryPath)
	}
	if slices.ContainsFunc(argv, specifier.MatchString) {
		in.addObstacle("the command line of the unit %s contains a systemd specifier", in.Unit)
	}

	// A variable that only carries arguments has no effect of its own.
	command := strings.Join(in.unit.values(in.Unit, "ExecStart"), " ")
	for _, name := range strings.FieldsFunc(command, func(r rune) bool { return strings.ContainsRune(" =${}\"'", r) }) {
		if flagAliases[name] == "" {
			delete(in.env, name)
		}
	}

	flags, ignored := parseFlags(argv[2:])
	for key, values := range ignored {
		if key == "config" { // k3s searches all arguments for this flag
			flags.add(key, values...)
		} else {
			in.ignored = append(in.ignored, "--"+key)
		}
	}
	return flags
}

// unsupportedSettings change where k3s keeps its data or answers, or which parts of it run.
var unsupportedSettings = []string{"data-dir", "https-listen-port", "supervisor-port", "disable-etcd", "disable-apiserver", "cluster-reset"}

// readSettings combines the settings as k3s does (pkg/configfilearg). The files become flags that precede those of the
// command line, and a variable counts only for a flag that is not given.
func (in *Installation) readSettings(flags Values) {
	config := cmp.Or(in.env["K3S_CONFIG_FILE"], flags.Get("config"), ConfigPath)
	if config != ConfigPath && in.files[config] == "" {
		in.addObstacle("the configuration file %s could not be read", config)
	}

	in.settings = Values{}
	for _, file := range slices.Sorted(maps.Keys(in.files)) {
		if file == config || isDropIn(config, file) {
			if err := in.settings.addFile(in.files[file]); err != nil {
				in.addObstacle("%s %v", file, err)
			}
		}
	}
	for key, values := range flags {
		in.settings.add(key, values...)
	}
	in.readVariables()

	name := strings.ToLower(cmp.Or(in.settings.Get("node-name"), strings.TrimSpace(in.files["/proc/sys/kernel/hostname"])))
	if in.settings.Get("with-node-id") == "true" {
		name += "-" + strings.TrimSpace(in.files["/etc/rancher/node/id"])
	}
	in.settings.add("node-name", name)
	delete(in.settings, "with-node-id")
	delete(in.settings, "config")

	for _, key := range unsupportedSettings {
		if value := in.settings.Get(key); value != "" && !IsRedundant(key, value) {
			in.addObstacle("%s is %s, which homelab does not support", key, value)
		}
	}
}

// readVariables turns the variables of flags into settings. The install script saves every K3S_ variable, and a worker ignores those
// of servers.
func (in *Installation) readVariables() {
	for name, value := range in.env {
		switch key := flagAliases[name]; {
		case key == "":
			continue
		case in.Role == Agent && flagTable[key].serverOnly:
			in.ignored = append(in.ignored, name)
		case value != "" && in.settings[key] == nil:
			in.settings.add(key, value)
		}
		delete(in.env, name)
	}
}

// isDropIn reports whether k3s reads a file in addition to its configuration file.
func isDropIn(config, file string) bool {
	return path.Dir(file) == config+".d" && (path.Ext(file) == ".yaml" || path.Ext(file) == ".yml")
}

// hasLogin reports whether the text of a registries.yaml has credentials.
func hasLogin(registries string) bool {
	return strings.Contains(registries, "auth:") || redact.Settings(registries) != registries
}

// namedFile matches the path of a configuration file, a certificate or a key in a setting.
var namedFile = regexp.MustCompile(`(?:^|[=\s])(/[\w./-]+\.(?:ya?ml|json|toml|conf|config|crt|cert|pem|key))\b`)

// Description returns the installation without its secrets. in may be nil.
func (in *Installation) Description() *homelabv1.K3SInstallation {
	if in == nil {
		return nil
	}

	settings, secrets := in.settings.withoutSecrets()
	d := &homelabv1.K3SInstallation{
		Layout: in.Layout, Unit: in.Unit, Role: homelabv1.Role_ROLE_SERVER, NodeName: settings.Get("node-name"),
		SettingsYaml: settings.YAML(), Env: map[string]string{}, Obstacles: in.obstacles, Ignored: slices.Sorted(slices.Values(in.ignored)),
	}
	ca := in.files[CACerts]
	if in.Role == Agent {
		d.Role = homelabv1.Role_ROLE_AGENT
		ca = in.files[AgentCA]
	}
	if ca != "" {
		d.CaHash = CAHash([]byte(ca))
	}

	for name, value := range in.env {
		if redact.Value(name, value) == value {
			d.Env[name] = value
		} else {
			secrets = append(secrets, name)
		}
	}
	d.Secrets = slices.Sorted(slices.Values(secrets))

	registries := sortedYAML(in.files[RegistriesPath])
	d.RegistryCredentials = hasLogin(registries)
	if !d.GetRegistryCredentials() {
		d.RegistriesYaml = registries
	}

	delete(settings, "write-kubeconfig") // k3s writes that file
	d.Files = in.neededFiles(settings.YAML() + registries)
	return d
}

// neededFiles returns the files that k3s reads, and that neither the operating system nor homelab provides.
func (in *Installation) neededFiles(settings string) (all []string) {
	for _, m := range namedFile.FindAllStringSubmatch(settings, -1) {
		if file := m[1]; !strings.HasPrefix(file, "/run/") && file != "/etc/resolv.conf" && file != RegistriesPath {
			all = append(all, file)
		}
	}
	for _, file := range in.userFiles {
		if strings.HasPrefix(file, dataDir) { // the settings say which other files matter
			all = append(all, file)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// sortedYAML returns a YAML mapping with sorted keys and without comments, or "" if it is empty or invalid.
func sortedYAML(text string) string {
	var m map[string]any
	if yaml.Unmarshal([]byte(text), &m) != nil || len(m) == 0 {
		return ""
	}
	sorted, _ := yaml.Marshal(m) // it was just decoded
	return string(sorted)
}
