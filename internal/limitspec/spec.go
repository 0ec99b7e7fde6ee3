package limitspec

import (
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/decode"
)

// Spec is a limit as it is written. The comments of the fields are the descriptions in jatah.schema.json.
type Spec struct {
	// The limit's name: 1 to 64 letters, digits and _.-/: that do not look like a rate.
	Name string `yaml:"name,required" format:"name" want:"a name such as api"`

	Quota `yaml:",inline"`

	// How requests are counted. The default is token_bucket.
	Algorithm string `yaml:"algorithm" format:"algorithm"`
	// For concurrency: the longest life of a permit between renewals. The default is 60s.
	TTL time.Duration `yaml:"ttl" min:"1ms" want:"a duration, such as 30s (for algorithm concurrency)"`
	// Who decides a request. The default is auto. With hybrid, nodes also decide slow quotas locally.
	Mode spec.Mode `yaml:"mode" enum:"auto,hybrid,strict,split"`
	// What decides while the key's owner is unresponsive. The default is share.
	Fallback spec.Fallback `yaml:"fallback" enum:"share,wait,deny,allow"`
	// Counts denials, but lets the requests pass.
	DryRun bool `yaml:"dry_run"`
	// For fixed_window: the unit of the calendar that windows follow. Without it, windows count from 1970.
	Calendar string `yaml:"calendar" format:"calendar" enum:"hour,day,week,month,year"`
	// The time zone of the calendar, such as Europe/Berlin. The default is UTC.
	Timezone string `yaml:"timezone" format:"timezone"`
	// For leaky_bucket: the most tokens that may wait.
	Queue int64 `yaml:"queue" min:"1" want:"how many may wait, a whole number of at least 1, such as 20"`
	// For leaky_bucket: the longest wait.
	MaxWait time.Duration `yaml:"max_wait" min:"1us" want:"a duration such as 2s"`
	// For burst_average: the rate while the average is below burst_threshold.
	BurstRate bucket.Rate `yaml:"burst_rate" want:"a rate such as 8/s"`
	// For burst_average: the average at which rate takes over.
	BurstThreshold bucket.Rate `yaml:"burst_threshold" want:"a rate such as 1/s"`
	// For burst_average: the span of the average.
	BurstTime time.Duration `yaml:"burst_time" min:"16ms" want:"a duration such as 16s"`
	// For sliding_log: the entries of a key. Beyond that, entries merge. The default is 1024.
	MaxLog int `yaml:"max_log" min:"2" want:"how many requests to remember for each key, such as 1024"`
	// The name of a limit that each take also charges.
	Parent string `yaml:"parent" format:"name" want:"the name of another limit, such as total"`
	// The tokens that a request costs, by route. Other routes cost 1.
	Costs map[string]int64 `yaml:"costs" min:"0" format:"costs"`
	// Quotas by name, for requests that name a plan.
	Plans map[string]Plan `yaml:"plans" noun:"a plan" want:"plans by name, such as {pro: {rate: 10/s, burst: 50}}"`
	// Other quotas for some keys. An override wins over the plan that a request names.
	Overrides []Override `yaml:"overrides" noun:"an override" format:"overrides"`
}

// Quota has the fields that a limit shares with its plans and overrides.
type Quota struct {
	// The long-run rate, such as 100/min or 5/10s.
	Rate bucket.Rate `yaml:"rate" want:"a rate such as 100/min"`
	// Several rates instead of rate. All of them must allow a request.
	Rates []bucket.Rate `yaml:"rates,nonempty" want:"rates such as 10/s"`
	// The tokens of a full key, for the first rate. The default is the rate's count.
	Burst int64 `yaml:"burst" min:"1" want:"a whole number of at least 1, such as 20"`
	// For concurrency: the most permits of a key.
	Max int64 `yaml:"max" min:"1" want:"a whole number of at least 1, such as 10 (for algorithm concurrency)"`
	// For the calendar month: the day on which each window begins. A shorter month has it on its last day.
	BillingDay int `yaml:"billing_day" min:"1" max:"31" want:"a day of the month from 1 to 31, such as 15"`
	// With a parent: the rate that each key gets whatever other keys take from the parent.
	Guaranteed bucket.Rate `yaml:"guaranteed" want:"a rate such as 100/s"`
}

// Plan is a named quota.
type Plan struct {
	Quota `yaml:",inline"`
}

// Override gives some keys a plan or a quota of their own.
type Override struct {
	// The one key that the override is for.
	Key string `yaml:"key,nonempty" want:"a key such as vip"`
	// The beginning of the keys that the override is for. The longest prefix wins.
	Prefix string `yaml:"prefix,nonempty" want:"the beginning of keys, such as internal:"`
	// The name of one of the limit's plans, instead of a quota.
	Plan string `yaml:"plan,nonempty" want:"the name of one of the plans"`

	Quota `yaml:",inline"`
}

// Formats returns the formats that the tags of Spec name.
func Formats() map[string]decode.Format {
	return map[string]decode.Format{
		"name":      {Check: checkName},
		"algorithm": {Want: "the name of an algorithm, such as token_bucket", Check: checkAlgorithm},
		"calendar":  {Check: checkCalendar},
		"timezone":  {Want: "the name of a time zone, such as Europe/Berlin", Check: checkTimezone},
		"costs":     {Want: `routes with their costs, such as {"/export": 100, "/search/*": 5}`},
		"overrides": {Want: "a list of overrides, such as [{key: vip, plan: pro}]"},
	}
}

var specFields = decode.Compile[Spec]("a limit", Formats())

// FieldNames lists all fields of a limit.
func FieldNames() []string { return specFields.Names() }

// Limit converts the spec. The limit shares the spec's rates and costs.
func (s *Spec) Limit() spec.Spec {
	limit := spec.Spec{
		Name: s.Name, Algorithm: s.Algorithm, Parent: s.Parent, Guaranteed: s.Guaranteed,
		Rate: s.Rate, Rates: s.Rates, Burst: s.Burst, Costs: s.Costs,
		Mode: s.Mode, Fallback: s.Fallback, DryRun: s.DryRun,
		Max: s.Max, TTL: s.TTL,
		Calendar: s.Calendar, Timezone: s.Timezone, BillingDay: s.BillingDay,
		Queue: s.Queue, MaxWait: s.MaxWait,
		BurstRate: s.BurstRate, BurstThreshold: s.BurstThreshold, BurstTime: s.BurstTime,
		MaxLog: s.MaxLog,
	}
	if len(s.Plans) > 0 {
		limit.Plans = make(map[string]spec.Plan, len(s.Plans))
	}
	for name, p := range s.Plans {
		limit.Plans[name] = spec.Plan(p.Quota)
	}
	for _, o := range s.Overrides {
		limit.Overrides = append(limit.Overrides, spec.Override{
			Key: o.Key, Prefix: o.Prefix, Plan: o.Plan,
			Rate: o.Rate, Rates: o.Rates, Burst: o.Burst, Max: o.Max, BillingDay: o.BillingDay, Guaranteed: o.Guaranteed,
		})
	}
	return limit
}

// Reader reads a document that is one limit. Its fields are those of [decode.Document].
type Reader struct {
	Problem func(at decode.Value, path, text string)
	Place   func(decode.Value) string
}

// Limit reads the limit. ok is false if it has reported a validation error.
func (r Reader) Limit(v decode.Value, path string) (limit spec.Spec, ok bool) {
	var s Spec
	doc := decode.Document{Problem: r.Problem, Place: r.Place}
	ok = doc.Root(v, path).Decode(specFields, &s)
	return s.Limit(), ok
}
