package notify

import (
	"net/url"
	"slices"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/format"
)

// query has the KEY=VALUE pairs of a URL, encoded as the user wrote them. Its methods ignore the case of keys, as the library does.
type query []string

// parseQuery skips each malformed pair, as url.URL.Query does. The library would refuse the whole URL.
func parseQuery(text string) query {
	var q query
	for pair := range strings.SplitSeq(text, "&") {
		if _, err := url.ParseQuery(pair); err == nil && pair != "" {
			q = append(q, pair)
		}
	}
	return q
}

func (q query) String() string { return strings.Join(q, "&") }

func (q query) index(key string) int {
	return slices.IndexFunc(q, func(pair string) bool { return strings.EqualFold(pairKey(pair), key) })
}

func (q query) has(key string) bool { return q.index(key) >= 0 }

// get returns the decoded value of a key, or "".
func (q query) get(key string) string {
	i := q.index(key)
	if i < 0 {
		return ""
	}

	_, encoded, _ := strings.Cut(q[i], "=")
	value, _ := url.QueryUnescape(encoded) // parseQuery has checked the encoding
	return value
}

func (q query) isYes(key string) bool {
	yes, _ := format.ParseBool(q.get(key), false)
	return yes
}

func (q *query) remove(key string) {
	*q = slices.DeleteFunc(*q, func(pair string) bool { return strings.EqualFold(pairKey(pair), key) })
}

func (q *query) set(key, value string) {
	q.remove(key)
	*q = append(*q, key+"="+url.QueryEscape(value))
}

// replaceItems replaces each item in the comma-separated value of a key. It does nothing if the key is missing.
func (q *query) replaceItems(key string, replace func(string) string) {
	if !q.has(key) {
		return
	}

	items := strings.Split(q.get(key), ",")
	for i, item := range items {
		items[i] = replace(item)
	}
	q.set(key, strings.Join(items, ","))
}

// withoutRepeatedKeys returns the first pair of each key.
func (q query) withoutRepeatedKeys() query {
	var first query
	for _, pair := range q {
		if !first.has(pairKey(pair)) {
			first = append(first, pair)
		}
	}
	return first
}

func pairKey(pair string) string {
	key, _, _ := strings.Cut(pair, "=")
	return key
}
