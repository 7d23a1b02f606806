package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/guest/apt"
)

// changeMirror changes the repositories of a host or a guest.
func (l *Lab) changeMirror(target string, change func(*apt.Mirror)) error {
	isHost := slices.Contains(l.HostNames(), target)
	if !isHost {
		if _, _, err := l.findGuest(target); err != nil {
			return fmt.Errorf("it is no host, and there is %w", err)
		}
	}

	m, err := apt.ReadMirror(l.Dir, target)
	if err != nil {
		return err
	}
	change(&m)
	if err := writeJSON(apt.MirrorFile(l.Dir, target), m); err != nil || !isHost {
		return err
	}

	// The agent sees new lists by the time of their folder.
	return writeFile(filepath.Join(l.hostRoot(target), "var/lib/apt/lists/lab_InRelease"), nil, 0o644)
}

func (l *Lab) faultUpdates(target string, values []string) error {
	offer, err := parseOffer(strings.Join(values, ","))
	if err != nil {
		return err
	}
	return l.changeMirror(target, func(m *apt.Mirror) {
		m.Kinds = offer.Kinds
		m.Download = offer.Download
		m.Install = offer.Install
		m.InstallFails = offer.InstallFails
		if len(m.Kinds) > 0 {
			m.Round++
		}
	})
}

func parseOffer(value string) (m apt.Mirror, err error) {
	if value == "off" {
		return m, nil
	}

	for word := range strings.FieldsFuncSeq(value, func(r rune) bool { return r == ',' }) {
		switch name, duration, _ := strings.Cut(word, "="); {
		case slices.Contains(apt.Kinds, apt.Kind(word)):
			m.Kinds = append(m.Kinds, apt.Kind(word))
		case word == "fails":
			m.InstallFails = true
		case name == "download":
			m.Download, err = time.ParseDuration(duration)
		case name == "install":
			m.Install, err = time.ParseDuration(duration)
		default:
			err = fmt.Errorf("%q is none of plain, kernel, older-kernel, dbus, removal, conflict, release, fails, download=DURATION and install=DURATION", word)
		}
		if err != nil {
			return m, err
		}
	}

	if len(m.Kinds) == 0 {
		m.Kinds = []apt.Kind{apt.Plain}
	}
	return m, nil
}

func (l *Lab) faultRepo401(target string, off bool) error {
	return l.changeMirror(target, func(m *apt.Mirror) { m.Unauthorized = !off })
}

func (l *Lab) faultRepoDown(target string, off bool) error {
	return l.changeMirror(target, func(m *apt.Mirror) { m.Down = !off })
}

func (l *Lab) faultRepoMissing(target string, off bool) error {
	return l.changeMirror(target, func(m *apt.Mirror) { m.Missing = !off })
}

func (l *Lab) faultDKMSFails(target string, off bool) error {
	return l.changeMirror(target, func(m *apt.Mirror) { m.DKMSFails = !off })
}

// setMarkerFiles creates empty files for a host, or removes them for the value off.
func (l *Lab) setMarkerFiles(target string, values []string, files ...string) error {
	_, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}
	for _, file := range files {
		if off {
			err = errors.Join(err, os.RemoveAll(file))
		} else {
			err = errors.Join(err, writeFile(file, nil, 0o644))
		}
	}
	return err
}

func (l *Lab) faultCeph(target string, values []string) error {
	data := filepath.Join(l.hostRoot(target), "var/lib/ceph")
	osd := fmt.Sprintf("ceph-%d", slices.Index(l.HostNames(), target))
	return l.setMarkerFiles(target, values, filepath.Join(data, "osd", osd, "whoami"), filepath.Join(data, "mon", "ceph-"+target, "kv_backend"))
}

func (l *Lab) faultNoReturn(target string, values []string) error {
	return l.setMarkerFiles(target, values, l.noReturnFile(target))
}

func (l *Lab) faultControllerOn(target string, values []string) error {
	return l.setMarkerFiles(target, values, l.controllerFile(target))
}
