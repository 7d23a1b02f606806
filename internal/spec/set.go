package spec

// These functions read a key of a mapping into a field. Without the key, the field keeps its default.

func (m *mapping) setText(key string, field *string) {
	if v, ok := m.readText(key); ok {
		*field = v
	}
}

func (m *mapping) setInteger(key string, field *int) {
	if v, ok := m.readInt(key); ok {
		*field = v
	}
}

func (m *mapping) setBoolean(key string, field *bool) {
	if v, ok := m.readBool(key); ok {
		*field = v
	}
}

func setWord[T ~string](m *mapping, key string, field *T) {
	if v, ok := readEnum[T](m, key); ok {
		*field = v
	}
}

func setParsed[T any](m *mapping, key string, field *T, parse func(string) (T, error)) {
	n := m.value(key)
	if n == nil {
		return
	}
	s, ok := m.r.readScalar(n, m.pathOf(key))
	if !ok {
		return
	}

	v, err := parse(s)
	if err != nil {
		m.addFault(key, "%s", err)
	}
	*field = v
}
