package script

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"

	lua "github.com/yuin/gopher-lua"

	"github.com/jatah-io/jatah/server/internal/redis/internal/command"
)

var machines = sync.Pool{New: func() any { return newMachine() }}

// machine is an interpreter with its libraries. It runs one script at a time, and is used again.
type machine struct {
	*lua.LState // the thread that is running
	run

	root     *lua.LState            // runs nothing, and makes the threads
	threads  [maxPcalls]*lua.LState // by depth of protect
	main     lua.LFunction
	globals  *lua.LTable
	frozen   map[*lua.LTable]bool // the globals, the libraries and their metatables
	null     *lua.LUserData       // cjson.null
	nextItem *lua.LFunction       // the iterator of ipairs

	// guardedEnv holds only the operators, so each assignment to a global reaches __newindex and fails.
	// openEnv also holds the globals, which is faster. It is for scripts without such an assignment.
	guardedEnv, openEnv *lua.LTable
	keys, argv          *lua.LTable // nil if a script has changed them

	// Buffers for work during which no Lua code runs.
	text, reply []byte
	args        [][]byte
}

// run is the part of a machine that starts anew with each run.
type run struct {
	budget
	script   *Script
	tx       meteredTx
	readOnly bool
	resp3    bool // set by redis.setresp
	depth    int  // of protect
	deepest  int  // of those depths
	random   *rand.Rand

	unsupported *command.Unsupported

	// lastGrown got the last new field, so it has its maps. gopher-lua does not tell that of other tables.
	lastGrown *lua.LTable
}

// builtin is a Go function that Lua calls. It pushes its results, and returns their number.
type builtin func(m *machine) int

func newMachine() *machine {
	root := lua.NewState(lua.Options{
		SkipOpenLibs:     true,
		CallStackSize:    maxCalls,
		RegistrySize:     256,
		RegistryGrowStep: 2048,
		RegistryMaxSize:  stackValues,
	})
	m := &machine{LState: root, root: root, frozen: make(map[*lua.LTable]bool), null: root.NewUserData()}
	m.nextItem = m.function(nextItem)
	m.globals = m.library(baseLibrary)
	m.globals.Metatable = m.library(map[string]builtin{"__index": unknownGlobal})
	m.globals.RawSetString("_G", m.globals)
	m.globals.RawSetString("_VERSION", lua.LString(lua.LuaVersion))

	open := func(name string, functions map[string]builtin) *lua.LTable {
		library := m.library(functions)
		m.globals.RawSetString(name, library)
		return library
	}
	open("table", tableLibrary)
	open("bit", bitLibrary)
	open("struct", structLibrary)
	open("cmsgpack", msgpackLibrary)
	open("cjson", jsonLibrary).RawSetString("null", m.null)
	maths := open("math", mathLibrary)
	maths.RawSetString("pi", lua.LNumber(math.Pi))
	maths.RawSetString("huge", lua.LNumber(math.Inf(1)))
	redis := open("redis", redisLibrary)
	for name, value := range redisConstants {
		redis.RawSetString(name, value)
	}
	m.globals.RawSetString("server", redis) // the name in Valkey
	ofStrings := m.library(stringArithmetic)
	ofStrings.RawSetString("__index", open("string", stringLibrary))
	m.SetMetatable(lua.LString(""), ofStrings)

	guard := m.library(map[string]builtin{"__newindex": rejectChange})
	guard.RawSetString("__index", m.globals)
	m.guardedEnv = m.library(operators)
	m.guardedEnv.Metatable = guard
	m.openEnv = m.library(operators)
	m.openEnv.Metatable = guard
	m.globals.ForEach(m.openEnv.RawSet)
	return m
}

// library makes a table of functions that no script can change.
func (m *machine) library(functions map[string]builtin) *lua.LTable {
	t := m.CreateTable(0, len(functions))
	for name, f := range functions {
		t.RawSetString(name, m.function(f))
	}
	m.frozen[t] = true
	return t
}

func (m *machine) function(f builtin) *lua.LFunction {
	return m.NewFunction(func(*lua.LState) int {
		m.spend(2 + m.GetTop())
		return f(m)
	})
}

func unknownGlobal(m *machine) int {
	panic(m.errorf("Script attempted to access nonexistent global variable '%s'", m.stringArg(2)))
}

