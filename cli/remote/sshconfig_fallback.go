package remote

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	sshconfig "github.com/kevinburke/ssh_config"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// usedKeywords are the keywords that resolveEndpoint reads.
var usedKeywords = []string{"GlobalKnownHostsFile", "HashKnownHosts", "HostKeyAlias", "HostName", "IdentitiesOnly", "IdentityAgent", "IdentityFile",
	"Port", "ProxyCommand", "ProxyJump", "ProxyUseFdpass", "User", "UserKnownHostsFile"}

// readWithoutSSH reads the SSH configuration if ssh is not installed: file, or the user's and then the system's. A
// directive that the library cannot parse (Match) is an error, because it may change the host's address.
func readWithoutSSH(t Target, file, home string) (settings, error) {
	files := []string{file}
	if file == "" {
		files = []string{filepath.Join(home, ".ssh", "config"), "/etc/ssh/ssh_config"}
	}

	s := make(settings)
	for _, name := range files {
		data, err := textfile.ReadRaw(name)
		if errors.Is(err, fs.ErrNotExist) && file == "" {
			continue
		}
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "SSH configuration: %w\n  name another file with --ssh-config FILE, or ignore it with --ssh-config %s", err, NoConfig)
		}
		if err := s.add(t.Address, data); err != nil {
			return nil, errdefs.Errorf(errdefs.ErrUnsupported, "ssh is not installed here, and only ssh can read %s (%w)\n  install it (openssh-client), or ignore the file with --ssh-config %s", name, err, NoConfig)
		}
	}
	return s, nil
}

// add adopts a file's values for a host, unless an earlier file has set them.
func (s settings) add(alias string, data []byte) error {
	c, err := sshconfig.DecodeBytes(data)
	if err != nil {
		return err
	}

	for _, keyword := range usedKeywords {
		values, err := c.GetAll(alias, keyword)
		if err != nil {
			return err
		}
		key := strings.ToLower(keyword)
		if key == "hostname" && len(values) > 0 {
			values[0] = strings.NewReplacer("%%", "%", "%h", alias).Replace(values[0])
		}
		if len(s[key]) == 0 || key == "identityfile" {
			s[key] = append(s[key], values...)
		}
	}
	return nil
}
