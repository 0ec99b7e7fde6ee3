package owner

// Op is the operation of a request.
type Op uint8

// The operations.
const (
	Take    Op = iota // take N tokens if they are available
	Check             // like Take, but take nothing
	Peek              // describe the key under its current plan
	Report            // only deliver Request.Grant and Request.Usage
	Charge            // take N tokens, available or not
	Refund            // return N tokens
	Reset             // make the key full
	Reserve           // like Take, and hold the tokens as a reservation for TTL
	Settle            // end a reservation at a cost of N tokens; Denied if it is unknown
	Acquire           // get a permit for N ns if one is free
	Hold              // register a permit that its holder already has, free or not
	Renew             // extend a permit to N ns from now
	Release           // end a permit
	Run               // pass Body to the handler of values
	Forget            // sent to any node: drop cached denials of the key, of which N tokens remain used
	numOps
)

// A Trait is a property of an operation. Code that treats several operations alike tests a trait instead of listing
// them.
type Trait uint16

// The traits.
const (
	OnTokens      Trait = 1 << iota // it is an error for a concurrency limit
	OnReservation                   // it makes or settles a reservation
	NeedsRate                       // it fails under a limit that denies everything
	Admits                          // success lets a request pass
	TakesTokens                     // it takes N tokens if they are available
	SetsPlan                        // it sets the key's plan; corrections and debts do not, as they may be late
	ReadOnly                        // it takes and returns nothing
	ReturnsTokens                   // success can invalidate a denial that another node has cached
	Idempotent                      // it can be sent to the next owner even if the last one may have applied it
	Deferrable                      // without an owner it succeeds, and becomes a debt
	Acting                          // an acting owner can apply it
	NeedsRecord                     // it fails if the owner cannot store the key, whatever the overflow policy says
)

var traits = [numOps]Trait{
	Take:    OnTokens | NeedsRate | Admits | TakesTokens | SetsPlan | Acting,
	Check:   OnTokens | NeedsRate | SetsPlan | ReadOnly | Acting,
	Peek:    ReadOnly,
	Report:  OnTokens | NeedsRate | Idempotent | NeedsRecord,
	Charge:  OnTokens | NeedsRate | Deferrable | Acting,
	Refund:  OnTokens | NeedsRate | ReturnsTokens | Deferrable | Acting,
	Reset:   OnTokens,
	Reserve: OnTokens | OnReservation | NeedsRate | Admits | TakesTokens | SetsPlan | NeedsRecord,
	Settle:  OnTokens | OnReservation | ReturnsTokens | NeedsRecord,
	Acquire: NeedsRate | Admits | SetsPlan | NeedsRecord,
	Hold:    NeedsRate | Idempotent | NeedsRecord,
	Renew:   NeedsRate | NeedsRecord,
	Release: NeedsRate | Idempotent | Deferrable | NeedsRecord,
}

// Has reports whether the operation has a trait. An operation of a later version has none.
func (op Op) Has(t Trait) bool { return int(op) < len(traits) && traits[op]&t != 0 }
