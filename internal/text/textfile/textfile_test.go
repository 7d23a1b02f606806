package textfile

import (
	"errors"
	"testing"
)

func TestTextIsReadHoweverItWasSaved(t *testing.T) {
	for _, c := range []struct{ name, saved, want string }{
		{"as it is", "a: 1\r\nb: ü\n", "a: 1\r\nb: ü\n"},
		{"empty", "", ""},
		{"one letter", "a", "a"},
		{"UTF-8 with a mark", "\xef\xbb\xbfa: 1\n", "a: 1\n"},
		{"UTF-16, little endian", "\xff\xfea\x00:\x00 \x00\xfc\x00\n\x00", "a: ü\n"},
		{"UTF-16, big endian", "\xfe\xff\x00a\x00:\x00 \x00\xfc\x00\n", "a: ü\n"},
		{"UTF-16 without a mark", "a\x00:\x00 \x001\x00", "a: 1"},
		{"UTF-16 without a mark, big endian", "\x00a\x00:\x00 \x001", "a: 1"},
		{"CR only", "a: 1\r\rb: 2\r", "a: 1\n\nb: 2\n"},
		{"no-break spaces", "a:\n\u00a0\u00a0b:\u00a01\u3000# c\n", "a:\n  b: 1 # c\n"},
		{"no-break spaces in quotes", "a:\u00a0{b: \"1\u00a0\\\"MB\",\u00a0c: don't\u00a0}\n", "a: {b: \"1\u00a0\\\"MB\", c: don't }\n"},
		{"a Markdown fence", "\n```yaml\r\na: 1\r\n```\r\n\r\n", "\n\na: 1\r\n\n\r\n"},
		{"half a fence", "a: 1\n```", "a: 1\n"},
		{"a fence inside", "a: |\n  ```\n  x\n  ```\nb: 1\n", "a: |\n  ```\n  x\n  ```\nb: 1\n"},
		{"Latin-1 in comments", "# Gr\xf6\xdfe\na: 1 # f\xfcr\n", "# Größe\na: 1 # für\n"},
	} {
		if got, err := Decode([]byte(c.saved)); err != nil || string(got) != c.want {
			t.Errorf("%s: %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}

func TestUnknownEncodingIsReportedWithPosition(t *testing.T) {
	text, err := Decode([]byte("a: 1\nb: \"ü # f\xfcr\"\nc: \xfc\n"))
	var unknown *Error
	if !errors.As(err, &unknown) || *unknown != (Error{Line: 2, Column: 10}) {
		t.Fatalf("Decode = %v, want an Error at line 2, column 10", err)
	}
	if want := "a: 1\nb: \"ü # für\"\nc: ü\n"; string(text) != want {
		t.Errorf("text = %q, want %q", text, want)
	}
}
