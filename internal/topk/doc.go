// Package topk finds the keys that count most, in memory that does not grow with the number of keys.
//
// [Sketch] is the Space-Saving algorithm of Metwally, Agrawal and El Abbadi ("Efficient computation of frequent and
// top-k elements in data streams", ICDT 2005). It keeps k keys. A new key replaces the smallest one, and inherits that
// count as its possible error. So for each key in the sketch
//
//	least <= what it truly counts <= most
//
// and a key that is not kept counts at most [Sketch.Floor], which is at most the sum of all counts divided by k.
//
// [Recent] counts the last minute with two sketches. Under load it takes samples, which bounds its cost.
//
// [Summary] is a copy of a sketch for other nodes. [Merge] adds summaries and their bounds.
package topk
