package textfile

import (
	"errors"
	"testing"
)

func TestTextWithAByteOrderMarkIsDecoded(t *testing.T) {
	for name, saved := range map[string]string{
		"UTF-8":                 "\xef\xbb\xbfa: ü\r\n",
		"UTF-16, little endian": "\xff\xfea\x00:\x00 \x00\xfc\x00\r\x00\n\x00",
		"UTF-16, big endian":    "\xfe\xff\x00a\x00:\x00 \x00\xfc\x00\r\x00\n",
	} {
		got, err := Decode([]byte(saved))
		if want := "a: ü\r\n"; err != nil || string(got) != want {
			t.Errorf("%s: Decode = %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestUTF8IsNotChanged(t *testing.T) {
	for _, text := range []string{"", "a", "a: 1\r\nb: ü\r", "a: 10\u00a0000\u202f€\u3000\n", "```\na: |\n  ```\n"} {
		got, err := Decode([]byte(text))
		if err != nil || string(got) != text {
			t.Errorf("Decode(%q) = %q, %v; want the same text", text, got, err)
		}
	}
}

func TestUnknownEncodingIsReportedWithPosition(t *testing.T) {
	for _, c := range []struct {
		name, saved string
		want        Error
	}{
		{"Windows-1252", "a: 1\nb: \"ü # f\xfcr\"\nc: \xfc\n", Error{Line: 2, Column: 10}},
		{"Windows-1252 in a comment", "# Gr\xf6\xdfe\n", Error{Line: 1, Column: 5}},
		{"Windows-1252 after the mark of UTF-8", "\xef\xbb\xbfa: \xfc\n", Error{Line: 1, Column: 4}},
		{"UTF-16 without a mark", "a\x00:\x00", Error{Line: 1, Column: 2}},
		{"UTF-32", "\xff\xfe\x00\x00a\x00\x00\x00", Error{Line: 1, Column: 1}},
	} {
		_, err := Decode([]byte(c.saved))
		if got, ok := errors.AsType[*Error](err); !ok || *got != c.want {
			t.Errorf("%s: Decode = %v, want %v", c.name, err, &c.want)
		}
	}
}
