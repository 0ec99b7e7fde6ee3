// Package redis serves the Redis protocol, so that rate limiters written for Redis run on a cluster of nodes.
//
// By default the nodes act as one Redis: one of them owns all keys of all databases, and the keys count as one slot.
// With jatah.Config.RedisCluster, the keys are spread over the nodes by the slots of Redis Cluster.
//
// Every node answers for every key. A command takes one of two paths:
//
//  1. The connection answers a command without keys, such as HELLO or SELECT.
//  2. Every other command runs at the owner of its slot.
//
// Replies come in the order of the commands. The commands of one connection take effect in their order within a
// slot. The port is not a general-purpose database.
// docs/reference/redis.md lists its commands, its bounds, and what a crash may lose.
package redis
