package spec

import "regexp"

// PoolOption is the name of the resource pool among a guest's Options. Releases accepted a pool only there, so the key pool is
// another spelling of it.
const PoolOption = "pool"

// poolPattern follows verify_poolname in PVE::AccessControl.
var poolPattern = regexp.MustCompile(`^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+){0,2}$`)

// readPool reads the key pool. options are those of the same mapping.
func readPool(m *mapping, g *Guest, options Options) {
	if !m.has("pool") {
		return
	}

	n := m.by["pool"].value
	pool := ""
	if !isNull(n) {
		var ok bool
		pool, ok = m.r.readScalar(n, m.pathOf("pool"))
		if ok && !poolPattern.MatchString(pool) {
			m.r.addFault(n, m.pathOf("pool"), "%s is not the name of a resource pool (letters, digits, _ . and -)", showValue(pool))
		}
	}

	if other, both := options[PoolOption]; both && other != pool {
		m.r.addFault(n, m.pathOf("pool"), "differs from options.pool: keep only one")
	}
	g.Options = mergeMaps(g.Options, Options{PoolOption: pool}).withValues()
}

// SetsKey reports whether the guest's own entry has a key, in either spelling.
func (g *Guest) SetsKey(key string) bool {
	return g.Own[key] || (key == PoolOption && g.Own["options"])
}
