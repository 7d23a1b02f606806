package agent

import (
	"testing"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

func TestForeignInstallationIsNotUpdatedOrMovedPastAnObstacle(t *testing.T) {
	t.Parallel()
	l := newQuickLab(t, 1)
	l.installForeign()
	l.mustSucceedInGuest(1, "echo 'https-listen-port: 7443' >"+k3s.ConfigPath)

	s, err := l.runStep(1, updateStep, l.asServer)
	expect.ErrorOf(t, "update", err, errdefs.ErrRefused, "another tool has installed k3s")
	expect.None(t, "update: calls", s.calls())

	s, err = l.runStep(1, takeoverStep, l.asServer)
	expect.ErrorOf(t, "takeover", err, errdefs.ErrRefused, "cannot be taken over: https-listen-port")
	expect.None(t, "takeover: calls", s.calls())
}

func TestCleanRunsTheUninstallScriptsOfBothRoles(t *testing.T) {
	t.Parallel()
	l := newQuickLab(t, 1)
	l.mustSucceedInGuest(1,
		`printf '#!/bin/sh\nrm $0; exit 1\n' >`+k3s.Server.UninstallPath(),
		`printf '#!/bin/sh\nrm $0\n' >`+k3s.Agent.UninstallPath(),
		"chmod 755 /usr/local/bin/*-uninstall.sh")

	l.mustRun(1, cleanStep)
	l.mustSucceedInGuest(1, "test ! -e "+k3s.Agent.UninstallPath())
}
