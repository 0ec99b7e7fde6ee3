// Package redisapi serves the Redis protocol, so that rate limiters written for Redis run on a cluster of nodes.
//
// Every node answers for every key. A command takes one of three ways:
//
//  1. The connection answers a command without keys, such as HELLO or CLUSTER SLOTS.
//  2. The node decides CL.THROTTLE in its own memory, if it has credit for the key.
//  3. Every other command runs at the owner of its slot. pipeline.go sends it there, and program.go runs it.
//
// The packages in internal are the parts: resp reads and writes the protocol, command has the data commands, script
// runs Lua, store runs transactions on the records of the engine, and keyspace is what the last three share.
//
// Replies come in the order of the commands. The commands of one connection take effect in their order within a
// slot, but not across slots. The port is no general database: docs/reference/redis.md lists its commands, its bounds,
// and what a crash may lose.
package redisapi
