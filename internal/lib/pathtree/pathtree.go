// Package pathtree finds the few patterns, among many, that may match a path. It only narrows a search, and the
// caller's own comparison decides. So a lookup may return too much, but never too little.
package pathtree

import "strings"

// Any is the element of a prefix that stands for every element of a path.
const Any = "*"

// A Tree holds values under prefixes, which are whole elements with slashes between them. The zero value is empty.
// Lookups may run concurrently with each other, but not with Add. Package lazymap says why it has no methods.
type Tree[T any] struct {
	values   []T // of the prefixes that end here
	children map[string]*Tree[T]
	any      *Tree[T]
}

// Add stores a value for the paths that begin with the elements of prefix. For example, the prefix /users/* stands for
// /users/7 and /users/7/posts, but not for /users.
func Add[T any](t *Tree[T], prefix string, value T) {
	for element := range strings.SplitSeq(prefix, "/") {
		t = child(t, element)
	}
	t.values = append(t.values, value)
}

func child[T any](t *Tree[T], element string) *Tree[T] {
	if element == Any {
		if t.any == nil {
			t.any = new(Tree[T])
		}
		return t.any
	}
	if t.children == nil {
		t.children = map[string]*Tree[T]{}
	}
	if t.children[element] == nil {
		t.children[element] = new(Tree[T])
	}
	return t.children[element]
}

// Append appends the values of all prefixes of path to found, in no particular order.
func Append[T any](t *Tree[T], found []T, path string) []T {
	for more := true; more && t != nil; {
		var element string
		element, path, more = strings.Cut(path, "/")
		if t.any != nil {
			found = append(found, t.any.values...)
			if more {
				found = Append(t.any, found, path)
			}
		}
		if t = t.children[element]; t != nil {
			found = append(found, t.values...)
		}
	}
	return found
}
