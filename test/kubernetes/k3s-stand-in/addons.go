//go:build kubernetes

package main

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
)

// addOnsDir has the manifests that k3s would have built in. Only a site that wants add-ons has this folder.
const addOnsDir = "/run/site/shared/add-ons"

// deployAddOns applies each manifest that the setting disable does not name, as k3s does at each start.
func (m *nodeProcess) deployAddOns(ctx context.Context) error {
	files, err := filepath.Glob(addOnsDir + "/*.yaml")
	files = slices.DeleteFunc(files, func(file string) bool {
		return slices.Contains(m.flags["disable"], strings.TrimSuffix(filepath.Base(file), ".yaml"))
	})
	if err != nil || len(files) == 0 {
		return err
	}

	return retry(ctx, "Waiting to deploy the add-ons", func() error {
		return command(ctx, "k3s", "kubectl", "apply", "--server-side", "--validate=false", "--filename="+strings.Join(files, ",")).Run()
	})
}
