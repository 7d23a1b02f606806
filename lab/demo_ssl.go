package lab

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
)

// brokenCertificates reads the hosts through the API, then with each way in which the API breaks, then as root.
func (d *demo) brokenCertificates(ctx context.Context) error {
	made, err := d.call(ctx, "hl-lab", "qm", "--dir", d.dir, "pve2", "create", "117", "--name", "photos", "--scsi0", "local-zfs:8", "--template", "1")
	if err != nil || made.exit != 0 {
		return errors.Join(err, made.unexpectedError())
	}

	cert, err := d.certificate("pve1")
	if err != nil {
		return err
	}
	api := []string{"--from-api", fmt.Sprintf("https://%s:%d", d.hostAddress(1), apiPort), "--token-file", d.path("api.token")}
	fingerprint := fmt.Sprintf("%x", sha256.Sum256(cert.Certificate[0]))
	want, said, err := d.initFrom(ctx, append(api, "--api-fingerprint", fingerprint)...)
	if err != nil {
		return err
	}
	if strings.Contains(said, "SSH") || !strings.Contains(want, "protect: [117]") {
		return fmt.Errorf("with a good certificate, init says:\n%s\nand writes:\n%s", said, want)
	}

	for _, c := range []struct{ fault, says string }{
		{"api-cert expired", "expired on"}, {"api-cert replaced", "was replaced"}, {"api-cert other-name", "is for another name"},
		{"api-close", "does not respond"},
	} {
		words := strings.Fields(c.fault)
		if err := d.Fault(words[0], "pve1", words[1:]...); err != nil {
			return err
		}
		got, said, err := d.initFrom(ctx, api...)
		if err != nil {
			return err
		}
		if strings.Count(said, c.says) != 1 || got != want {
			return fmt.Errorf("after %s, init says:\n%s\nand writes:\n%s\ninstead of:\n%s", c.fault, said, got, want)
		}
	}

	got, _, err := d.initFrom(ctx, "--from-hosts", fmt.Sprintf("root@%s,root@%s,root@%s", d.hostAddress(1), d.hostAddress(2), d.hostAddress(3)))
	if err == nil && got != want {
		err = fmt.Errorf("--from-hosts writes:\n%s\ninstead of:\n%s", got, want)
	}
	return err
}

// initFrom runs hlctl init for a fleet beside the lab's own, and returns the Spec and the warnings.
func (d *demo) initFrom(ctx context.Context, source ...string) (spec, said string, err error) {
	file := d.path("init", "homelab.yaml")
	if err := os.RemoveAll(file); err != nil {
		return "", "", err
	}
	c, err := d.call(ctx, "hlctl", append([]string{
		"--config", d.path("init", "hlctl.yaml"), "init", "home", "--controller", "pve1@" + d.hostAddress(1), "--out", file,
		"--ssh-config", d.path("hosts.ssh_config"),
	}, source...)...)
	if err != nil || c.exit != 0 {
		return "", "", errors.Join(err, c.unexpectedError())
	}
	text, err := os.ReadFile(file)
	return string(text), c.stderr, err
}
