// Package topk finds the keys with the highest counts, in bounded memory.
//
// [Sketch] is the Space-Saving algorithm of Metwally, Agrawal and El Abbadi ("Efficient computation of frequent and
// top-k elements in data streams", ICDT 2005), with weighted counts. It keeps k keys. A new key replaces the smallest
// one only when its counter in a filter passes that key's count, and inherits the counter as its possible error.
// Without the filter, many rare keys would keep replacing each other and the frequent ones. For each kept key,
//
//	least <= what it truly counts <= most
//
// Any other key has a count of at most [Sketch.Floor]. The floor is at most the sum of all counts divided by k.
//
// [Recent] covers the last minute with a sketch for the current ten seconds, and the results of the five before it.
// Under load it bounds its cost by sampling: it records one count in N, multiplied by N.
//
// [Summary] is a snapshot that can be sent to another node. [Merge] adds up summaries and their error bounds.
package topk
