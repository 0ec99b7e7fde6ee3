package playground

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/model"
)

// The timeline counts in slices, of which RouterOS averages 16. A download pauses for long enough that the average
// returns to 0, and then resumes with a new burst.
const (
	averagedSlices = 16
	pauseSlice     = 24
	resumeSlice    = 44
	timelineSlices = 64
	takesPerSlice  = 50
)

// simpleQueue holds the burst settings of a simple queue in RouterOS. Speeds are in kbit/s.
type simpleQueue struct {
	maxLimit, burstLimit, threshold int64
	burstTime                       time.Duration
}

func readSimpleQueue(f *form) simpleQueue {
	q := simpleQueue{
		maxLimit: f.speed("max-limit"), burstLimit: f.speed("burst-limit"), threshold: f.speed("burst-threshold"),
	}
	seconds, notBare := strconv.ParseUint(f.values.Get("burst-time"), 10, 64)
	f.require(notBare != nil || seconds == 0, "burst-time", fmt.Sprintf("a number with a unit, such as %ds", seconds))
	d, err := model.ParseDuration(f.values.Get("burst-time"))
	inRange := d >= time.Second && d <= 10*time.Minute
	f.require(err == nil && inRange && d%time.Second == 0, "burst-time", "whole seconds from 1s to 600s")
	q.burstTime = d
	f.require(q.burstLimit > q.maxLimit, "burst-limit",
		fmt.Sprintf("above max-limit (%s), or a burst would be no faster", speedText(q.maxLimit)))
	f.require(q.threshold < q.burstLimit, "burst-threshold",
		fmt.Sprintf("below burst-limit (%s), or the burst would never end", speedText(q.burstLimit)))
	return q
}

var speedSyntax = regexp.MustCompile(`^(\d{1,7}(?:\.\d{1,3})?)([kM])$`)

// speed reads a speed as RouterOS writes it, and returns kbit/s.
func (f *form) speed(name string) int64 {
	var kbits float64
	if m := speedSyntax.FindStringSubmatch(f.values.Get(name)); m != nil {
		kbits, _ = strconv.ParseFloat(m[1], 64) // The syntax admits only numbers.
		if m[2] == "M" {
			kbits *= 1000
		}
	}
	f.require(kbits >= 16 && kbits <= 1e6, name, "a speed from 16k to 1000M, such as 512k or 2M")
	return int64(math.Round(kbits))
}

func speedText(kbits int64) string {
	if kbits%1000 == 0 {
		return fmt.Sprintf("%dM", kbits/1000)
	}
	return fmt.Sprintf("%dk", kbits)
}

// download is what the page draws for a simple queue. Times are in seconds, and speeds in Mbit/s.
type download struct {
	Slice     float64                     `json:"slice"`
	Speed     [timelineSlices]float64     `json:"speed"`   // during each slice
	Average   [timelineSlices + 1]float64 `json:"average"` // of the 16 slices before each edge
	Threshold float64                     `json:"threshold"`
	Lasts     float64                     `json:"lasts"`     // the first burst
	Megabytes float64                     `json:"megabytes"` // of the first burst
	Command   string                      `json:"command"`
}

// run downloads as fast as burst_average allows. A token is one bit.
func (q simpleQueue) run() (*download, error) {
	bits := func(kbits int64) bucket.Rate { return bucket.Per(1000*kbits, time.Second) }
	slice := q.burstTime / averagedSlices
	step := slice / takesPerSlice
	rule, err := bucket.Compile(bucket.Spec{
		Algorithm: spec.BurstAverage, Rates: []bucket.Rate{bits(q.maxLimit)},
		BurstRate: bits(q.burstLimit), BurstThreshold: bits(q.threshold), BurstTime: q.burstTime,
		Burst: int64(1000*float64(q.burstLimit)*step.Seconds()) + 2, // one step's refill, and the fractions
	})
	if err != nil {
		return nil, err
	}
	d := &download{Slice: slice.Seconds(), Threshold: float64(q.threshold) / 1000, Command: q.command()}
	var state bucket.State
	takeAll := func(now time.Duration) int64 {
		n := rule.Remaining(state, clock.Instant(now))
		state = rule.Charge(state, clock.Instant(now), n)
		return n
	}
	for i := range timelineSlices {
		if i >= pauseSlice && i < resumeSlice {
			continue
		}
		start := time.Duration(i) * slice
		takeAll(start) // These tokens refilled before the slice, so they say nothing about its speed.
		var taken int64
		for now := start + step; now < start+slice; now += step {
			taken += takeAll(now)
		}
		kbits := math.Round(float64(taken) / (slice - step).Seconds() / 1000)
		d.Speed[i] = kbits / 1000
		if d.Lasts == 0 && int64(kbits) < q.burstLimit {
			d.Lasts = start.Seconds()
		}
	}
	for i := range d.Average {
		for _, speed := range d.Speed[max(0, i-averagedSlices):i] {
			d.Average[i] += speed / averagedSlices
		}
	}
	d.Megabytes = d.Lasts * float64(q.burstLimit) / 8000
	return d, nil
}

// command returns the command that adds the queue. Each setting has a value for the upload and one for the download.
func (q simpleQueue) command() string {
	return fmt.Sprintf("/queue simple add name=burst target=192.168.88.10/32 max-limit=%[1]s/%[1]s "+
		"burst-limit=%[2]s/%[2]s burst-threshold=%[3]s/%[3]s burst-time=%[4]ds/%[4]ds",
		speedText(q.maxLimit), speedText(q.burstLimit), speedText(q.threshold), q.burstTime/time.Second)
}
