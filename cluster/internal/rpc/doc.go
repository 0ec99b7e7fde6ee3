// Package rpc carries messages and requests between processes, over paths that may lose, duplicate and reorder packets.
// It batches, fragments and retransmits them, and relays them around a failed link. It opens no socket and does not
// decide who is a member: package cluster supplies each [Path] and the [Directory].
//
// # At most once
//
// A request is executed at most once by means of slots, as in NFS 4.1 sessions (RFC 8881, 2.10.6). The caller assigns
// each request a free slot, and its ID is an increasing sequence number followed by the slot number. The receiver
// caches the last ID and response of each slot. A higher ID is a new request and frees that response, the same ID is a
// retransmission, and a lower ID is a delayed packet or a replay. A stuck request blocks only its own slot.
//
// # Sessions
//
// The cache cannot last forever, and without it a recorded request would look new. So each cache belongs to a session,
// and a request runs only if it carries that session's nonce: the receiver's random incarnation, plus a session number
// that the receiver never uses again. A recording is thus worthless once the session ends or the receiver restarts.
//
// Every packet states the number of its sender's session, so a caller learns it from the traffic of a join, and later
// requests pay no round trip. The numbers increase, so a replayed packet cannot bring back an old one. A request keeps
// the number under which it was first sent. If that session ends, the request fails, because it may have run.
//
// # Locks
//
// No lock is held during a call of a handler, a Path or the Membership. Config.Spawn is called with calls.mu held, and
// sessions.mu comes before the locks of a Peer.
package rpc