// changing must be called before any change that a script makes to a table.
func (m *machine) changing(t *lua.LTable) *lua.LTable {
	if m.frozen[t] {
		rejectChange(m)
	}
	if t == m.keys || t == m.argv {
		m.keys, m.argv = nil, nil
	}
	return t
}

func rejectChange(m *machine) int { panic(m.errorf("Attempt to modify a readonly table")) }

// failure is a Lua error. It travels as a panic, up to protect.
type failure struct {
	value lua.LValue
	where string // "user_script:LINE", if known
	fatal bool   // pcall does not catch it
}

// reply returns the text of the error reply for a script that failed.
func (f *failure) reply(sha string) string {
	text := "ERR " + plainText(f.value)
	if t, ok := f.value.(*lua.LTable); ok {
		text, ok = toString(t.RawGetString("err"))
		if !ok {
			text = "ERR unknown error"
		}
	}
	text = fmt.Sprintf("%.4096s script: %s", text, sha)
	if f.where != "" {
		text += ", on @" + f.where + "."
	}
	return text
}

// where names the line that runs at a level of the call stack, or the line that called the builtin at that level.
func (m *machine) where(level int) string {
	for _, level := range []int{level, level + 1} {
		if at := m.Where(level); strings.HasPrefix(at, sourceName) {
			return strings.TrimSuffix(at, ":")
		}
	}
	return ""
}

func (m *machine) failure(value lua.LValue) *failure {
	return &failure{value: value, where: m.where(0)}
}

// errorAt makes an error whose text begins with a line number.
func (m *machine) errorAt(level int, text string) *failure {
	if at := m.where(level); at != "" {
		text = at + ": " + text
	}
	return m.failure(lua.LString(m.grow(nil, text)))
}

func (m *machine) errorf(format string, args ...any) *failure {
	return m.errorAt(0, fmt.Sprintf(format, args...))
}

// protect calls f on another thread, and returns the error that f raised, if any.
//
// gopher-lua's own PCall is not used: an error there cuts all closures of the thread off from their variables,
// also the closures outside the call. Here a thread that failed is dropped.
func (m *machine) protect(f func()) (failed *failure) {
	if m.depth == maxPcalls {
		exceeded("%d nested calls of pcall", maxPcalls-1)
	}
	if m.depth >= freeThreads && m.depth > m.deepest {
		m.spendBytes(threadBytes + stackBytes)
	}
	m.deepest = max(m.deepest, m.depth)
	if m.threads[m.depth] == nil {
		thread, _ := m.root.NewThread()
		thread.SetContext(&stepCounter{context.Background(), &m.budget})
		thread.Panic = func(*lua.LState) { panic(m.failure(m.Get(-1))) }
		m.threads[m.depth] = thread
	}
	caller := m.LState
	m.LState = m.threads[m.depth]
	m.depth++
	defer func() {
		m.depth--
		m.LState = caller
		if cause := recover(); cause != nil {
			m.threads[m.depth] = nil
			failed, _ = cause.(*failure)
			if failed == nil {
				m.script.log.recovered(cause)
				failed = &failure{value: lua.LString(fmt.Sprint("the interpreter failed: ", cause)), fatal: true}
			}
		}
	}()
	f()
	return nil
}

// call calls a Lua function, and returns its first result.
func (m *machine) call(f lua.LValue, args ...lua.LValue) lua.LValue {
	m.Push(f)
	pushed := m.results(args...)
	m.Call(pushed, 1)
	result := m.Get(-1)
	m.Pop(1)
	return result
}

// results pushes the results of a builtin.
func (m *machine) results(values ...lua.LValue) int {
	for _, v := range values {
		m.Push(v)
	}
	return len(values)
}

// The methods below read an argument of a builtin. They convert between strings and numbers as Lua does.

func (m *machine) stringArg(i int) string {
	s, ok := toString(m.Get(i))
	if !ok {
		m.TypeError(i, lua.LTString)
	}
	return s
}

func (m *machine) numberArg(i int) float64 {
	x, ok := m.toNumber(m.Get(i))
	if !ok {
		m.TypeError(i, lua.LTNumber)
	}
	return x
}

// intArg cuts the number off at a billion, so that the sum of two arguments cannot overflow.
func (m *machine) intArg(i int) int { return int(max(-1e9, min(toInt64(m.numberArg(i)), 1e9))) }

func (m *machine) intArgOr(i, otherwise int) int {
	if m.Get(i) == lua.LNil {
		return otherwise
	}
	return m.intArg(i)
}
