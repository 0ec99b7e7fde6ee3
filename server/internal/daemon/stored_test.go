package daemon

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/httpapi"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/server/internal/config"
)

// These tests start servers on the files that earlier commits have written.
//
// Each directory in testdata has the configuration, a state directory for each node, and what the writer had stored, in
// the terms of the HTTP API. Add a directory when a format changes, and never rewrite the files of an existing one.

type object = map[string]any

// stored is the content of expected.json. Each Has is a part of the API's response.
type stored struct {
	Nodes             []string
	Limits, Overrides []struct {
		Name, What string
		Has        object
	}
	Usage   []usage
	Denials []struct {
		What      string
		Take, Has object
	}
	Refunds []refund
}

// A refund names a take from before a reset, so it must return nothing.
type refund struct {
	What      string
	TakenAt   float64 `json:"taken_at"`   // in Unix seconds
	TakeFirst float64 `json:"take_first"` // gives an idle key usage that a refund could return
	Refund    object  // the body of the call, without ago_ms
}

type usage struct {
	What, Limit string
	Key         []string
	Query       struct{ Plan string }
	Has         object
	Used        float64
	At          int64   // in Unix seconds
	Permits     bool    // Used counts permits
	Share       float64 // of this node, in mode split
	MayLack     float64 `json:"may_lack"` // the estimate of an open reservation

	RefillPerDay []float64 `json:"refill_per_day"` // of a bucket: the least and the most
}

// fixture is a copy of one directory of testdata, in virtual time just after its files were written.
type fixture struct {
	*testing.T
	dir  string
	cfg  config.Config
	want stored
}

func withFixture(t *testing.T, name string, play func(*fixture)) {
	f := &fixture{dir: t.TempDir()}
	copyErr := os.CopyFS(f.dir, os.DirFS(filepath.Join("testdata", name)))
	text, readErr := os.ReadFile(filepath.Join(f.dir, "expected.json"))
	cfg, cfgErr := config.Read(filepath.Join(f.dir, "jatah.yaml"), nil, nil).Config()
	if err := errors.Join(copyErr, readErr, cfgErr, json.Unmarshal(text, &f.want)); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		f.T, f.cfg = t, cfg
		time.Sleep(time.Until(time.Unix(f.want.Usage[0].At, 0)) + time.Minute)
		play(f)
	})
}

func (f *fixture) files(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(f.dir, "state", pattern))
	return paths
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// run starts a server for each name, on the directory of that name, calls use, and stops them together.
func (f *fixture) run(names []string, use func([]*jatah.Node)) {
	c := testnode.NewCluster(f, 1)
	nodes := make([]*jatah.Node, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		cfg := testnode.Config{Node: name, StateDir: filepath.Join(f.dir, "state", name),
			Limits: testnode.Limits(f.cfg.Limits)}
		if len(names) == 1 {
			nodes[i] = testnode.Open(f, cfg)
			break
		}
		cfg.Join, cfg.Expect = testnode.Addrs(len(names)), len(names)
		cfg.Secret, cfg.Insecure = f.cfg.Node.Secret, len(f.cfg.Node.Secret) == 0
		wg.Go(func() {
			var err error
			nodes[i], err = c.TryOpen(i+1, cfg)
			expect.Is(f, "start of "+name, err, nil)
		})
	}
	if wg.Wait(); f.Failed() {
		f.FailNow()
	}
	testnode.WaitReady(f, nodes...)
	time.Sleep(2 * time.Second) // records travel to their owners
	use(nodes)
	for _, n := range nodes {
		wg.Go(func() { expect.Is(f, "Close", n.Close(), nil) })
	}
	wg.Wait()
}

func (f *fixture) call(n *jatah.Node, method, path string, body object) (status int, response object) {
	api := httpapi.New(n, httpapi.Config{})
	text, _ := json.Marshal(body)
	if body == nil {
		text = nil
	}
	w := httptest.NewRecorder()
	api.ServeHTTP(w, httptest.NewRequest(method, "http://localhost"+path, bytes.NewReader(text)))
	f.must(json.Unmarshal(w.Body.Bytes(), &response))
	return w.Code, response
}

// contains reports whether got has all fields of want, at any depth.
func contains(got, want any) bool {
	switch want := want.(type) {
	case object:
		fields, ok := got.(object)
		for name, value := range want {
			ok = ok && contains(fields[name], value)
		}
		return ok
	case []any:
		list, _ := got.([]any)
		return slices.EqualFunc(list, want, contains)
	}
	return got == want
}

