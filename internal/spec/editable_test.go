package spec

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestInlinedFilesBecomeEditableBlocks(t *testing.T) {
	const plain = "name:   home # no files\n\nguests: {a: {}}\n"
	for text, want := range map[string]string{
		plain: plain,
		`# my cluster
x-small: &small {cpus: 1}
guests:
  a: {<<: *small, cloudInit: "packages: [jq]\n"}
k3s: {manifests: [{"photos": "kind: Namespace\n---\nkind: Service\n"}]}
`: `# my cluster
x-small: &small {cpus: 1}
guests:
  a:
    <<: *small
    cloudInit: |
      packages: [jq]
k3s:
  manifests:
    - "photos": |
        kind: Namespace
        ---
        kind: Service
`,
	} {
		if diff := cmp.Diff(want, string(WithEditableFiles([]byte(text)))); diff != "" {
			t.Errorf("-want +got:\n%s", diff)
		}
	}
}

func TestEditableBlocksKeepTheWhiteSpaceOfFiles(t *testing.T) {
	for _, file := range []string{`"\n  a: 1\n"`, `"\ta\n\n\n"`, `"a \nb"`, `" a\nb\n"`} {
		text := []byte("manifests: [{a: " + file + "}]\n")
		if got := WithEditableFiles(text); !haveSameValues(text, got) {
			t.Errorf("%s has changed:\n%s", file, got)
		}
	}
}
