package command

import (
	"math"
	"math/big"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

const errBounds = "ERR LBOUND can't be greater than UBOUND"

// increxOptions are the arguments of INCREX after the key.
type increxOptions struct {
	byInt                  int64
	byFloat                *big.Float // nil for an integer counter
	lower, upper           []byte     // nil if not given; of the same type as the increment
	expiry                 expiry
	saturate, persist, enx bool
}

func (o *increxOptions) read(a *arguments) {
	o.byInt = 1
	hasAmount := false
	for a.more() {
		switch {
		case a.flagOnce("byint", &hasAmount):
			o.byInt = a.integer(a.next(), "ERR Increment is not an integer or out of range")
		case a.flagOnce("byfloat", &hasAmount):
			o.byFloat = a.long(a.next(), "ERR Increment is not a valid float")
			a.failIf(o.byFloat.IsInf(), "ERR BYFLOAT increment cannot be Infinity")
		case o.upper == nil && a.accept("ubound"):
			o.upper = a.next()
		case o.lower == nil && a.accept("lbound"):
			o.lower = a.next()
		case o.expiry.unit == nil && a.acceptExpiry(&o.expiry):
		case a.flagOnce("enx", &o.enx):
		case a.flagOnce("saturate", &o.saturate):
		case a.flagOnce("persist", &o.persist):
		default:
			a.fail(errSyntax)
		}
		wantsExpiry := o.enx || o.expiry.unit != nil
		a.failIf(o.persist && wantsExpiry, errSyntax)
	}
}

// INCREX key [BYINT n | BYFLOAT x] [LBOUND l] [UBOUND u] [SATURATE] [EX s | PX ms | EXAT s | PXAT ms | PERSIST] [ENX]
//
// The reply is the new value and the increment that was applied.
func increx(c *call) {
	var o increxOptions
	o.read(&c.arguments)
	if c.failed() {
		return
	}
	c.w.Array(2)
	if o.byFloat != nil {
		o.addFloat(c)
	} else {
		o.addInt(c)
	}
}

func (o *increxOptions) addInt(c *call) {
	var lower, upper int64 = math.MinInt64, math.MaxInt64
	if o.lower != nil {
		lower = c.integer(o.lower, "ERR LBOUND is not an integer or out of range")
	}
	if o.upper != nil {
		upper = c.integer(o.upper, "ERR UBOUND is not an integer or out of range")
	}
	c.failIf(lower > upper, errBounds)
	expires := o.deadline(c)
	v, found := c.get(keyspace.String)
	old := c.integer(orZero(v.Data, found), errInteger)

	sum := old + o.byInt
	overflow := overflows(old, o.byInt)
	value := min(max(sum, lower), upper)
	if overflow && o.byInt > 0 {
		value = upper
	} else if overflow {
		value = lower
	}
	inBounds := value == sum && !overflow
	if o.saturate || inBounds {
		c.failIf(overflows(old, value-old), "ERR applied increment would overflow")
		v.Data = c.digits(value)
		o.store(c, v, expires)
	} else {
		value = old
	}
	c.w.Int(value)
	c.w.Int(value - old)
}

func (o *increxOptions) addFloat(c *call) {
	lower, upper := longMin, longMax
	if o.lower != nil {
		lower = c.long(o.lower, "ERR LBOUND is not a valid float")
	}
	if o.upper != nil {
		upper = c.long(o.upper, "ERR UBOUND is not a valid float")
	}
	c.failIf(lower.Cmp(upper) > 0, errBounds)
	expires := o.deadline(c)
	v, found := c.get(keyspace.String)
	old := c.long(orZero(v.Data, found), errFloat)
	if c.failIf(old.IsInf(), "ERR value cannot be Infinity") {
		return
	}

	value := newLong().Add(old, o.byFloat)
	inBounds := false
	switch {
	case value.Cmp(upper) > 0 || value.Cmp(longMax) > 0:
		value = upper
	case value.Cmp(lower) < 0 || value.Cmp(longMin) < 0:
		value = lower
	default:
		inBounds = true
	}
	if o.saturate || inBounds {
		v.Data = formatLong(value)
		o.store(c, v, expires)
	} else {
		value = old
	}
	applied := newLong().Sub(value, old)
	c.failIf(!fitsLong(applied), "ERR applied increment would be Infinity")
	c.w.Decimal(formatLong(value))
	c.w.Decimal(formatLong(applied))
}

func (o *increxOptions) deadline(c *call) int64 {
	c.failIf(o.enx && o.expiry.unit == nil, "ERR ENX flag requires an expiration")
	return c.deadline(o.expiry)
}

func (o *increxOptions) store(c *call, v keyspace.Value, expires int64) {
	if o.persist {
		v.Expires = 0
	}
	keepsExpiry := o.enx && v.Expires != 0
	if expires == 0 || keepsExpiry {
		c.set(v)
	} else {
		c.setUntil(v, expires)
	}
}
