package inspect

import (
	"errors"
	"fmt"

	"github.com/jatah-io/jatah/cluster/fanout"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/topk"
	"github.com/jatah-io/jatah/internal/wire"
)

// This file encodes top keys for other members. A reader skips fields that it does not know.

const (
	topTopic = "jatah.top"
	// topBytes and topNames are the room for keys and for names of limits in an answer.
	topBytes = fanout.MaxResponse / 2
	topNames = fanout.MaxResponse / 4
)

type topQuestion struct {
	Limit string // "": all
}

type topAnswer struct {
	Limits []topLimit
}

type topLimit struct {
	Name          string
	Used, Refused topk.Summary
}

var errTop = errors.New("its list of top keys cannot be read")

// readTop decodes and checks an answer of answerTop.
func readTop(b []byte, limit string) (a topAnswer, err error) {
	if err := wire.Unmarshal(b, &a); err != nil {
		return topAnswer{}, fmt.Errorf("%w: %w: %w", fanout.ErrBadResponse, errTop, err)
	}
	seen := map[string]bool{}
	for i := range a.Limits {
		l := &a.Limits[i]
		askedFor := limit == "" || l.Name == limit
		validName := askedFor && l.Name != "" && !seen[l.Name]
		if !validName || !validSummary(&l.Used) || !validSummary(&l.Refused) {
			return a, fmt.Errorf("%w: %w", fanout.ErrBadResponse, errTop)
		}
		seen[l.Name] = true
		l.Used.SetRates()
		l.Refused.SetRates()
	}
	return a, nil
}

// validSummary reports whether an honest member could have sent s.
func validSummary(s *topk.Summary) bool {
	if s.Span <= 0 || s.Span > topk.Window {
		return false
	}
	if s.Sample < 1 || s.Floor < 0 || len(s.Items) > 2*topk.Keys {
		return false
	}
	seen := map[string]bool{}
	for _, x := range s.Items {
		validKey := x.Key != "" && len(x.Key) <= hybrid.MaxKey && !seen[x.Key]
		if !validKey || x.Count < 0 || x.Error < 0 {
			return false
		}
		seen[x.Key] = true
	}
	return true
}
