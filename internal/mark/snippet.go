package mark

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// SnippetName returns the name of the file with the user-data of a guest's generation.
func SnippetName(fleet, guest string, generation int32) string {
	return fmt.Sprintf("hl-%s-%s-%d.yaml", fleet, guest, generation)
}

// HostKeyName returns the name under which an agent stores the SSH host key that it writes into that file.
func HostKeyName(fleet, guest string, generation int32) string {
	return fmt.Sprintf("%s_%s_%d", fleet, guest, generation)
}

// HostKeyOf reverses HostKeyName.
func HostKeyOf(name, fleet string) (guest string, generation int32, ok bool) {
	rest, ours := strings.CutPrefix(name, fleet+"_")
	guest, number, _ := strings.Cut(rest, "_")
	n, err := strconv.ParseInt(number, 10, 32)
	return guest, int32(n), ours && err == nil
}

var snippetVolume = regexp.MustCompile(`^[\w.-]+:snippets/hl-([\w.-]+)-(\d+)\.yaml$`)

// SnippetGuest returns the guest's name in the volume of a snippet of that fleet and generation. A renamed guest
// keeps its snippet, so this can be an earlier name.
func SnippetGuest(volid, fleet string, generation int32) (guest string, ok bool) {
	m := snippetVolume.FindStringSubmatch(volid)
	if m == nil || m[2] != strconv.Itoa(int(generation)) {
		return "", false
	}
	return strings.CutPrefix(m[1], fleet+"-")
}

// OwnSnippet returns the one of a VM's snippets that holds our user-data, or "".
func OwnSnippet(volids []string, fleet string, generation int32) string {
	for _, volid := range volids {
		if _, ok := SnippetGuest(volid, fleet, generation); ok {
			return volid
		}
	}
	return ""
}
