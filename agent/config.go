package agent

import (
	"path/filepath"
	"regexp"
	"slices"

	"github.com/homeiac/homelab/internal/config"
)

// Config is the agent's configuration. Relative paths are resolved against the folder of the
// configuration file.
type Config struct {
	// Port defaults to 8400, and State to /var/lib/hl-agent.
	config.Daemon `yaml:",inline"`

	// Root is the root of the host's file system. It is "/" except in a lab.
	Root string `yaml:"root"`
	// Proc is the mount point of procfs. The default is "/proc".
	Proc string `yaml:"proc"`
	// SSHPort is the guests' SSH port. The default is 22.
	SSHPort int `yaml:"sshPort"`
	// FileRoots are the folders from which file: images and k3s files may be read. They are not
	// relative to Root.
	FileRoots []string `yaml:"fileRoots"`
	// Driver is proxmox, or the name of an executable in PluginDir.
	Driver string `yaml:"driver"`
	// PluginDir holds drivers that are not built in.
	PluginDir string `yaml:"pluginDir"`
	// PauseFile blocks all changes on this host while it exists. The default is /etc/homelab/pause
	// below Root.
	PauseFile string `yaml:"pauseFile"`
	// Clock names a file with this host's clock offset ("3s", "-1h"), for hosts that share one
	// machine. A missing file means no offset.
	Clock string `yaml:"clock"`

	// Parts are not in the file.
	Parts Parts `yaml:"-"`
}

// defaultState is the default folder for the agent's state.
const defaultState = "/var/lib/hl-agent"

var driverName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]*$`)

// LoadConfig reads a configuration file. It reports all errors together, each with its line. An
// unknown key is an error.
func LoadConfig(file string) (Config, error) {
	c := Config{
		Port: 8400, GossipPort: 7946, State: defaultState,
		Root: "/", Proc: "/proc", SSHPort: 22, FileRoots: []string{"/var/lib/homelab"},
		Driver: "proxmox", PluginDir: "/usr/lib/homelab/drivers",
	}
	f, err := config.Read(file, &c)
	if err != nil {
		return Config{}, err
	}

	c.Check(f)
	f.ResolvePaths(&c.Root, &c.Proc, &c.PluginDir, &c.PauseFile, &c.Clock)
	for i := range c.FileRoots {
		f.ResolvePaths(&c.FileRoots[i])
	}
	if c.PauseFile == "" {
		c.PauseFile = filepath.Join(c.Root, "etc/homelab/pause")
	}

	f.CheckPort("sshPort", c.SSHPort)
	if !driverName.MatchString(c.Driver) {
		f.Errorf("driver", "%q is not the name of a driver", c.Driver)
	}
	return c, f.Err()
}

// driverCommand returns the command line of the driver's process: the agent's own executable for a
// built-in driver, otherwise a plugin with the same flags.
func (c Config) driverCommand(self string) []string {
	args := []string{"--root", c.Root, "--proc", c.Proc, "--state", filepath.Join(c.State, "driver")}
	if slices.Contains(builtinDrivers, c.Driver) {
		return append([]string{self, "driver", c.Driver}, args...)
	}
	return append([]string{filepath.Join(c.PluginDir, c.Driver)}, args...)
}

// builtinDrivers are served by hl-agent itself.
var builtinDrivers = []string{"proxmox"}
