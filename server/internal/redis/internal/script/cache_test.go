package script

import (
	"fmt"
	"strings"
	"testing"

	memory "github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/testkit/liveheap"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// numbered repeats a format with the numbers from 1 to n.
func numbered(format string, n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i+1)
	}
	return text.String()
}

func TestTheCacheCountsWhatScriptsReallyTake(t *testing.T) {
	scale.SkipIfSmall(t)
	for name, body := range map[string]string{
		"functions": "local t={" + strings.Repeat("function()end,", maxFunctions-1) + "}",
		"calls":     "local f " + strings.Repeat("f()", 4000),
		"tables":    "local t={" + strings.Repeat("{},", 15000) + "}",
		"stores":    "local t " + strings.Repeat("t.a=1 ", 4000),
		"constants": "local t={" + numbered("'%d',", 1400) + "}",
		"upvalues": numbered("local a%d ", 150) + strings.Repeat("return function()", 60) +
			"return {" + numbered("a%d,", 150) + "}" + strings.Repeat(" end", 60),
		"a text": "return '" + strings.Repeat("x", 33000) + "'",
	} {
		b := memory.New(0, 32<<20)
		cache, before := New(quiet, b), liveheap.Bytes()
		for i := range 6 {
			if _, _, err := cache.Load(fmt.Appendf(nil, "%s --%d", body, i)); err != nil {
				t.Fatalf("loading %s: %v", name, err)
			}
		}
		if grown := liveheap.Bytes() - before; b.Bytes() < grown*9/10 || b.Bytes() > b.ForScripts() {
			t.Errorf("%s: the heap grew by %d bytes, and %d are counted", name, grown, b.Bytes())
		}
		if cache.Flush(); b.Bytes() != 0 {
			t.Errorf("%s: an empty cache has %d bytes", name, b.Bytes())
		}
	}
}

func TestARunLeavesNoLargeBuffersBehind(t *testing.T) {
	// Each call has 150 variables, and each pcall a stack of its own.
	body := "local function f(n, depth) local " + numbered("a%d, ", 150) +
		"b if n > 0 then f(n - 1, depth) elseif depth > 0 then pcall(f, 150, depth - 1) end end f(150, 25)"
	s, _, err := newCache().Load([]byte(body))
	if err != nil {
		t.Fatal(err)
	}
	if left := s.Run(newTx(), Call{Steps: MaxSteps}, new(resp.Writer)); MaxSteps-left < 8<<20/bytesPerStep {
		t.Errorf("stacks of more than 8 MiB cost only %d steps", MaxSteps-left)
	}
	if m := machines.Get().(*machine); m.threads[20] != nil {
		t.Error("the stacks are kept")
	}
}
