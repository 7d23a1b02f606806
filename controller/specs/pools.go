package specs

// ExpandPools replaces the names of node pools with those of their guests. The name of a guest or a host wins over that of a pool.
func (s *Set) ExpandPools(names ...string) (expanded []string) {
	for _, name := range names {
		var guests []string
		taken := s.owners[name] != nil
		for _, one := range s.Managed() {
			guests = append(guests, one.Written.Pool(name)...)
			taken = taken || one.Complete.Hosts[name] != nil
		}
		if taken || len(guests) == 0 {
			guests = []string{name}
		}
		expanded = append(expanded, guests...)
	}
	return expanded
}
