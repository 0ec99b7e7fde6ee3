package owner

// Op says what a request wants.
type Op uint8

// The operations.
const (
	Take    Op = iota // N tokens, if they are there
	Check             // as Take, but nothing is taken
	Peek              // describe the key, under the plan that it has
	Report            // nothing but the request's Credit and Uses
	Charge            // N tokens, there or not
	Refund            // N tokens go back
	Reset             // the key is full again
	Reserve           // as Take, and the record lists the N tokens for the time TTL
	Settle            // the reservation has cost N tokens; Refused if it is unknown
	Acquire           // a permit for N ns, if one is free
	Hold              // the same, free or not: its holder has it already
	Renew             // the permit lives for N ns from now
	Release           // the permit ends
	Run               // the Body is a call for the handler of values
	Forget            // not for an owner: any node drops its refusals of the key. N tokens are still used.
	numOps
)

// A Trait is a property of an operation. Code that treats several operations alike asks for a trait instead of listing
// them.
type Trait uint16

// The traits.
const (
	OnTokens      Trait = 1 << iota // it is an error for a concurrency limit
	OnReservation                   // it makes or settles a reservation
	NeedsRate                       // it fails under a limit that denies everything
	Admits                          // success lets a request pass
	TakesTokens                     // it takes N tokens if they are there
	SetsPlan                        // the key comes under its plan. Corrections and debts may be late, so they do not.
	ReadOnly                        // it takes and returns nothing
	ReturnsTokens                   // success can make a denial untrue that another node has cached
	Idempotent                      // it can be sent to the next owner although the last one may have carried it out
	Deferrable                      // without an owner it succeeds, and becomes a debt
	Acting                          // an acting owner can carry it out
	NeedsRecord                     // it fails if the owner cannot store the key, whatever the overflow policy says
)

var traits = [numOps + 1]Trait{ // the last entry is for operations of a later version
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

// Has reports whether the operation has a trait.
func (op Op) Has(t Trait) bool { return traits[op]&t != 0 }
