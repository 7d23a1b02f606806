package onhost

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"
)

// ControllerState is the controller's state folder.
const ControllerState = "/var/lib/hl-controller"

// Files in the controller's state folder.
const (
	IssuingKey  = "issuing-ca.key"
	Revocations = "revocations.pem"
)

// enrolTimeout bounds an enrolment, including the controller's answer.
const enrolTimeout = time.Minute

// Enrol has the agent or controller on the host (pki.RoleAgent, pki.RoleController) get its certificate with a
// token, from the controller at IP:PORT.
func (r Root) Enrol(ctx context.Context, role, at, token string, flags ...string) error {
	argv := append([]string{"/usr/sbin/hl-" + role, "enrol", "--controller", at, "--token", "-"}, flags...)
	// Pass the token on stdin, because arguments are visible in the process list.
	_, err := r.RunWithTimeout(ctx, enrolTimeout, strings.NewReader(token+"\n"), argv...)
	return err
}

// HasAgentKey reports whether enrol has created an agent's key on the host.
func (r Root) HasAgentKey(ctx context.Context) (bool, error) {
	_, err := r.Query(ctx, "test", "-s", AgentKey)
	if IsExitError(err) {
		return false, nil
	}
	return err == nil, err
}

// StartService enables and starts a service, or restarts it. systemctl returns when the service reports that it is ready.
// An error includes the end of the service's journal.
func (r Root) StartService(ctx context.Context, service string, restart bool) error {
	commands := [][]string{{"systemctl", "enable", "--now", service}}
	if restart {
		commands = [][]string{{"systemctl", "enable", service}, {"systemctl", "restart", service}}
	}
	for _, argv := range commands {
		if _, err := r.RunWithTimeout(ctx, ServiceTimeout, nil, argv...); err != nil {
			return fmt.Errorf("%w%s", err, r.Journal(ctx, service))
		}
	}
	return nil
}

// ControllerFiles returns the names of the files in the controller's state folder, or nil if the folder does not
// exist.
func (r Root) ControllerFiles(ctx context.Context) ([]string, error) {
	out, err := r.Query(ctx, "ls", "-A", "--", ControllerState+"/")
	if IsExitError(err) && strings.Contains(err.Error(), "No such file or directory") {
		return nil, nil
	}
	return strings.Fields(out), err
}

// HasControllerFile reports whether an existing file in the controller's state folder has these contents.
func (r Root) HasControllerFile(ctx context.Context, name string, data []byte) (bool, error) {
	out, err := r.Query(ctx, "sha256sum", "--", ControllerState+"/"+name)
	sum, _, _ := strings.Cut(out, " ")
	return err == nil && sum == SHA256(data), err
}

// PutControllerFiles uploads the named files, in that order. They get the owner of the folder: root before the
// controller's first start, and afterwards the user that systemd assigns.
func (r Root) PutControllerFiles(ctx context.Context, names []string, files map[string][]byte) error {
	if len(names) == 0 {
		return nil
	}
	if _, err := r.Query(ctx, "mkdir", "-p", "-m", "700", "--", ControllerState); err != nil {
		return err
	}

	chown := []string{"chown", "--reference=" + ControllerState + "/", "--"}
	for _, name := range names {
		file := ControllerState + "/" + name
		if err := r.Put(ctx, file, 0o600, bytes.NewReader(files[name]), int64(len(files[name]))); err != nil {
			return err
		}
		chown = append(chown, file)
	}
	_, err := r.Query(ctx, chown...)
	return err
}

// SetControllerAside stops the controller, and moves files of its state folder into a new folder, which it returns.
func (r Root) SetControllerAside(ctx context.Context, names []string, now time.Time) (string, error) {
	aside := ControllerState + "/replaced-" + now.UTC().Format("20060102-150405")
	move := []string{"mv", "--"}
	for _, name := range names {
		move = append(move, ControllerState+"/"+name)
	}
	for _, argv := range [][]string{{"systemctl", "stop", ControllerService}, {"mkdir", "-p", "-m", "700", "--", aside}, append(move, aside+"/")} {
		if _, err := r.RunWithTimeout(ctx, ServiceTimeout, nil, argv...); err != nil {
			return "", err
		}
	}
	return aside, nil
}

// Remove stops our daemons and removes the package, with purge also its data. kept are the files that the purge
// moved away instead of deleting them.
func (h *Host) Remove(ctx context.Context, purge bool) (kept []string, err error) {
	if h.Installed != "" {
		if err := h.Disable(ctx); err != nil {
			return nil, err
		}
	}

	how := "--remove"
	if purge {
		how = "--purge"
	}
	said, err := h.Dpkg(ctx, how, "homelab")
	if err != nil {
		return nil, err
	}

	// The purge script prints one path on each line.
	for line := range strings.Lines(said) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "/") {
			kept = append(kept, line)
		}
	}
	return kept, nil
}
