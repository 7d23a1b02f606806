// Package xslices has what the package slices lacks. Its functions leave their arguments unchanged.
package xslices

import "slices"

// Filter returns the elements for which keep is true.
func Filter[S ~[]E, E any](all S, keep func(E) bool) S {
	return Without(all, func(e E) bool { return !keep(e) })
}

// Without returns the elements for which drop is false.
func Without[S ~[]E, E any](all S, drop func(E) bool) S {
	return slices.DeleteFunc(slices.Clone(all), drop)
}
