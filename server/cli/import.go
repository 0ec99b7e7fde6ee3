package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/errtext"
)

const importHelp = `Raises each key of LIMIT to at least the usage in FILE, so an import can safely be repeated.
FILE is the output of "jatah keys --csv", or CSV with the header key,used and optionally plan, billing_day and reset_at.
Rows whose reset_at has passed are skipped. If any row is invalid, nothing is imported.
Run one import at a time. A token needs the roles read and take.`

const (
	// importWorkers is the number of rows in flight. Each charge waits for the key's backup.
	importWorkers = 64
	// importAttempts lets a call outlast a failover. Retries also give each charge an idempotency key, so that it
	// counts once and is never left to a fallback.
	importAttempts   = 10
	progressInterval = 2 * time.Second
)

// An outcome is what an import has done with one row.
type outcome int

const (
	rowRaised outcome = iota
	rowUnchanged
	rowExpired
	rowShort
	numOutcomes
)

// errShort marks a failure that concerns only one row. Any other error stops the import.
var errShort = errors.New("falls short")

func importCommand() *cobra.Command {
	var node api
	cmd := &cobra.Command{
		Use:   "import LIMIT FILE",
		Short: "restore or migrate usage from a CSV file",
		Long:  importHelp,
		Args:  exactly("LIMIT", "FILE"),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 1 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			return node.completeLimit(cmd, args, prefix)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			limit, err := fetch[client.Limit](cmd.Context(), &node, "/v1/limits/"+url.PathEscape(args[0]))
			if err != nil {
				return err
			}
			if err := checkImportable(&limit); err != nil {
				return fmt.Errorf("cannot import into %s: %w", args[0], err)
			}
			rows, err := readUsage(args[1], &limit)
			if err != nil {
				return fmt.Errorf("%w; nothing was imported", err)
			}
			c, err := node.newClient(importAttempts)
			if err != nil {
				return err
			}
			return importRows(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr(), c.Limiter(args[0]), rows)
		},
	}
	node.register(cmd)
	return cmd
}

// checkImportable rejects a limit under which a charge would change anything but the one counter that a row describes.
func checkImportable(l *client.Limit) error {
	switch {
	case l.Algorithm == jatah.Concurrency:
		return errors.New("it counts permits, not usage")
	case len(l.Rates) > 1:
		return errors.New("each of its rates would be charged; give the quota a limit of its own")
	case l.Parent != "":
		return fmt.Errorf("its parent %q would be charged too; remove the field parent during the import", l.Parent)
	case l.Mode == jatah.Split.String():
		return errors.New("in split mode, only one node's share would be charged; use another mode")
	}
	return nil
}

// importRows imports rows concurrently. It prints a summary to w, and progress and rows that fall short to log.
func importRows(ctx context.Context, w, log io.Writer, limiter *client.Limiter, rows []usageRow) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var (
		workers sync.WaitGroup
		next    atomic.Int64

		mu       sync.Mutex // guards log and the variables below
		counts   [numOutcomes]int
		done     int
		reported = time.Now()
	)
	record := func(row *usageRow, result outcome, err error) {
		mu.Lock()
		defer mu.Unlock()
		counts[result]++
		done++
		if err != nil {
			fmt.Fprintf(log, "line %d: %s %s\n", row.line, harmlessKey(row.key), printable(err.Error()))
		}
		if time.Since(reported) >= progressInterval {
			reported = time.Now()
			fmt.Fprintf(log, "%d of %d rows\n", done, len(rows))
		}
	}
	for range importWorkers {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(rows)); i = next.Add(1) - 1 {
				result, err := rows[i].raise(ctx, limiter)
				if err != nil && !errors.Is(err, errShort) {
					stop(err)
					return
				}
				record(&rows[i], result, err)
			}
		})
	}
	workers.Wait()

	fmt.Fprintf(w, "%d raised, %d unchanged, %d expired, %d short\n",
		counts[rowRaised], counts[rowUnchanged], counts[rowExpired], counts[rowShort])
	switch {
	case done < len(rows):
		return fmt.Errorf("stopped after %d of %d rows: %s; it is safe to repeat the import",
			done, len(rows), errtext.Plain(context.Cause(ctx)))
	case counts[rowShort] > 0:
		return errors.New("some keys have more usage than their quota allows; give them a larger plan or an " +
			"override, and repeat the import")
	}
	return nil
}

// raise charges the difference between the row's usage and the key's. A charge sets the plan and billing day only of an
// unused key, so an old file does not undo an upgrade. Open reservations count as usage, as they do in an export.
func (r *usageRow) raise(ctx context.Context, limiter *client.Limiter) (outcome, error) {
	limiter = limiter.Plan(r.plan)
	before, err := limiter.Peek(ctx, r.key)
	missing := r.used - before.Spent - before.Held
	switch {
	case err != nil:
		return rowShort, err
	case !r.resetAt.IsZero() && !time.Now().Before(r.resetAt): // checked this late because a window can end meanwhile
		return rowExpired, nil
	case missing <= 0:
		return rowUnchanged, nil
	}

	d := limiter.With(client.Plan{BillingDay: r.billingDay}).Charge(ctx, r.key, missing)
	if errors.Is(d.Err, client.ErrInvalid) {
		return rowShort, fmt.Errorf("%w: %s", errShort, errtext.Plain(d.Err))
	}
	if d.Err != nil {
		return rowShort, d.Err
	}
	counted := d.OK && !d.DryRun && d.Source != jatah.SourceAllow.String()
	if counted && r.used <= before.Burst {
		return rowRaised, nil
	}

	// Debt is capped, and a decision does not say by how much.
	after, err := limiter.Peek(ctx, r.key)
	if used := after.Spent + after.Held; used < r.used {
		return rowShort, cmp.Or(err, fmt.Errorf("%w: usage is %d instead of %d, under a quota of %d",
			errShort, used, r.used, after.Burst))
	}
	return rowRaised, nil
}
