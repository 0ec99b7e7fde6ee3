// Package checker has the rules that every run of a cluster must keep, whatever its seed and its faults.
//
// A harness writes a [History] for each key, and [History.Violations] applies the rules to it. The harness says as much
// as it can see: the engine's simulator knows who has decided each request and what a process knew when it died, while
// a test of real processes knows little more than the responses. The rules are listed under [Rule].
//
// The rules have no tuned constants and no exceptions. What depends on luck, such as the accuracy during a fault, is no
// rule: a test measures it with [Accuracy], and gives it a budget over fixed seeds.
//
// Nothing here is safe for concurrent use.
package checker
