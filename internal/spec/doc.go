// Package spec defines limits, plans and overrides, and parses, validates and compiles them.
//
// The package is pure: it has no state, no clock and no locks, and imports nothing of the engine.
//
// A limit passes through these types, from what a user writes to the arithmetic for one key. A quota is the rates and
// the burst that apply to a key: the limit's own, or those of a plan, an override or a request.
//   - jatah.Limit is the public API. client.Limit has rates and durations as text, so the client needs no parser.
//   - limitdecode.Spec is the limit while a file or a request is read. It reports each mistake at its field.
//   - [Spec] has the fields of jatah.Limit for the packages that cannot import the root, so Go converts between them.
//   - [Compiled] is a valid Spec under one quota, with its defaults and its Meter, so a request computes neither.
//   - limits.Definition adds what only this node knows, such as the parent's Limiter.
//   - hybrid.KeyLimit is the quota of one key, for response headers. It is small enough for a front end's cache.
//   - owner.Policy is the quota that a request carries, so an owner can decide for a limit that it has not defined.
//   - bucket.Spec is only an algorithm with its numbers. Compiled to a bucket.Meter, it does the arithmetic.
package spec
