package dispatch

import (
	"maps"
	"sync"
)

// lockedMap is a map that is safe for concurrent use. The zero value is empty.
//
// Its keys are guests or steps. The steps of one guest run one after the other, so a lookup and the set that follows
// need no common lock.
type lockedMap[V any] struct {
	mu sync.Mutex
	m  map[string]V
}

func (l *lockedMap[V]) lookup(key string) (V, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, ok := l.m[key]
	return v, ok
}

func (l *lockedMap[V]) get(key string) V {
	v, _ := l.lookup(key)
	return v
}

func (l *lockedMap[V]) set(key string, v V) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.m == nil {
		l.m = make(map[string]V)
	}
	l.m[key] = v
}

func (l *lockedMap[V]) delete(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.m, key)
}

// clone returns a copy of the map, which is never nil.
func (l *lockedMap[V]) clone() map[string]V {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make(map[string]V, len(l.m))
	maps.Copy(out, l.m)
	return out
}
