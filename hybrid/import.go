package hybrid

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/spec"
)

// ErrOutlasts means that imported usage would count beyond its reset time. It comes with ErrInvalid.
var ErrOutlasts = errors.New("the limit's window ends later")

// A Row is the usage of one key, from a backup or from another system.
type Row struct {
	Key        string
	Used       int64     // tokens, without open reservations; not negative
	ResetAt    time.Time // when Used is back at 0; zero if that is unknown
	Plan       string    // "": the key keeps its plan
	BillingDay int       // 0: the key keeps its billing day
}

// Imported says what [Limiter.Import] has done.
type Imported struct {
	Expired     bool  // ResetAt has passed, so the row was skipped
	Raised      bool  // the key had less usage
	Short       bool  // the key still has less usage, because debt is capped
	PlanChanged bool  // the key has got the row's plan
	DayChanged  bool  // the key has got the row's billing day, or its window has got another end
	Used, Burst int64 // of the key afterwards, in tokens and with open reservations; 0 if the row has expired
}

// Import raises the usage of a key to at least that of a row, and gives the key the row's plan and billing day, unless
// an override takes precedence. It charges neither a parent nor a guarantee, and works on a blocked key too.
//
// It returns once the key's backup has the result, and has no fallback. A repeated import adds nothing, so the caller
// can retry after ErrUnreachable. The other errors are ErrInvalid, spec.ErrUnknownPlan and those of [Limiter.With].
// l must be the handle of the limit's default quota.
func (l *Limiter) Import(ctx context.Context, row Row) (Imported, error) {
	s := l.Current()
	if err := spec.CheckImport(s.Algorithm, len(s.Rates), s.Mode.String()); err != nil {
		return Imported{}, errtext.Errorf("%w: cannot import into %s: %w", ErrInvalid, s.Name, err)
	}
	if err := CheckKey(row.Key); err != nil {
		return Imported{}, err
	}
	usage := bucket.Imported{Used: row.Used, SetsDay: row.BillingDay != 0 || s.Plans[row.Plan].BillingDay != 0}
	if !row.ResetAt.IsZero() {
		usage.ResetAt = min(max(1, int64(row.ResetAt.Sub(time.Unix(0, 0)))), math.MaxInt64/2) // Sub saturates
	}
	switch now := l.e.Now(); {
	case usage.Expired(now):
		return Imported{Expired: true}, nil
	case l.def.Load().Rule.Outlasts(usage, now):
		return Imported{}, fmt.Errorf("%w: %w", ErrInvalid, ErrOutlasts)
	}
	_, was, err := l.Peek(ctx, row.Key, 0)
	if err != nil {
		return Imported{}, err
	}
	under, err := l.forRow(&row, was)
	if err != nil {
		return Imported{}, err
	}
	r := under.do(ctx, owner.Request{Op: owner.Import, Key: row.Key, Args: owner.ImportArgs(usage)})
	if r.result.Err != nil {
		return Imported{}, r.result.Err
	}
	result := owner.As[owner.ImportResult](r.answer.Result)
	if result.Expired {
		return Imported{Expired: true}, nil
	}
	done := Imported{Raised: result.Raised, Short: result.Short, Used: r.answer.Used, Burst: r.def.spec.Capacity}
	if done.Used > 0 { // an unused key has no record that could keep a plan
		done.PlanChanged = r.def.Quota.Plan != was.Plan
		gotDay := row.BillingDay != 0 && r.def.Quota.BillingDay != was.BillingDay
		done.DayChanged = gotDay || result.Moved
	}
	if done.PlanChanged || done.DayChanged {
		invalidateDenials(ctx, &r)
	}
	return done, nil
}

// forRow returns the handle for the plan and the billing day of a row. What the row leaves out comes from the quota
// that the key has, so that a file without plans does not undo an upgrade.
func (l *Limiter) forRow(row *Row, has Quota) (*Limiter, error) {
	name, fields := row.Plan, RequestedQuota(has)
	switch {
	case name == "" && has.Source != quota.Overridden:
		name = has.Plan
	case name != has.Plan:
		fields = spec.Plan{}
	}
	plan, defined := l.Plan(name)
	switch {
	case !defined && row.Plan != "":
		return nil, fmt.Errorf("%w: limit %q has no plan %.80q", spec.ErrUnknownPlan, l.Current().Name, name)
	case !defined: // the key's plan has been removed
		plan = l
	}
	fields.BillingDay = cmp.Or(row.BillingDay, has.BillingDay)
	if row.BillingDay != 0 && row.BillingDay == plan.def.Load().spec.MonthStart {
		fields.BillingDay = 0 // so that the key keeps following its plan
	}
	if fields.IsZero() {
		return plan, nil
	}
	return plan.With(fields)
}
