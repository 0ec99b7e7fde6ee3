// Package redisapi serves the Redis protocol, so that rate limiters written for Redis run on a cluster of nodes.
//
// Every node answers for every key. A command takes one of three ways:
//
//  1. The connection answers a command without keys, such as HELLO or CLUSTER SLOTS.
//  2. The node decides CL.THROTTLE in its own memory, if it has credit for the key.
//  3. Every other command runs at the owner of its slot.
//
// Replies come in the order of the commands. The commands of one connection take effect in their order within a
// slot, but not across slots. The port is no general database: docs/reference/redis.md lists its commands, its bounds,
// and what a crash may lose.
package redisapi