// wantWhole looks for all that the writer had stored.
func (f *fixture) wantWhole(nodes []*jatah.Node) {
	for _, n := range nodes {
		for _, l := range f.want.Limits {
			if _, got := f.call(n, "GET", "/v1/limits/"+l.Name, nil); !contains(got, l.Has) {
				f.Errorf("limit %s: got %v, want %v", l.Name, got, l.Has)
			}
		}
		_, got := f.call(n, "GET", "/v1/overrides", nil)
		list, _ := got["overrides"].([]any)
		for _, o := range f.want.Overrides {
			if !slices.ContainsFunc(list, func(got any) bool { return contains(got, o.Has) }) {
				f.Errorf("the override for %s is lost", o.What)
			}
		}
	}
	for _, u := range f.want.Usage {
		f.wantUsage(nodes[0], u)
	}
	for _, d := range f.want.Denials {
		if status, got := f.call(nodes[len(nodes)-1], "POST", "/v1/take", d.Take); status != 429 || !contains(got, d.Has) {
			f.Errorf("%s: got %d %v, want a denial", d.What, status, got)
		}
	}
}

func (f *fixture) wantUsage(n *jatah.Node, u usage) {
	query := url.Values{"limit": {u.Limit}, "key": u.Key}
	if u.Query.Plan != "" {
		query.Set("plan", u.Query.Plan)
	}
	_, got := f.call(n, "GET", "/v1/peek?"+query.Encode(), nil)
	number := func(field string) float64 { n, _ := got[field].(float64); return n }
	used := cmp.Or(u.Share, number("burst")) - number("balance") - number("outstanding")
	if u.Permits {
		used = number("held")
	}
	const refill = 1.01 // whole tokens are reported
	if used < u.Used-u.MayLack-refill || used > u.Used+refill || !contains(got, u.Has) {
		f.Errorf("%s: %v are used, want %v and %v; got %v", u.What, used, u.Used, u.Has, got)
	}
}

// wantNoRefunds checks that the resets are remembered. It adds its own takes to the usage that wantWhole looks for.
func (f *fixture) wantNoRefunds(n *jatah.Node) {
	for _, r := range f.want.Refunds {
		limit, key := r.Refund["limit"], r.Refund["key"]
		u := &f.want.Usage[slices.IndexFunc(f.want.Usage, func(u usage) bool { return u.Limit == limit && u.Key[0] == key })]
		status, _ := f.call(n, "POST", "/v1/take", object{"limit": limit, "key": key, "cost": r.TakeFirst})
		expect.Equal(f, r.What+": status of the take", status, 200)
		u.Used += r.TakeFirst
		r.Refund["ago_ms"] = time.Now().UnixMilli() - int64(r.TakenAt*1000)
		status, _ = f.call(n, "POST", "/v1/refund", r.Refund)
		expect.Equal(f, r.What+": status of the refund", status, 200)
		f.wantUsage(n, *u)
	}
}

func TestEveryEarlierFileOpensWhole(t *testing.T) {
	scale.SkipUnderRace(t)
	entries, err := os.ReadDir("testdata")
	if err != nil || len(entries) == 0 {
		t.Fatal("no fixtures: ", err)
	}
	for _, e := range slices.DeleteFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() }) {
		t.Run(e.Name(), func(t *testing.T) {
			if !slices.Contains([]string{"v2", "v3", "v4", "v5", "v5-e2ed35ad-cluster"}, e.Name()) {
				scale.SkipIfSmall(t) // those cover each format, and a cluster
			}
			t.Parallel()
			withFixture(t, e.Name(), func(f *fixture) {
				check := func(nodes []*jatah.Node) {
					f.wantWhole(nodes)
					f.wantNoRefunds(nodes[0])
				}
				f.run(f.want.Nodes, check)
				f.run(f.want.Nodes, check) // on the files that this version has written
				for _, path := range slices.Concat(f.files("*/*.state"), f.files("*/*.limits")) {
					file, _ := os.ReadFile(path)
					expect.Equal(f, path+" has the current format", bytes.Contains(file, []byte(`"version":5,`)), true)
				}
				expect.Equal(f, "files that were set aside", f.files("*/*.bad-*"), nil)
				if version, _, _ := strings.Cut(e.Name(), "-"); version != "v5" {
					kept, _ := os.ReadFile(filepath.Join(f.dir, "state/n1/n1.state."+version))
					original, _ := os.ReadFile(filepath.Join("testdata", e.Name(), "state/n1/n1.state"))
					expect.Equal(f, "the copy for a rollback is the original", len(kept) > 0 && bytes.Equal(kept, original), true)
				}
			})
		})
	}
}

