package cloudinit

import "go.yaml.in/yaml/v3"

type metaData struct {
	InstanceID string `yaml:"instance-id"`
}

// InstanceID returns the instance-id in meta-data, or "".
func InstanceID(text []byte) string {
	var m metaData
	_ = yaml.Unmarshal(text, &m)
	return m.InstanceID
}

// ConfiguredSeed returns the seed in a file of cloud-init's own configuration. NoCloud needs both of its keys.
func ConfiguredSeed(text []byte) (instanceID, userData string, ok bool) {
	var c struct {
		Datasource map[string]struct {
			Meta *metaData `yaml:"meta-data"`
			User *string   `yaml:"user-data"`
		} `yaml:"datasource"`
	}
	err := yaml.Unmarshal(text, &c)
	seed := c.Datasource["NoCloud"]
	if err != nil || seed.Meta == nil || seed.User == nil {
		return "", "", false
	}
	return seed.Meta.InstanceID, *seed.User, true
}
