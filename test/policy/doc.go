// Package policy has only tests. They check the rules of the repository: which package may import which, that each
// dependency is explained, that comments name what exists, and what the public API may expose.
package policy
