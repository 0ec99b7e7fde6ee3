// Package life plays the traffic of a web service against embedded nodes, in virtual time.
//
// A class is one kind of traffic with its limits. For each class, the package counts the decisions that wait for the
// network and the packets that they cost. It also checks both promises against one exact bucket for each key.
//
// Virtual time exists only in a test. So TestLife plays the traffic, and [Suite] runs that test and reads its samples.
// [Traces] does the same for recorded traffic, and [Fleet] for up to a thousand instances.
// The figures do not depend on the speed of the machine.
package life
