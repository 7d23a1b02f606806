package controller

import (
	"maps"
	"sync"

	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/daemon/metrics"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// savedSettings supplies the settings for backups. A file that is missing or broken by now would keep the next controller
// from starting, so a backup gets the last content that worked.
type savedSettings struct {
	cfg Config

	mu     sync.Mutex
	usable map[backup.Section]map[string][]byte
}

func newSavedSettings(cfg Config) *savedSettings {
	s := &savedSettings{cfg: cfg, usable: map[backup.Section]map[string][]byte{}}
	s.read()
	return s
}

func (s *savedSettings) read() *backup.Settings {
	s.mu.Lock()
	defer s.mu.Unlock()

	// These conversions do not compile if the backup lacks a key.
	all := backup.Sections{
		Notify: new(backup.Notify(s.cfg.Notify)), MQTT: new(backup.MQTT(s.cfg.MQTT)),
		Metrics: new(backup.Metrics(s.cfg.Metrics)), Web: new(backup.Web(s.cfg.Web)),
	}

	saved := &backup.Settings{Address: s.cfg.Advertise, Files: map[string][]byte{}, Skipped: map[backup.Section]string{}}
	for _, section := range all.Enabled() {
		files, err := s.readFiles(section, all.Paths(section))
		switch {
		case err == nil:
			s.usable[section] = files
		case s.usable[section] == nil:
			saved.Skipped[section] = err.Error()
			continue
		}

		saved.CopySection(section, all)
		maps.Copy(saved.Files, s.usable[section])
	}
	return saved
}

// readFiles returns the files of a section by path, or an error if a controller could not use them.
func (s *savedSettings) readFiles(section backup.Section, paths map[string]*string) (files map[string][]byte, err error) {
	if len(paths) > 0 {
		if err := s.checkFiles(section); err != nil {
			return nil, err
		}
	}
	files = map[string][]byte{}
	for _, path := range paths {
		if files[*path], err = textfile.ReadRaw(*path); err != nil {
			return nil, err
		}
	}
	return files, nil
}

func (s *savedSettings) checkFiles(section backup.Section) (err error) {
	switch section {
	case backup.SectionNotify:
		err = s.cfg.Notify.CheckHeartbeatFile()
	case backup.SectionMQTT:
		err = s.cfg.MQTT.CheckFiles()
	case backup.SectionMetrics:
		_, err = metrics.ReadToken(s.cfg.Metrics.TokenFile)
	case backup.SectionWeb:
		_, err = pki.LoadKeyPair(s.cfg.Web.Cert, s.cfg.Web.Key)
	}
	return err
}
