package cli

import (
	"bufio"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/spec"
)

const keysHelp = `Lists the keys of a limit that are in use, with their usage of each rate in the whole cluster.
It prints each page as it arrives. A key that is in use all the time appears exactly once.
For the secrets that nodes encrypt with, see "jatah secret".`

const (
	// pageTries is how often a page is requested while a node answers 503. A crashed owner is replaced sooner.
	pageTries      = 5
	pageRetryDelay = time.Second
)

type keysFlags struct {
	node            api
	contains, above string
	asJSON, asCSV   bool
}

func keysCommand() *cobra.Command {
	var f keysFlags
	cmd := &cobra.Command{
		Use:               "keys LIMIT",
		Short:             "list the keys of a limit, with their usage",
		Long:              keysHelp,
		Args:              exactly("LIMIT"),
		ValidArgsFunction: f.node.completeLimit,
		RunE: func(cmd *cobra.Command, args []string) error {
			format := keysAsTable
			switch {
			case f.asJSON && f.asCSV:
				return usagef("--json and --csv are mutually exclusive")
			case f.asJSON:
				format = keysAsJSON
			case f.asCSV:
				format = keysAsCSV
			}
			if err := f.list(cmd.Context(), cmd.OutOrStdout(), args[0], format); err != nil || !f.asCSV {
				return err
			}
			return f.warnUnlessImportable(cmd.Context(), cmd.ErrOrStderr(), args[0])
		},
	}
	f.node.register(cmd)
	cmd.Flags().StringVar(&f.contains, "contains", "", "list only keys with this `text` in one of their parts")
	cmd.Flags().StringVar(&f.above, "above", "",
		"list only keys that have used at least this `percentage` of a rate, such as 80%, fullest first")
	cmd.Flags().BoolVar(&f.asJSON, "json", false, "print a JSON array")
	cmd.Flags().BoolVar(&f.asCSV, "csv", false, "print CSV with a header, which \"jatah import\" reads")
	return cmd
}

// warnUnlessImportable tells whoever makes a backup that it cannot be restored, before the day on which it is needed.
// That is no error, because CSV also serves for reports.
func (f *keysFlags) warnUnlessImportable(ctx context.Context, log io.Writer, name string) error {
	limit, err := fetch[client.Limit](ctx, &f.node, limitPath(name))
	if err != nil {
		return err
	}
	if err := spec.CheckImport(limit.Algorithm, len(limit.Rates), limit.Mode); err != nil {
		fmt.Fprintf(log, "warning: this is no backup, because `jatah import` rejects %s: %v\n", printable(name), err)
	}
	return nil
}

// list prints all pages. It prints nothing if the first page fails.
func (f *keysFlags) list(ctx context.Context, to io.Writer, limit string, format keysFormat) error {
	w := bufio.NewWriter(to)
	fmt.Fprint(w, format.head)
	var missing []string
	var page bodies.KeyPage
	separator := ""
	for more := true; more; more = page.Next != "" {
		if err := f.fetchNext(ctx, limit, &page); err != nil {
			return err
		}
		for i := range page.Keys {
			fmt.Fprint(w, separator)
			format.row(w, &page.Keys[i])
			separator = format.between
		}
		if page.Next == "" {
			fmt.Fprint(w, format.tail)
		}
		if err := w.Flush(); err != nil {
			return err
		}
		if page.Truncated {
			return fmt.Errorf("the list has only the %d fullest keys; raise --above, or omit it to list all", len(page.Keys))
		}
		missing = append(missing, page.Missing...)
	}
	if len(missing) > 0 {
		slices.Sort(missing)
		return fmt.Errorf("the list lacks the shares of %s, which did not answer",
			strings.Join(slices.Compact(missing), ", "))
	}
	return nil
}

// fetchNext replaces page by the one after it, and reuses its memory. It retries while an owner is unresponsive.
func (f *keysFlags) fetchNext(ctx context.Context, limit string, page *bodies.KeyPage) error {
	query := url.Values{"limit": {limit}, "contains": {f.contains}, "cursor": {page.Next},
		"count": {strconv.Itoa(inspect.MaxKeys)}}
	if f.above != "" {
		query.Set("above", strings.TrimSuffix(f.above, "%"))
	}
	for try := 1; ; try++ {
		r, err := f.node.call(ctx, http.MethodGet, "/v1/keys?"+query.Encode(), nil, http.StatusOK)
		if err == nil {
			*page = bodies.KeyPage{Keys: page.Keys[:0]}
			err = json.Unmarshal(r.Body, page, jsontext.AllowDuplicateNames(true)) // unlike v1, it reads the body only once
			page.RestoreKeys()
			return f.node.unexpected(err)
		}
		mayRetry := r.Status == http.StatusServiceUnavailable && try < pageTries
		if !mayRetry || !chans.Sleep(ctx.Done(), pageRetryDelay) {
			return err
		}
	}
}
