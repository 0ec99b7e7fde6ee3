// Package redis serves the Redis protocol, so that rate limiters written for Redis run on a cluster of nodes.
//
// The nodes act as one Redis: one of them owns all keys of all databases, and another is its backup.
// Every node answers for every key. A command takes one of two paths:
//
//  1. The connection answers a command without keys, such as HELLO or SELECT.
//  2. Every other command runs at the owner.
//
// The commands of one connection take effect, and are answered, in their order. The port is not a general-purpose
// database. docs/reference/redis.md lists its commands, its bounds, and what a crash may lose.
package redis
