package spec_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/spec"
)

// inlineFields has a row for each field of a limit. A row has either two definitions that differ only in that field, or
// one definition that is rejected because it sets the field.
var inlineFields = map[string]struct{ one, other, rejected string }{
	"Name":       {rejected: "5/s,name=api"},
	"Plans":      {rejected: "5/s,plans=pro"},
	"Overrides":  {rejected: "5/s,overrides=vip"},
	"Guaranteed": {rejected: "5/s,parent=all,guaranteed=1/s"},

	"Rate":      {one: "5/s", other: "6/s"},
	"Rates":     {one: "5/s+100/h", other: "5/s+200/h"},
	"Burst":     {one: "5/s,burst=2", other: "5/s,burst=3"},
	"Algorithm": {one: "5/s,algorithm=fixed_window", other: "5/s,algorithm=sliding_window"},
	"Mode":      {one: "5/s,mode=strict", other: "5/s,mode=split"},
	"Fallback":  {one: "5/s,fallback=deny", other: "5/s,fallback=allow"},
	"DryRun":    {one: "5/s", other: "5/s,dry_run=true"},
	"Calendar":  {one: "5/d,algorithm=fixed_window", other: daily},
	"Timezone":  {one: daily + ",timezone=Asia/Jakarta", other: daily + ",timezone=Europe/Berlin"},
	"Parent":    {one: "5/s,parent=a", other: "5/s,parent=b"},
	"Costs":     {one: "5/s,costs=/a:2", other: "5/s,costs=/a:3"},
	"Max":       {one: "algorithm=concurrency,max=2", other: "algorithm=concurrency,max=3"},
	"TTL":       {one: "algorithm=concurrency,max=2,ttl=2s", other: "algorithm=concurrency,max=2,ttl=3s"},
	"Queue":     {one: "5/s,algorithm=leaky_bucket,queue=2", other: "5/s,algorithm=leaky_bucket,queue=3"},
	"MaxWait":   {one: "5/s,algorithm=leaky_bucket,max_wait=2s", other: "5/s,algorithm=leaky_bucket,max_wait=3s"},
	"MaxLog":    {one: "5/s,algorithm=sliding_log,max_log=2", other: "5/s,algorithm=sliding_log,max_log=3"},

	"BurstRate":      {one: average("8/s", "2/s", "16s"), other: average("9/s", "2/s", "16s")},
	"BurstThreshold": {one: average("8/s", "2/s", "16s"), other: average("8/s", "3/s", "16s")},
	"BurstTime":      {one: average("8/s", "2/s", "16s"), other: average("8/s", "2/s", "32s")},
}

const daily = "5/d,algorithm=fixed_window,calendar=day"

func average(rate, threshold, time string) string {
	return "5/s,algorithm=burst_average,burst_rate=" + rate + ",burst_threshold=" + threshold + ",burst_time=" + time
}

// An inline limit is identified by its name. If the name omitted a field, two limits that differ in that field would
// share their keys, and each node would enforce whichever definition it had seen first.
func TestEachFieldChangesAnInlineNameOrIsRejected(t *testing.T) {
	for field := range reflect.TypeFor[spec.Spec]().Fields() {
		t.Run(field.Name, func(t *testing.T) {
			row, ok := inlineFields[field.Name]
			if !ok {
				t.Fatal("write the field in Spec.canonical, or reject it in Parse; then add a row to inlineFields")
			}
			if row.rejected != "" {
				option, _, _ := strings.Cut(field.Tag.Get("json"), ",")
				_, err := spec.Parse(row.rejected)
				if err == nil || !strings.Contains(strings.ReplaceAll(err.Error(), row.rejected, ""), option) {
					t.Errorf("Parse(%q): got %v, want an error about %s", row.rejected, err, option)
				}
				return
			}

			one, other := mustParse(t, row.one), mustParse(t, row.other)
			if one.Name == other.Name {
				t.Errorf("%q and %q are both named %q", row.one, row.other, one.Name)
			}
			other.Name = one.Name
			reflect.ValueOf(&other).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(one).FieldByIndex(field.Index))
			if !reflect.DeepEqual(one, other) {
				t.Errorf("%q and %q differ in another field too, so the row proves nothing", row.one, row.other)
			}
		})
	}
}

func mustParse(t *testing.T, text string) spec.Spec {
	t.Helper()
	s, err := spec.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
