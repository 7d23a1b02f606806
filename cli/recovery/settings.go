package recovery

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/human"
)

var sectionWords = map[backup.Section]string{
	backup.SectionNotify: "notifications", backup.SectionMQTT: "MQTT", backup.SectionMetrics: "metrics", backup.SectionWeb: "the dashboard",
}

// settings are the sections of controller.yaml that the new controller gets.
type settings struct {
	restored backup.Settings
	files    map[string][]byte // for the state folder, by name
	kept     []backup.Section  // the host's own
}

// chooseSettings takes each section from the backup, unless the host has its own.
func (r *recovery) chooseSettings(ctx context.Context) (s settings, err error) {
	if !r.noSSH {
		if s.kept, err = r.installer.UsableSections(ctx); err != nil {
			return s, fmt.Errorf("nothing was done: %w", err)
		}
	}
	if saved := r.backups.contents.Settings; saved != nil {
		s.restored = *saved
	}
	for _, section := range s.kept {
		s.restored.CopySection(section, backup.Sections{})
		delete(s.restored.Skipped, section)
	}
	s.files = s.restored.MoveTo(r.ip, onhost.ControllerState)
	return s, nil
}

// writeInto adds the restored settings and their files to a controller's folder.
func (s settings) writeInto(dir string) error {
	if len(s.restored.Enabled()) == 0 {
		return nil
	}
	for name, data := range s.files {
		if err := durable.Write(filepath.Join(dir, name), data); err != nil {
			return err
		}
	}

	file := filepath.Join(dir, "controller.yaml")
	config, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	sections, err := yaml.Marshal(s.restored.Sections)
	if err != nil {
		return err
	}
	return durable.Write(file, append(config, sections...))
}

func (s settings) has(section backup.Section) bool {
	return slices.Contains(s.kept, section) || slices.Contains(s.restored.Enabled(), section)
}

// sendsNotifications reports whether the new controller has a notification URL, in its settings or in the backup's records.
func (r *recovery) sendsNotifications() bool {
	return r.settings.has(backup.SectionNotify) || len(r.backups.contents.NotifyIDs) > 0
}

// showSettings says in the plan which settings are restored, and which are not.
func (r *recovery) showSettings() {
	s := r.settings
	if on := s.restored.Enabled(); len(on) > 0 {
		r.printWrapped("    ", "with the backup's settings for %s", sectionsText(on))
	}
	if len(s.kept) > 0 {
		r.printWrapped("    ", "the host keeps its own settings for %s", sectionsText(s.kept))
	}
	for _, section := range slices.Sorted(maps.Keys(s.restored.Skipped)) {
		r.printWrapped("    ", "without the settings for %s, which did not work: %s", sectionWords[section], s.restored.Skipped[section])
	}
	if r.backups.chosen != nil && r.backups.contents.Settings == nil {
		r.printWrapped("    ", "this backup is in an earlier format, and has no settings for notifications, MQTT, metrics or the dashboard")
	}
}

// showSettingsResult says what a person has to change outside the fleet.
func (r *recovery) showSettingsResult() {
	s := r.settings.restored
	if !r.sendsNotifications() {
		r.printWrapped("", "Notifications are off. %v", remediation.AddNotifyURL.To("To enable them", "URL"))
	}

	moved := s.Address != r.ip.String()
	if s.Metrics != nil && moved {
		r.printWrapped("", "The metrics are now at %s. Change the target in Prometheus.", s.Metrics.Listen)
	}
	if s.Web == nil {
		return
	}

	r.printWrapped("", "The dashboard is at %s. Browsers need a new invitation.", s.Web.Address)
	if s.Web.URL != "" && moved {
		r.printWrapped("", "Check that %s points to the new address.", s.Web.URL)
	}
	if s.Web.Cert != "" {
		r.printWrapped("", "Renewals of the dashboard's certificate must now go to %s and %s.", s.Web.Cert, s.Web.Key)
	}
}

func sectionsText(sections []backup.Section) string {
	var words []string
	for _, section := range sections {
		words = append(words, sectionWords[section])
	}
	return human.Enumerate(words)
}