// In these fixtures, a raise over a contract ends just after the stop. Their rates are so slow that only a long stop
// shows at which of the two the key has refilled.
func TestBucketsRefillAtTheirOwnRateDuringAStop(t *testing.T) {
	scale.SkipUnderRace(t)
	const days = 365
	for _, name := range scale.Rows(1, "v5-e966ea03", "v5-e966ea03-cluster", "v5-01210f00", "v5-01210f00-cluster",
		"v5-e2ed35ad", "v5-e2ed35ad-cluster") {
		t.Run(name, func(t *testing.T) {
			withFixture(t, name, func(f *fixture) {
				time.Sleep(days * 24 * time.Hour)
				f.run(f.want.Nodes, func(nodes []*jatah.Node) {
					for _, u := range f.want.Usage {
						if r := u.RefillPerDay; r != nil {
							u.Used, u.MayLack = max(0, u.Used-days*r[0]), u.MayLack+days*(r[1]-r[0])
							f.wantUsage(nodes[0], u)
						}
					}
				})
			})
		})
	}
}

// The release 60de3031 could not read earlier files. It renamed its own, left those of other names, and began anew.
func TestFilesThatAReleaseHasPassedOverAreFound(t *testing.T) {
	scale.SkipUnderRace(t)
	for _, c := range []struct{ fixture, suffix, then, now string }{
		{"v3", ".bad-20270105T033100.000", "n1", "n1"},
		{"v3-e7634dbd", ".bad-20270105T033100.000", "n1", "x"},
		{"v4", "", "x", "y"},
	} {
		withFixture(t, c.fixture, func(f *fixture) {
			earlier := f.files("n1/*")
			dir, next := filepath.Join(f.dir, "state", "n1"), filepath.Join(f.dir, "state", c.now)
			for _, path := range earlier {
				f.must(os.Rename(path, filepath.Join(f.dir, filepath.Base(path))))
			}
			n := testnode.Open(f, testnode.Config{Node: c.then, StateDir: dir, Limits: testnode.Limits(f.cfg.Limits)})
			f.call(n, "POST", "/v1/take", object{"limit": "fixed", "key": "since", "cost": 70})
			f.must(n.Close())
			for _, path := range earlier {
				f.must(os.Rename(filepath.Join(f.dir, filepath.Base(path)), path+c.suffix))
			}
			if next != dir {
				f.must(os.Rename(dir, next))
			}
			f.want.Usage = append(f.want.Usage,
				usage{What: "usage since", Limit: "fixed", Key: []string{"since"}, Used: 70, Has: object{}})
			f.run([]string{c.now}, f.wantWhole)
			f.run([]string{c.now}, f.wantWhole)
			expect.Equal(f, "files of keys", f.files("*/*.state"), []string{filepath.Join(next, c.now+".state")})
			expect.Equal(f, "files that stay aside", f.files("*/*.bad-*0"), nil)
		})
	}
}

// The documented backup: the files of all nodes go into the directory of one new node.
func TestABackupRestoresIntoAClusterWithOtherNamesAndAnotherSize(t *testing.T) {
	scale.SkipUnderRace(t)
	sizes := [][]string{{"a", "b"}, {"a"}, {"a", "b", "c", "d", "e"}, {"n2"}, {"n2", "b"}}
	for _, names := range scale.Rows(1, sizes...) {
		withFixture(t, "v5-cluster", func(f *fixture) {
			backup := f.TempDir()
			f.run(f.want.Nodes, func([]*jatah.Node) { // the copy is made while the nodes run
				for _, name := range f.want.Nodes {
					f.must(os.CopyFS(backup, os.DirFS(filepath.Join(f.dir, "state", name))))
				}
			})
			f.must(os.RemoveAll(filepath.Join(f.dir, "state")))
			f.must(os.CopyFS(filepath.Join(f.dir, "state", names[0]), os.DirFS(backup)))
			f.want.Usage = slices.DeleteFunc(f.want.Usage, func(u usage) bool { return u.Limit == "split" })
			f.run(names, f.wantWhole)
			f.run(names, f.wantWhole)
		})
	}
}
