//go:build race

package plan_test

// slower is the slowdown factor of the race detector.
const slower = 10
