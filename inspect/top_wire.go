package inspect

import (
	"errors"
	"fmt"
	"time"

	"github.com/jatah-io/jatah/cluster/askall"
	"github.com/jatah-io/jatah/internal/node/keys"
	"github.com/jatah-io/jatah/internal/topk"
	"github.com/jatah-io/jatah/internal/wire"
)

// This file encodes top keys for other members. A reader skips fields that it does not know.

const (
	topTopic = "jatah.top"
	// topBytes and topNames are the room for keys and for names of limits in an answer.
	topBytes = askall.MaxAnswer / 2
	topNames = askall.MaxAnswer / 4
)

type topQuestion struct {
	Limit string // "": all
}

type topAnswer struct {
	Limits []topLimit
}

type topLimit struct {
	Name          string
	Used, Refused topCounts
}

type topCounts struct {
	Span   int64 // ns
	Sample int64
	Floor  int64
	Keys   []topCount
}

type topCount struct {
	Key          string
	Count, Error int64
}

func countsOf(s *topk.Summary) topCounts {
	c := topCounts{Span: int64(s.Span), Sample: s.Sample, Floor: s.Floor}
	for _, x := range s.Items {
		c.Keys = append(c.Keys, topCount{x.Key, x.Count, x.Error})
	}
	return c
}

func (c *topCounts) summary() topk.Summary {
	s := topk.Summary{Span: time.Duration(c.Span), Sample: c.Sample, Floor: c.Floor}
	for _, x := range c.Keys {
		s.Items = append(s.Items,
			topk.Item{Key: x.Key, Count: x.Count, Error: x.Error, Rate: float64(x.Count) / s.Span.Seconds()})
	}
	return s
}

var errTop = errors.New("its list of top keys cannot be read")

// readTop decodes and checks an answer of answerTop.
func readTop(b []byte, limit string) (a topAnswer, err error) {
	if err := wire.Unmarshal(b, &a); err != nil {
		return topAnswer{}, fmt.Errorf("%w: %w: %w", askall.ErrAnswer, errTop, err)
	}
	seen := map[string]bool{}
	for i := range a.Limits {
		l := &a.Limits[i]
		if seen[l.Name] || l.Name == "" || limit != "" && l.Name != limit || !l.Used.valid() || !l.Refused.valid() {
			return a, fmt.Errorf("%w: %w", askall.ErrAnswer, errTop)
		}
		seen[l.Name] = true
	}
	return a, nil
}

func (c *topCounts) valid() bool {
	if c.Span <= 0 || c.Span > int64(topk.Window) || c.Sample < 1 || c.Floor < 0 || len(c.Keys) > 2*topk.Keys {
		return false
	}
	seen := map[string]bool{}
	for _, x := range c.Keys {
		if x.Key == "" || len(x.Key) > keys.Max || seen[x.Key] || x.Count < 0 || x.Error < 0 {
			return false
		}
		seen[x.Key] = true
	}
	return true
}
