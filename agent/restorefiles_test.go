package agent

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestTargetOfARestoreCannotLeaveItsVolume(t *testing.T) {
	for name, c := range map[string]struct {
		valid  bool
		target *homelabv1.RestoreTarget
	}{
		"a path with quotes":     {true, &homelabv1.RestoreTarget{Mount: "/data", Volume: "/data/a", Path: "it's a/b", Source: "a"}},
		"a whole disk":           {true, &homelabv1.RestoreTarget{Mount: "/data", Volume: "/data"}},
		"a path that goes up":    {false, &homelabv1.RestoreTarget{Mount: "/data", Volume: "/data/a", Path: "../b"}},
		"an absolute path":       {false, &homelabv1.RestoreTarget{Mount: "/data", Volume: "/data/a", Path: "/etc"}},
		"a source that goes up":  {false, &homelabv1.RestoreTarget{Mount: "/data", Volume: "/data/a", Source: "../etc"}},
		"a volume on other disk": {false, &homelabv1.RestoreTarget{Mount: "/data", Volume: "/database"}},
		"a quoted way up":        {false, &homelabv1.RestoreTarget{Mount: "/data", Volume: "/data/a", Path: `"\x2e."/b`}},
		"an unknown backup":      {false, &homelabv1.RestoreTarget{Mount: "/data", Volume: "/data", Addition: &homelabv1.FileAddition{Read: []int32{0}}}},
		"a file of the system":   {true, &homelabv1.RestoreTarget{Mount: "/", Volume: "/", Path: "opt/a"}},
		"the whole system":       {false, &homelabv1.RestoreTarget{Mount: "/", Volume: "/"}},
	} {
		c.target.Entry = "id-1"
		err := checkTargets(&homelabv1.FileRestore{Targets: []*homelabv1.RestoreTarget{c.target}})
		expect.Equal(t, name, err == nil, c.valid)
	}
}
