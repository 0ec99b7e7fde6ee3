//go:build race

package longer

const race = true
