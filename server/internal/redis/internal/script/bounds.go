package script

import (
	"context"
	"fmt"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

const (
	// maxBody is the size of the largest script, in bytes.
	maxBody = 64 << 10
	// maxScripts is the number of scripts that a Cache holds.
	maxScripts = 1000
	// maxCode is the size of the largest compiled script, in bytes.
	maxCode = 2 << 20
	// scriptBytes is what a script takes in a Cache beside its source and its code.
	scriptBytes = 256
)

// Bounds of the compiler. Its time grows with the product of the first two.
const (
	maxNodes     = 20_000 // statements and expressions
	maxConstants = 1500   // different names, strings and numbers
	maxFunctions = 250    // the compiler allocates 20 KiB for each
	maxNesting   = 200    // of the source, and also of replies, JSON, MessagePack and patterns
)

// Bounds of one run.
const (
	// MaxSteps is the main bound. A step is an instruction of the interpreter, or other work of about that cost.
	MaxSteps = 1_000_000
	// bytesPerStep is the price of memory. So a run allocates about 32 MB at most.
	bytesPerStep = 32

	maxString   = 1 << 20        // bytes
	maxReply    = 1 << 20        // bytes
	maxList     = 1 << 17        // items
	maxResults  = 8000           // of a function such as unpack
	stackValues = 4 * maxResults // of one thread
	maxCalls    = 1024           // nested calls
	maxPcalls   = 32             // nested calls of pcall, with the run itself

	// A run has freeThreads for itself and its calls of pcall. It pays for each further one as if its stack were full.
	freeThreads = 3
	// keptSteps is the most that a machine may have run, to be used again. A longer run may have left large buffers.
	keptSteps = MaxSteps / 25
)

// The clock ends a run whose steps are unusually slow, such as #t of a large list that was emptied.
// A lap is the steps between two readings of the clock.
const (
	// timePerStep makes MaxSteps last 100 ms at most.
	timePerStep = 100 * time.Nanosecond
	// maxLap is the most that one lap adds to the time. A busy machine that pauses a run for long does not end it.
	maxLap = 3 * time.Millisecond
	// Laps get shorter for a while after a lap that took maxLap. Otherwise slow steps would pass for pauses.
	stepsPerLap      = 64
	stepsPerShortLap = 8
	// freeSteps run before the first lap. The script of a limiter ends earlier, and never reads the clock.
	freeSteps = 2000
)

// Estimates of the memory that gopher-lua allocates, in bytes.
const (
	itemBytes     = 64  // an item of a list, with its copies as the list grows
	fieldBytes    = 256 // any other entry of a table
	tableBytes    = 768
	fieldMapBytes = 2560 // the maps that come with the first field of a table
	threadBytes   = 96 * maxCalls
	stackBytes    = 16 * stackValues
)

// budget counts what a run has used.
type budget struct {
	allowed  int // steps
	steps    int
	lapEnd   int // in steps after freeSteps
	lapSteps int
	lapStart time.Time
	elapsed  time.Duration
}

// spend counts steps, and ends the run if they are too many.
func (b *budget) spend(steps int) {
	b.steps += steps
	if b.steps > freeSteps+b.lapEnd {
		b.endLap()
	}
}

func (b *budget) endLap() {
	now := time.Now()
	switch lap := now.Sub(b.lapStart); {
	case b.lapEnd == 0: // the first lap begins
		b.lapSteps = stepsPerLap
	case lap < maxLap:
		b.elapsed += lap
		b.lapSteps = min(b.lapSteps+1, stepsPerLap)
	default:
		b.elapsed += maxLap
		b.lapSteps = stepsPerShortLap
	}
	b.lapStart = now
	b.lapEnd = b.steps - freeSteps + b.lapSteps
	b.check()
}

// left returns the steps that the run may still take.
func (b *budget) left() int { return b.allowed - max(b.steps, int(b.elapsed/timePerStep)) }

func (b *budget) check() {
	if b.steps > b.allowed {
		exceeded("%d steps (%d bytes of memory count as one step)", MaxSteps, bytesPerStep)
	}
	if b.left() < 0 {
		exceeded("%v", MaxSteps*timePerStep)
	}
}

// spendBytes pays for memory that is allocated, copied or hashed.
func (b *budget) spendBytes(n int) { b.spend(1 + n/bytesPerStep) }

// grow appends s to a string that is being built, and pays for it.
func (b *budget) grow(text []byte, s string) []byte {
	checkLength(len(text) + len(s))
	b.spendBytes(len(s))
	return append(text, s...)
}

func checkLength(n int) {
	if n > maxString {
		exceeded("%d bytes in a string", maxString)
	}
}

// exceeded ends the run with an error that pcall cannot catch.
func exceeded(bound string, args ...any) {
	text := "the script was stopped and has changed nothing: it exceeded the bound of " + fmt.Sprintf(bound, args...)
	panic(&failure{value: lua.LString(text), fatal: true})
}

// stepCounter counts instructions. gopher-lua has no hook for that, but calls Done before each instruction.
type stepCounter struct {
	context.Context
	budget *budget
}

func (c *stepCounter) Done() <-chan struct{} {
	c.budget.spend(1)
	return nil
}

// meteredTx counts the bytes that commands read and write. It never ends a run in the middle of a command.
type meteredTx struct {
	keyspace.Tx
	budget *budget
}

func (t *meteredTx) Get(key string) (keyspace.Value, bool) {
	v, found := t.Tx.Get(key)
	t.budget.steps += len(v.Data) / (2 * bytesPerStep)
	return v, found
}

const stepsPerWrite = 50

func (t *meteredTx) Set(key string, v keyspace.Value) bool {
	t.budget.steps += stepsPerWrite + len(v.Data)/bytesPerStep
	return t.Tx.Set(key, v)
}

// workPerStep turns the work of Scan and Size into steps.
const workPerStep = 16

func (t *meteredTx) Scan(cursor uint64, count int, visit func(key string, kind byte)) uint64 {
	before := t.Work()
	next := t.Tx.Scan(cursor, count, visit)
	t.budget.steps += (t.Work() - before) / workPerStep
	return next
}

func (t *meteredTx) Size() int {
	before := t.Work()
	n := t.Tx.Size()
	t.budget.steps += (t.Work() - before) / workPerStep
	return n
}

func (t *meteredTx) GetPart(key string, part keyspace.Part) []byte {
	data := t.Tx.GetPart(key, part)
	t.budget.steps += len(data) / (2 * bytesPerStep)
	return data
}

// SetPart costs as little as GetPart, so that a script has the steps to repair the largest sorted set.
func (t *meteredTx) SetPart(key string, part keyspace.Part, data []byte) bool {
	t.budget.steps += stepsPerWrite + len(data)/(2*bytesPerStep)
	return t.Tx.SetPart(key, part, data)
}
