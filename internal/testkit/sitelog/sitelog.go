// Package sitelog writes the access log of an invented site whose users are known.
//
// The site has people at home, an office of 35 people behind one address, a robot with an account, and somebody who
// guesses passwords. The same options give the same log. To write ten million lines:
//
//	go run ./test/kit/sitelog/write -lines 10000000 -format caddy > /tmp/access.log
package sitelog

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// The users that stand out.
const (
	OfficeAddress  = "198.51.100.7"
	OfficeSize     = 35
	RobotAddress   = "203.0.113.50"
	RobotAccount   = "price-bot"
	GuesserAddress = "203.0.113.66" // has no account
	LoginPath      = "/login"
)

// Start is the time at which every log begins.
var Start = time.Date(2026, time.March, 2, 0, 0, 0, 0, time.UTC)

// Options describes a log. The zero value is one day of 1000 people in the combined format.
type Options struct {
	Seed   uint64
	People int // at home, each with an address and an account. Zero means 1000.
	Lines  int // the exact number of lines, over as many days as that takes. Zero means one whole day.
	Format Format
}

type user struct {
	address, account, agent string
	visits                  float64 // a day, on average
	pause                   float64 // the usual seconds between two pages
	office                  bool
}

type request struct {
	user         *user
	start        time.Duration // after Start
	took         time.Duration
	method, path string
	status       int
}

type site struct {
	random   *rand.Rand
	people   []*user
	requests []request
}

// Write writes a log to w, and returns its number of lines.
// The lines are in the order in which the requests end, as a server writes them.
func Write(w io.Writer, o Options) (lines int, err error) {
	format, known := formats[cmp.Or(o.Format, Combined)]
	if !known {
		return 0, fmt.Errorf("sitelog: unknown format %q: use combined, caddy or traefik", o.Format)
	}
	s := site{random: rand.New(rand.NewPCG(o.Seed, 0))}
	s.populate(cmp.Or(o.People, 1000))
	out := bufio.NewWriter(w)
	for day := 0; day == 0 || lines < o.Lines; day++ {
		requests := s.day(time.Duration(day) * 24 * time.Hour)
		if o.Lines > 0 {
			requests = requests[:min(len(requests), o.Lines-lines)]
		}
		for _, r := range requests {
			if _, err := out.Write(format(out.AvailableBuffer(), r)); err != nil {
				return lines, err
			}
		}
		lines += len(requests)
	}
	return lines, out.Flush()
}

var browsers = []string{
	"Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
	"Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/138.0.0.0 Safari/537.36",
	"Mozilla/5.0 (iPhone; CPU iPhone OS 18_5 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Mobile/15E148",
}

func (s *site) populate(atHome int) {
	for i := range atHome + OfficeSize {
		u := &user{agent: browsers[i%len(browsers)], visits: s.around(1.2, 0.7), pause: s.around(25, 0.4)}
		if i < atHome {
			u.account = fmt.Sprintf("user%04d", i+1)
			u.address = fmt.Sprintf("198.%d.%d.%d", 18+i/64000, i/250%256, 1+i%250)
			if i%8 == 7 {
				u.address = fmt.Sprintf("2001:db8:%x:%x::1", 1+i/0xffff, 1+i%0xffff)
			}
		} else {
			u.account = fmt.Sprintf("staff%02d", i-atHome+1)
			u.address = OfficeAddress
			u.office = true
		}
		s.people = append(s.people, u)
	}
}

// around draws from a log-normal distribution: most values are near the median, and a few are far above it.
func (s *site) around(median, spread float64) float64 {
	return median * math.Exp(spread*s.random.NormFloat64())
}

func seconds(s float64) time.Duration { return time.Duration(s*1e6) * time.Microsecond }

// busyHours is the daily curve: each hour appears as often as it is busy.
var busyHours = []int{0, 1, 3, 5, 6, 7, 7, 8, 8, 9, 9, 9, 10, 10, 10, 11, 11, 11, 12, 12, 12, 12, 13, 13, 13, 14, 14,
	14, 15, 15, 15, 16, 16, 17, 17, 18, 18, 18, 19, 19, 19, 19, 20, 20, 20, 20, 21, 21, 21, 22, 22, 23}

// day returns the requests of the day that begins at midnight.
func (s *site) day(midnight time.Duration) []request {
	s.requests = s.requests[:0]
	for _, u := range s.people {
		at := midnight
		for _, start := range s.visitTimes(u) {
			at = s.visit(u, max(at, midnight+start))
		}
	}
	// The robot asks five times a second for half an hour. The guesser tries twice a second for 20 minutes.
	robot := &user{address: RobotAddress, account: RobotAccount, agent: "python-requests/2.32.3"}
	for i := range 9000 {
		at := midnight + 14*time.Hour + seconds(float64(i)/5+s.random.Float64()/20)
		s.add(robot, at, "GET", fmt.Sprintf("/api/products/%d", i), 200)
	}
	guesser := &user{address: GuesserAddress, agent: browsers[1]}
	for i := range 2400 {
		s.add(guesser, midnight+3*time.Hour+seconds(float64(i)/2+s.random.Float64()/4), "POST", LoginPath, 401)
	}
	s.requests = slices.DeleteFunc(s.requests, func(r request) bool { return r.start >= midnight+24*time.Hour })
	slices.SortFunc(s.requests, func(a, b request) int { return cmp.Compare(a.start+a.took, b.start+b.took) })
	return s.requests
}

// visitTimes returns the times of day at which a person comes. The office begins together, at nine.
func (s *site) visitTimes(u *user) []time.Duration {
	var times []time.Duration
	if u.office {
		times = append(times, 9*time.Hour+seconds(600*s.random.Float64()))
	}
	for range max(1, int(u.visits+s.random.Float64())) {
		hour := busyHours[s.random.IntN(len(busyHours))]
		if u.office {
			hour = 10 + s.random.IntN(7)
		}
		times = append(times, time.Duration(hour)*time.Hour+seconds(3300*s.random.Float64()))
	}
	slices.Sort(times)
	return times
}

// visit lets a person log in and read some pages. It returns the time at which the person leaves.
func (s *site) visit(u *user, at time.Duration) time.Duration {
	for s.random.IntN(12) == 0 { // a mistyped password
		s.add(u, at, "POST", LoginPath, 401)
		at += seconds(4 + s.around(4, 0.5))
	}
	s.add(u, at, "POST", LoginPath, 302)
	at += 200 * time.Millisecond
	assets := 6 + s.random.IntN(9) // later pages find most of them in the browser's cache
	for range 1 + int(s.around(4, 0.7)) {
		s.add(u, at, "GET", fmt.Sprintf("/products/%d?from=list", s.random.IntN(500)), 200)
		for range assets {
			path := fmt.Sprintf("/assets/%d.webp", s.random.IntN(2000))
			s.add(u, at+seconds(0.1+0.6*s.random.Float64()), "GET", path, 200)
		}
		assets = 1 + s.random.IntN(5)
		at += seconds(2 + s.around(u.pause, 0.8))
	}
	return at
}

func (s *site) add(u *user, at time.Duration, method, path string, status int) {
	s.requests = append(s.requests, request{u, at, seconds(s.around(0.03, 1.2)), method, path, status})
}
