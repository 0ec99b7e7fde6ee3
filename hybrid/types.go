package hybrid

import (
	"errors"
	"fmt"

	"github.com/jatah-io/jatah/hybrid/spec"
)

// Errors that a [Decision] or a call of this package may carry.
var (
	// ErrInvalid is wrapped by every error about a wrong call.
	ErrInvalid = spec.ErrInvalid
	// ErrNegativeCost says that a cost, refund or charge was below zero.
	ErrNegativeCost = fmt.Errorf("%w: the cost must not be negative", ErrInvalid)
	// ErrKeyEmpty says that a key has no bytes.
	ErrKeyEmpty = fmt.Errorf("%w: the key is empty", ErrInvalid)
	// ErrKeyTooLong says that a key has more than MaxKey bytes.
	ErrKeyTooLong = fmt.Errorf("%w: the key is longer than %d bytes", ErrInvalid, MaxKey)
	// ErrClosed says that the engine has been closed.
	ErrClosed = errors.New("jatah: the node is closed")
	// ErrUnreachable says that the owner of a key did not answer in time.
	ErrUnreachable = errors.New("jatah: the owner of the key did not answer")
	// ErrUndecided says that no owner could decide a request, and the fallback does not let it in.
	// The key may well be within its limit: try again after Decision.RetryAfter.
	ErrUndecided = errors.New("jatah: undecided: no owner of the key can decide now; try again")
	// ErrOverflow says that a new key found no room in a full table.
	ErrOverflow = errors.New("jatah: the table of keys is full")
)

// Source says how a decision was made.
type Source uint8

// The sources of a decision.
const (
	SourceLocal Source = iota // in local memory: credit, a repeated denial, or this node's own key or share
	SourceOwner               // by another node as the owner; in a cluster in mode Strict, by any owner
	SourceShare               // fallback: from the node's own bucket or a stand-in's; owed to the owner
	SourceDeny                // fallback: deny
	SourceAllow               // fallback: allow, or no room for the key with OverflowAllow
	numSources
)

// Sources is the number of different sources, for tables indexed by Source.
const Sources = int(numSources)

var sources = spec.Enum{Kind: "source", Names: []string{
	SourceLocal: "local", SourceOwner: "owner", SourceShare: "share", SourceDeny: "deny", SourceAllow: "allow",
}}

// String returns the name of the source.
func (s Source) String() string { return sources.Name(int(s)) }
