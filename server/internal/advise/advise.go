package advise

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"path"
	"regexp"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/server/internal/advise/accesslog"
)

// Errors of Run; match them with errors.Is.
var (
	ErrNoRequests = errors.New("the log has no requests")
	ErrNoClients  = errors.New("the log does not name the clients")
)

// outliersOfKind is how many outliers of each kind a report names.
const outliersOfKind = 3

// Run reads the logs once and returns the advice. It also returns the errors of accesslog.Read.
func Run(sources []accesslog.Source, o Options) (*Report, error) {
	return run(sources, o, usersAtOnce)
}

func run(sources []accesslog.Source, o Options, maxLive int) (*Report, error) {
	s, err := newSpool(maxLive)
	if err != nil {
		return nil, err
	}
	defer s.close()
	o.Key = cmp.Or(o.Key, ByAddress)
	in, err := newIntake(o, s)
	if err != nil {
		return nil, err
	}

	reading := accesslog.Options{Format: o.Format, ClientHeader: o.ClientHeader}
	if o.Key != ByAddress && o.Key != ByAccount {
		reading.Field = o.Key
	}
	summary, err := accesslog.Read(sources, reading, in.add)
	switch {
	case err != nil:
		return nil, err
	case o.Path != "" && o.Format != "" && !in.sawPath:
		return nil, fmt.Errorf("%w with a path: --path needs the field path in --format", ErrNoRequests)
	case in.requests == 0 && o.Path != "":
		return nil, fmt.Errorf("%w whose path begins with %q", ErrNoRequests, o.Path)
	case in.requests == 0:
		return nil, ErrNoRequests
	case in.resolved == 0 && in.byAddress > 0 && in.resolver.ByNumber():
		return nil, fmt.Errorf("%w: all requests have fewer addresses in %s than the number in --trusted-proxies, "+
			"as in %.80q. Check that number, --client-header and the log's format",
			ErrNoClients, in.header, in.trusted.example)
	case in.resolved == 0 && in.trusted.isMajority(in.byAddress):
		return nil, fmt.Errorf("%w: most requests come from trusted proxies, but their %s is %.80q. Log that header, "+
			"and name it as forwarded in --format, or choose another with --client-header",
			ErrNoClients, in.header, in.trusted.example)
	}

	a := &analysis{spool: s, Report: &Report{Summary: summary, Key: o.Key, Path: o.Path, From: in.from, To: in.to,
		Requests: in.requests, Keyless: in.keyless}}
	if err := a.measure(); err != nil {
		return nil, err
	}
	proposed, err := a.propose()
	if err != nil {
		return nil, err
	}
	if err := a.replay(append([]*bucket.Meter{proposed}, o.Limits...)); err != nil {
		return nil, err
	}
	a.Warnings = a.warnings(in)
	return a.Report, nil
}

// analysis fills a report. Each step reads the spool again, because it needs a result of the step before.
type analysis struct {
	*Report
	spool *spool

	heavyRate  int64 // a user with a higher rate is an outlier
	normalRate int64 // the 99th percentile of the normal users
	noneNormal bool  // all users are outliers, so the proposal has to rest on them

	trials []*trial
}

// measure finds the rates and peaks of all users, and what a normal rate is.
func (a *analysis) measure() error {
	rates, peaks, normal := distribution{}, distribution{}, distribution{}
	err := eachUser(a.spool, (*profile).add, func(_ string, p *profile) {
		rates.add(p.rate)
		peaks.add(p.peak)
		if p.kind(math.MaxInt64) == "" {
			normal.add(p.rate)
		}
	})
	if err != nil {
		return err
	}
	a.Users = rates.users()
	a.Rates = rates.percentiles()
	a.Peaks = peaks.percentiles()
	a.Histogram = rates.histogram()
	a.PeakHistogram = peaks.histogram()

	a.noneNormal = len(normal) == 0
	if a.noneNormal {
		normal = rates
	}
	a.heavyRate = max(heavyFactor*normal.percentile(950), heavyFloor)
	maps.DeleteFunc(normal, func(rate, _ int64) bool { return rate > a.heavyRate })
	a.normalRate = normal.percentile(990)
	return nil
}

// demand finds the smallest burst with which a token bucket admits all requests of one user. It equals the maximum
// length of a queue of those requests that is served at the bucket's rate.
type demand struct {
	profile
	queue, maxQueue float64
}

func (d *demand) add(e *event, perMinute int64) {
	served := time.Duration(e.at-d.last).Minutes() * float64(perMinute)
	d.queue = max(d.queue-served, 0) + 1
	d.maxQueue = max(d.maxQueue, d.queue)
	d.profile.add(e)
}

const proposalYAML = `limits:
  - name: %s
    rate: %s
    burst: %d
    dry_run: true
`

var plainWord = regexp.MustCompile(`^[a-z]{1,30}$`)

// limitName keeps the limit for a part of the site apart from that for the whole site.
func limitName(prefix string) string {
	switch word := path.Base(prefix); {
	case prefix == "" || prefix == "/":
		return "site"
	case plainWord.MatchString(word):
		return word
	}
	return "path"
}

// propose names the outliers, and finds the burst that the other users need at the normal rate.
func (a *analysis) propose() (*bucket.Meter, error) {
	perMinute := roundUp(a.normalRate)
	bursts := distribution{}
	outliers := make(map[Kind][]Outlier)
	add := func(d *demand, e *event) { d.add(e, perMinute) }
	err := eachUser(a.spool, add, func(key string, d *demand) {
		kind := d.kind(a.heavyRate)
		if kind == "" || a.noneNormal {
			bursts.add(int64(math.Ceil(d.maxQueue)))
		}
		if kind != "" {
			a.OutlierCount++
			o := Outlier{Key: printable(key), Kind: kind, Reason: d.reason(kind), Requests: d.requests, Rate: d.rate}
			outliers[kind] = keepTop(outliers[kind], o, outliersOfKind, busierFirst)
		}
	})
	if err != nil {
		return nil, err
	}
	a.Outliers = slices.Concat(outliers[Shared], outliers[Failing], outliers[Steady], outliers[Heavy])
	slices.SortFunc(a.Outliers, busierFirst)

	needed := bursts.percentile(999)
	burst := roundUp(needed + (needed+4)/5) // a fifth more, because the next day will differ
	rate := bucket.Per(perMinute, time.Minute)
	reason := fmt.Sprintf("99%% of normal users stay within %s a minute, and 99.9%% need a burst of at most %d.",
		count(a.normalRate, "request"), needed)
	a.Proposal = Proposal{
		Limit:     fmt.Sprintf("%s,burst=%d", rate, burst),
		YAML:      fmt.Sprintf(proposalYAML, limitName(a.Path), rate, burst),
		PerMinute: perMinute,
		Burst:     burst,
		Recovery:  bucket.Recovery(burst, rate).Seconds(),
		Reason:    reason,
	}
	return bucket.Compile(bucket.Spec{Rates: []bucket.Rate{rate}, Burst: burst})
}

func busierFirst(a, b Outlier) int {
	return cmp.Or(cmp.Compare(b.Requests, a.Requests), cmp.Compare(a.Key, b.Key))
}
