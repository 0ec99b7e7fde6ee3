package script

import (
	"slices"
	"unsafe"

	lua "github.com/yuin/gopher-lua"
)

// compact frees the spare capacity of compiled code, and returns about the bytes that the code still takes.
// gopher-lua reserves 17 KiB for each function, however short it is.
func compact(code *lua.FunctionProto) (size int64) {
	const (
		constantBytes = 16 + 32 // its value, and its place in a list that only gopher-lua can reach
		localBytes    = int64(unsafe.Sizeof(lua.DbgLocalInfo{}))
		functionBytes = int64(unsafe.Sizeof(*code)) + 32*16 // that list begins with capacity for 32 strings
	)
	size = functionBytes + constantBytes*int64(len(code.Constants)) + localBytes*int64(len(code.DbgLocals))
	size += shrink(&code.Code)
	size += shrink(&code.Constants)
	size += shrink(&code.FunctionPrototypes)
	size += shrink(&code.DbgSourcePositions)
	size += shrink(&code.DbgLocals)
	size += shrink(&code.DbgCalls)
	size += shrink(&code.DbgUpvalues)
	for _, constant := range code.Constants {
		text, _ := constant.(lua.LString)
		size += textBytes(string(text))
	}
	for _, local := range code.DbgLocals {
		size += textBytes(local.Name)
	}
	for _, call := range code.DbgCalls {
		size += textBytes(call.Name)
	}
	for _, inner := range code.FunctionPrototypes {
		size += compact(inner)
	}
	return size
}

// shrink replaces a slice by a copy without spare capacity, and returns the bytes of that copy.
func shrink[T any](s *[]T) int64 {
	var item T
	*s = slices.Concat(*s)
	return int64(cap(*s)) * int64(unsafe.Sizeof(item))
}

// textBytes allows for the rounding of the allocator.
func textBytes(s string) int64 { return int64(len(s) + len(s)/4 + 8) }
