package advise

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/sitelog"
	"github.com/jatah-io/jatah/server/internal/advise/accesslog"
)

func sourcesOf(log []byte) []accesslog.Source {
	return []accesslog.Source{{Name: "access.log", Reader: bytes.NewReader(log)}}
}

func generate(t *testing.T, o sitelog.Options) []byte {
	t.Helper()
	var log bytes.Buffer
	if _, err := sitelog.Write(&log, o); err != nil {
		t.Fatal(err)
	}
	return log.Bytes()
}

func adviceFor(t *testing.T, log []byte, o Options) *Report {
	t.Helper()
	r, err := Run(sourcesOf(log), o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func rulesOf(t *testing.T, texts ...string) (rules []*bucket.Meter) {
	t.Helper()
	for _, text := range texts {
		rule, err := bucket.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		rules = append(rules, rule)
	}
	return rules
}

func kindsOf(r *Report) map[string]Kind {
	kinds := make(map[string]Kind)
	for _, o := range r.Outliers {
		kinds[o.Key] = o.Kind
	}
	return kinds
}

func keysOf(users []User) (keys []string) {
	for _, u := range users {
		keys = append(keys, u.Key)
	}
	return keys
}

func TestTheAdviceFindsTheKnownUsers(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	formats := []sitelog.Format{sitelog.Combined, sitelog.Caddy, sitelog.Traefik}
	for i := range scale.Pick(2, 12) {
		o := sitelog.Options{Seed: scale.FirstSeed() + uint64(i), People: 150 + i/3*600, Format: formats[i%3]}
		t.Run(fmt.Sprint(o), func(t *testing.T) {
			log := generate(t, o)
			checkByAddress(t, adviceFor(t, log, Options{}), o.People)
			checkByAccount(t, adviceFor(t, log, Options{Key: ByAccount}))
		})
	}
}

func checkByAddress(t *testing.T, r *Report, people int) {
	want := map[string]Kind{sitelog.OfficeAddress: Shared, sitelog.RobotAddress: Steady,
		sitelog.GuesserAddress: Failing}
	expect.Equal(t, "outliers by address", kindsOf(r), want)
	expect.Equal(t, "users", r.Users, int64(people+len(want)))
	if len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], sitelog.OfficeAddress+", which has 35 accounts") {
		t.Errorf("warnings by address: %q, want one of the office", r.Warnings)
	}
}

func checkByAccount(t *testing.T, r *Report) {
	guesser := keylessPrefix + sitelog.GuesserAddress
	expect.Equal(t, "outliers by account", kindsOf(r), map[string]Kind{sitelog.RobotAccount: Steady, guesser: Failing})
	denied := keysOf(r.Trials[0].MostDenied)
	expect.Equal(t, "most denied by "+r.Proposal.Limit, denied, []string{sitelog.RobotAccount, guesser})
	expect.Equal(t, "denied users", r.Trials[0].Users, 2)
	expect.Equal(t, "warnings by account", r.Warnings, nil)
}

// models decide a request from the times of the requests that have passed, without package bucket.
var models = map[string]func(passed []time.Time, now time.Time) bool{
	"30/min,burst=12": func(passed []time.Time, now time.Time) bool {
		for i, at := range passed {
			if len(passed)-i+1 > 12+int(now.Sub(at)/(2*time.Second)) {
				return false
			}
		}
		return true
	},
	"20/min,algorithm=fixed_window": func(passed []time.Time, now time.Time) bool {
		return len(passed) < 20 || passed[len(passed)-20].Before(now.Truncate(time.Minute))
	},
	"20/min,algorithm=sliding_log": func(passed []time.Time, now time.Time) bool {
		return len(passed) < 20 || now.Sub(passed[len(passed)-20]) >= time.Minute
	},
}

