package clustertest

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/decode"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

var variants = map[string][]string{
	"100/min":                         {"100/60s", " 1e2/1m ", "rate=100/min", "100/min,burst=100,mode=auto"},
	"1/2s,burst=5,mode=strict":        {"0.5/s, mode=strict, burst=5, algorithm=token_bucket, dry_run=false"},
	"10/s+500/h":                      {"500/h+10/s", "rates=10/s + 5e+2/hour"},
	"500/h+10/s,burst=7":              {"500/60m+10/s,burst=7"},
	"algorithm=concurrency,max=3":     {"max=3,ttl=60s,algorithm=concurrency"},
	"9/s,parent=all,costs=/a:2|/b*:3": {"9/s,costs=/b*:3|/a:2,parent=all"},
	"0/s":                             {"0/1s"},

	"9/d,algorithm=fixed_window,calendar=day": {"9/24h,timezone=UTC,calendar=day,algorithm=fixed_window"},
	"9/s,algorithm=leaky_bucket,queue=3":      {"9/s,algorithm=leaky_bucket,queue=3,mode=strict"},
	"9/month,algorithm=sliding_window":        {"9/month, algorithm=sliding_window"},
}

func TestVariantsOfADefinitionAreOneLimit(t *testing.T) {
	for want, texts := range variants {
		for _, text := range texts {
			if l, err := spec.Parse(text); err != nil || l.Name != want {
				t.Errorf("%q is %q, %v; want %q", text, l.Name, err, want)
			}
		}
	}
}

// Answers name a limit by its normalized form, so that form must lead to the same limit.
func FuzzDefinition(f *testing.F) {
	for _, texts := range variants {
		f.Add(texts[0])
	}
	f.Fuzz(func(t *testing.T, text string) {
		l, err := spec.Parse(text)
		if err != nil {
			return
		}
		if again, err := spec.Parse(l.Name); err != nil || again.Name != l.Name {
			t.Errorf("%q is %q, and that is %q, %v", text, l.Name, again.Name, err)
		}
	})
}

func TestWrongDefinitionsSayWhatToDo(t *testing.T) {
	wrong := map[string]string{
		"100/fortnight": "fortnight", "5/s,brust=2": `"burst"`, "5/s,burst=0": "1 or more",
		"5/s,burst=1,burst=2": "twice", "burst=2": "rate ... 100/min", "5/s,mode=fast": "strict", "1/year": "70 days",
		"5/s,queue=3": "does not apply", "5/s\r\n,": "ASCII", "5/s,algorithm=sliding_log,max_log=1e6": "under a name",
		"5/s,parent=7/h": "name of another limit", "5/S": "rate: malformed",
		strings.Repeat("9/d+", 9): "more than 8", "9e9/d,costs=/" + strings.Repeat("a", 240) + ":2": "in full",
	}
	for _, name := range decode.Compile[spec.Spec]("", nil).Names() { // each field of the file is an option too
		if !strings.Contains("name rates plans overrides", name) {
			wrong["5/s,"+name+"="] = name + " ... missing"
		}
	}
	for text, want := range wrong {
		_, err := spec.Parse(text)
		expect.ErrorSays(t, text, err, jatah.ErrInvalidLimit, want)
	}
	for name, valid := range map[string]bool{"100/min": false, "0.5/s": false, "1/users": true, "v1/s": true} {
		if err := (jatah.Limit{Name: name, Rate: jatah.PerSecond(1)}).Validate(); (err == nil) != valid {
			t.Errorf("the name %q: %v", name, err)
		}
	}
}

func TestADefinitionHoldsOnAllNodesThroughIdleTimeAndACrash(t *testing.T) {
	t.Parallel()
	inCluster(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1)}, 1, func(cc *checkedCluster) {
		cc.tune = func(c *jatah.Config) { c.SyncInterval = slowSync }
		cc.start(3)
		texts := []string{"6/d", "6/24h,burst=6", "rate=6/day"}
		round := func(want bool) {
			for key := range 30 {
				for i, h := range cc.up() {
					r := []jatah.Request{{Limiter: limiterAt(h.node(), texts[i]), Key: fmt.Sprint(key), Cost: 1}}
					if d := h.node().Batch(cc.t.Context(), r)[0]; d.OK != want || d.Err != nil {
						cc.t.Fatalf("key %d at %s: %v", key, h.name, d)
					}
				}
			}
		}
		round(true)
		time.Sleep(70 * time.Second)
		runtime.GC()
		round(true)
		time.Sleep(time.Second)
		cc.hosts[0].crash()
		time.Sleep(10 * time.Second)
		round(false)
	})
}

func TestDefinitionsAreBoundedAndIdleOnesFreeCapacity(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testlog.Log
		node := testnode.Start(t, jatah.Config{Logger: log.Logger()})
		kept, _ := internalNode(node).Resolve("2/d")
		kept.Take(t.Context(), "k", 2)
		for i := 1; i <= 10_001; i++ {
			if _, err := internalNode(node).Resolve(fmt.Sprint(i, "/s")); errors.Is(err, jatah.ErrOverflow) != (i >= 10_000) {
				t.Fatalf("definition %d: %v", i+1, err)
			}
		}
		synctest.Wait()
		if n := log.Count(slog.LevelWarn, "definitions", "rejected"); n != 1 {
			t.Errorf("%d warnings, want 1", n)
		}
		time.Sleep(61 * time.Second)
		runtime.GC()
		if n := len(internalNode(node).Engine().InlineHandles()); n > 10 {
			t.Errorf("%d idle definitions are still in memory", n)
		}
		if _, err := internalNode(node).Resolve("10000/s"); err != nil {
			t.Error(err)
		}
		if again, _ := internalNode(node).Resolve("2/24h"); again != kept || kept.Take(t.Context(), "k", 1).OK {
			t.Error("a Limiter that was kept has lost its place or its keys")
		}
		if top, err := node.Inspect().Top(t.Context(), "2/d", 1); err != nil || len(top.Limits[0].Denied) != 1 {
			t.Errorf("top keys: %+v, %v", top, err)
		}
		if len(node.Limits()) != 0 {
			t.Errorf("the list of limits has %v", node.Limits())
		}
		time.AfterFunc(time.Second, func() { _ = node.Close() })
		began := time.Now()
		if err := kept.Wait(t.Context(), "k", 1).Err; !errors.Is(err, jatah.ErrClosed) ||
			time.Since(began) > time.Second {
			t.Errorf("a wait ends after %v with %v", time.Since(began), err)
		}
	})
}
