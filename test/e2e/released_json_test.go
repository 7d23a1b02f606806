//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// jsonCommands are commands that print JSON, each with a text that shows that its answer is not empty.
var jsonCommands = map[string]string{
	"runs": "done", "runs show 1": "k3s-2", "audit": "admin", "why k3s-1": "201", "spec": "k3s-3", "spec --resolved": "k3s-3",
	"token ls": "pve8", "trust": "pve3", "status": "k3s-3", "hosts": "pve2", "guests": "k3s-3", "guests show k3s-2": "k3s-2",
	"images": "lab", "orphans": "", "k3s status": "k3s-1", "k3s members": "k3s-3", "k3s snapshot ls": "pve", "backup ls": "",
	"volumes": "", "version": "",
}

// volatileFields are the fields of each command whose values change with time or with the version. Only their shape is compared.
var volatileFields = map[string][]string{
	"status": {"at", "version", "problems", "findings", "dropped"}, "k3s status": {"findings"}, "hosts": {"version"}, "version": {"client", "controller"},
	"backup ls": {"backups"}, "trust": {"revocations"},
}

// jsonByCommand is the JSON that the release's hlctl has printed, by command.
type jsonByCommand map[string]any

// releasedAnswers asks the release's hlctl.
func (s releasedSite) releasedAnswers() jsonByCommand {
	s.t.Helper()
	got := jsonByCommand{}
	for command, text := range jsonCommands {
		got[command] = s.answer(command, s.mustSay(s.releasedHlctl(strings.Fields(command+" -o json")...), 0, text))
	}
	return got
}

// answer decodes what a command has printed. It also decodes the text of a resolved Spec, which may gain keys but must lose none.
func (l *lab) answer(command string, r result) any {
	l.t.Helper()
	values := l.decodeValues(r)
	if command != "spec --resolved" {
		return values
	}

	fields := values.([]any)[0].(doc)
	var keys doc
	if err := yaml.Unmarshal([]byte(fields["text"].(string)), &keys); err != nil {
		l.t.Fatalf("the resolved Spec is not YAML: %v\n%s", err, r)
	}
	fields["text"] = keys
	return values
}

// decodeValues reads the JSON of a command as a list, because some print one value on each line.
func (l *lab) decodeValues(r result) any {
	l.t.Helper()
	var values []any
	for in := json.NewDecoder(strings.NewReader(l.mustSay(r, 0).stdout)); in.More(); {
		var value any
		if err := in.Decode(&value); err != nil {
			l.t.Fatalf("output is not JSON: %v\n%s", err, r)
		}
		values = append(values, value)
	}
	if len(values) == 0 {
		l.t.Fatalf("no JSON\n%s", r)
	}
	return values
}

// mustStillAnswer wants the current hlctl to print every field and entry of the earlier answers.
func (l *lab) mustStillAnswer(earlier jsonByCommand) {
	l.t.Helper()
	for _, command := range slices.Sorted(maps.Keys(earlier)) {
		// A new agent reads the pending packages in the background.
		l.eventually("hlctl "+command+" has lost nothing", func() (bool, string) {
			now := l.answer(command, l.hlctl(strings.Fields(command+" -o json")...))
			lost := lostFields("", earlier[command], now, volatileFields[command])
			return len(lost) == 0, strings.Join(lost, "\n")
		})
	}
}

// lostFields says what decoded JSON has lost. It may gain fields and entries, and a list may have another order.
// In and below the fields in changing, only names and types count.
func lostFields(path string, was, now any, changing []string) (lost []string) {
	changes := slices.ContainsFunc(strings.Split(strings.ReplaceAll(path, "[]", ""), "."), func(field string) bool { return slices.Contains(changing, field) })
	if changes && (was == nil || now == nil) {
		return nil
	}
	if was != nil && reflect.TypeOf(was) != reflect.TypeOf(now) {
		return []string{fmt.Sprintf("%s was %.200s, and is %.200s", path, fmt.Sprint(was), fmt.Sprint(now))}
	}

	switch was := was.(type) {
	case doc:
		for _, field := range slices.Sorted(maps.Keys(was)) {
			if value, ok := now.(doc)[field]; ok {
				lost = append(lost, lostFields(path+"."+field, was[field], value, changing)...)
			} else {
				lost = append(lost, path+"."+field+" is gone")
			}
		}
	case []any:
		if changes && len(now.([]any)) == 0 {
			return nil
		}
		for _, entry := range was {
			lost = append(lost, lossesOfEntry(path+"[]", entry, now.([]any), changing)...)
		}
	default:
		if was != now && !changes {
			lost = append(lost, fmt.Sprintf("%s was %v, and is %v", path, was, now))
		}
	}
	return lost
}

// lossesOfEntry compares an entry with the one in the list that is most like it.
func lossesOfEntry(path string, was any, list []any, changing []string) []string {
	fewest := []string{fmt.Sprintf("%s has lost %v", path, was)}
	for i, now := range list {
		if lost := lostFields(path, was, now, changing); i == 0 || len(lost) < len(fewest) {
			fewest = lost
		}
		if len(fewest) == 0 {
			break
		}
	}
	return fewest
}

func TestReleasedJSONComparisonFindsLosses(t *testing.T) {
	const was = `[{"name": "a", "vmid": 201, "age": 5}, {"name": "b"}]`
	for now, want := range map[string]string{
		`[{"name": "c"}, {"name": "b", "new": 1}, {"name": "a", "vmid": 201, "age": 6}]`: "",
		`[{"name": "a", "id": 201, "age": 5}, {"name": "b"}]`:                            "[].vmid is gone",
		`[{"name": "a", "vmid": 202, "age": 5}, {"name": "b"}]`:                          "[].vmid was 201, and is 202",
		`[{"name": "a", "vmid": 201, "age": "5s"}, {"name": "b"}]`:                       "[].age was 5, and is 5s",
		`[{"name": "a", "vmid": 201, "age": 5}]`:                                         "[].name was b, and is a",
	} {
		var both [2]any
		if err := json.Unmarshal([]byte("["+was+","+now+"]"), &both); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(lostFields("", both[0], both[1], []string{"age"}), "; "); got != want {
			t.Errorf("%s: got %q, want %q", now, got, want)
		}
	}
}
