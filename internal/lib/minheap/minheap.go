// Package minheap adapts a slice to [container/heap].
package minheap

import "slices"

// An Element is ordered among its kind.
type Element[E any] interface {
	// Before reports whether the element leaves the heap before another.
	Before(other E) bool
	// SetIndex tells the element its place, which heap.Remove needs.
	SetIndex(i int)
}

// Heap is a heap.Interface. Its first element is the least.
type Heap[E Element[E]] []E

func (h *Heap[E]) Len() int           { return len(*h) }
func (h *Heap[E]) Less(i, j int) bool { return (*h)[i].Before((*h)[j]) }

func (h *Heap[E]) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].SetIndex(i)
	all[j].SetIndex(j)
}

// Push is for heap.Push, which passes an E.
func (h *Heap[E]) Push(x any) {
	e, _ := x.(E)
	e.SetIndex(len(*h))
	*h = append(*h, e)
}

// Pop is for heap.Pop and heap.Remove.
func (h *Heap[E]) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return e
}
