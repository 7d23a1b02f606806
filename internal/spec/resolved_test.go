package spec

import (
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestResolvedReadsTheTextAsParseDoes(t *testing.T) {
	for name, text := range map[string]string{
		"another spelling of a key":  string(smallWith("GUEST", "ram: 4G # a comment")),
		"a list as one word":         string(smallWith("GUEST", "# a comment\n    ssh-keys: ./other.pub")),
		"a list of one mapping":      string(smallWith("GUEST", "networks: {network: lan} # a comment")),
		"a list on one line":         string(smallWith("GUEST", "tags: [db, web] # a comment")),
		"a comment on an entry":      string(smallWith("GUEST", "tags:\n      - db # a comment")),
		"a comment on the document":  "# a comment\n\n" + string(smallWith()),
		"an empty document in front": "---\n---\n" + string(smallWith("GUEST", "cpus: 3 # a comment")),
	} {
		t.Run(name, func(t *testing.T) {
			s := mustParse(t, []byte(text))
			resolved, err := s.Resolved([]byte(text), nil)
			if err != nil {
				t.Fatalf("Resolved: %v", err)
			}

			expect.DeepEqual(t, "guests", mustParse(t, resolved).Guests, s.Guests)
			wantMessage(t, "resolved text", string(resolved), "# a comment")
		})
	}
}