// timesByUser reads a generated log, in which each IPv6 network has one address.
func timesByUser(t *testing.T, log []byte) map[string][]time.Time {
	t.Helper()
	users := make(map[string][]time.Time)
	_, err := accesslog.Read(sourcesOf(log), accesslog.Options{}, func(e *accesslog.Entry) error {
		key := strings.Replace(e.Address, "::1", "::/64", 1)
		users[key] = append(users[key], e.Time)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return users
}

func TestTheReplayAgreesWithAReferenceModel(t *testing.T) {
	scale.SkipIfSmall(t)
	log := generate(t, sitelog.Options{Seed: 7, People: 150, Format: sitelog.Caddy})
	users := timesByUser(t, log)
	limits := slices.Sorted(maps.Keys(models))
	r := adviceFor(t, log, Options{Limits: rulesOf(t, limits...)})
	for i, limit := range limits {
		trial := r.Trials[1+i]
		timeline := make([]Slot, len(trial.Timeline))
		length := trial.Timeline[1].At.Sub(trial.Timeline[0].At)
		for j := range timeline {
			timeline[j].At = trial.Timeline[0].At.Add(time.Duration(j) * length)
		}
		denied := make(map[string]int64)
		var total int64
		for key, times := range users {
			var passed []time.Time
			for _, now := range times {
				slot := &timeline[now.Sub(timeline[0].At)/length]
				slot.Requests++
				if models[limit](passed, now) {
					passed = append(passed, now)
					continue
				}
				slot.Denied++
				denied[key]++
				total++
			}
		}
		expect.Equal(t, limit+": denied requests", trial.Requests, total)
		expect.Equal(t, limit+": denied users", trial.Users, int64(len(denied)))
		expect.Equal(t, limit+": denied normal users", trial.NormalUsers, trial.Users-3)
		expect.Equal(t, limit+": timeline", trial.Timeline, timeline)
		most := slices.Sorted(maps.Values(denied))
		slices.Reverse(most)
		for rank := range mostDenied {
			u := trial.MostDenied[rank]
			if u.Denied != denied[u.Key] || u.Denied != most[rank] {
				t.Errorf("%s denies %d of %s, the model %d, and %d at that rank", limit, u.Denied, u.Key,
					denied[u.Key], most[rank])
			}
			checkCourse(t, u)
		}
	}
}

// checkCourse checks that thinning has lost no denial and no empty bucket.
func checkCourse(t *testing.T, u User) {
	t.Helper()
	var denied int64
	for _, p := range u.Bucket {
		denied += p.Denied
		if p.Denied > 0 && p.Tokens >= 1 {
			t.Errorf("%s is denied at %v, but has %v tokens", u.Key, p.At, p.Tokens)
		}
	}
	if denied != u.Denied || len(u.Bucket) > maxSpans {
		t.Errorf("%s: %d points show %d of %d denials", u.Key, len(u.Bucket), denied, u.Denied)
	}
}

func TestRatesAndPeaksAgreeWithAReferenceModel(t *testing.T) {
	log := generate(t, sitelog.Options{Seed: 8, People: 197})
	users := timesByUser(t, log)
	busiest := func(length time.Duration) Percentiles {
		var all []int64
		for _, times := range users {
			most := 0
			for i, at := range times {
				end, _ := slices.BinarySearchFunc(times, at.Add(length), time.Time.Compare)
				most = max(most, end-i)
			}
			all = append(all, int64(most))
		}
		slices.Sort(all)
		return Percentiles{P50: all[99], P95: all[189], P99: all[197], P999: all[199]} // of 200 users
	}
	r := adviceFor(t, log, Options{})
	expect.Equal(t, "rates", r.Rates, busiest(time.Minute))
	expect.Equal(t, "peaks", r.Peaks, busiest(time.Second))
}

func TestTheReportDoesNotDependOnTheUserCapacity(t *testing.T) {
	scale.SkipIfSmall(t)
	log := generate(t, sitelog.Options{Seed: 9, People: 400})
	o := Options{Limits: rulesOf(t, "10/min")}
	tight, err := run(sourcesOf(log), o, 1)
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "report with one user in memory", tight, adviceFor(t, log, o))
}

func TestMemoryHoldsABoundedNumberOfUsers(t *testing.T) {
	const keys, capacity = 20_000, 10
	s, err := newSpool(capacity)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	for i := range 2 * keys {
		e := &event{key: fmt.Appendf(nil, "%0200d", i%keys)} // long, so that the parts reach the file
		if err := s.add(s.partOf(e.key), e); err != nil {
			t.Fatal(err)
		}
	}
	var live, most, whole int
	add := func(requests *int, _ *event) {
		if *requests == 0 {
			live++
		}
		*requests++
		most = max(most, live)
	}
	err = eachUser(s, add, func(_ string, requests *int) {
		live--
		if *requests == 2 {
			whole++
		}
	})
	expect.Equal(t, "error", err, nil)
	expect.Equal(t, "users in memory at once", most, capacity)
	expect.Equal(t, "users with both requests", whole, keys)
}
