package inspector

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/display"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/parallel"
	"github.com/jatah-io/jatah/internal/spec"
)

// healthReport is a node's report about itself. It travels as JSON, because it is rare and may get new fields.
type healthReport struct {
	Version  string
	Addr     string
	Protocol uint8
	Members  []string          // the stateful members that it sees alive; sorted
	Limits   map[string]string // by name, a digest of the definition
	Defaults map[string]bool   `json:",omitempty"` // the Limits that come from Define
	Adopted  map[string]bool   `json:",omitempty"` // the Limits that a server has from its instances
	Settings map[string]string // settings that should be the same on all nodes that report them
	Links    []link            // see probeLinks; sorted

	Process    uint64            // see cluster.Member
	IsInstance bool              `json:"Stateless"`
	Membership *membershipStatus // nil for a standalone node
	Apart      string            `json:",omitempty"` // why a stateful node is outside its cluster; "" if it is inside

	Wall int64         // Unix time of the response, in nanoseconds
	Took time.Duration // from the request to the response
	Step time.Duration // the wall clock minus the engine's clock; negative if the wall clock was set back

	PacketSize                 int // bytes
	Forwards, ForwardsTimedOut uint64
	StateFailures              uint64
	MemoryFull                 bool

	Panics, HandoffsLost uint64
	UnusedOverrides      uint64            // that do not fit their limit
	Findings             []inspect.Finding // see Inspector.AddChecks

	LateOwners  []string // that it has found late in the last minute
	Unconnected []string // the servers to which an instance has no stream
	Tunnels     []string `json:",omitempty"` // see cluster.Cluster.Tunnels

	Flooded  string            // see inspect.MemoryStats
	IsServer bool              `json:",omitempty"` // it is stateful, and not embedded
	Quotas   map[string]string `json:",omitempty"` // of the Limits, as text

	ahead, uncertainty time.Duration // how far its clock is ahead of this node's, and the uncertainty
}

// link is one stateful member as another sees it.
type link struct {
	To           string
	Process      uint64
	Addr         string
	Reach        cluster.LinkStatus
	Received     uint64        // packets that came from it during the examination
	Unresponsive time.Duration // how long it has been unresponsive; 0 if it responds

	gone bool // it was no member any more when its turn came
}

// compareClock estimates the offset of the member's clock. It assumes that both directions take equally long.
func (c *healthReport) compareClock(sent, got time.Time) {
	c.uncertainty = max(0, got.Sub(sent)-c.Took) / 2
	c.ahead = time.Unix(0, c.Wall).Sub(got.Round(0)) + c.uncertainty
}

// maxLinkChecks is how many links are checked at a time.
const maxLinkChecks = 32

// buildReport checks this node and its links.
func (in *Inspector) buildReport(ctx context.Context) (healthReport, error) {
	c := healthReport{Version: in.parts.Version, Members: []string{in.parts.Name}, Limits: map[string]string{},
		Defaults: map[string]bool{}, Adopted: map[string]bool{}, Quotas: map[string]string{},
		Step: time.Since(in.parts.Engine.Now().Time())}
	for _, l := range in.parts.Engine.Limits.Specs() {
		c.Limits[l.Name], c.Quotas[l.Name] = digestLimit(l), spec.DescribeQuota(&l)
		if in.parts.UsesDefault(l.Name) {
			c.Defaults[l.Name] = true
		} else if in.parts.Adopted(l.Name) {
			c.Adopted[l.Name] = true
		}
	}
	s := in.FullStats()
	c.Forwards = s.Forward.Sent
	c.ForwardsTimedOut = s.Forward.TimedOut
	c.StateFailures = s.StateFailures
	c.MemoryFull, c.Flooded = s.Memory.Full, s.Memory.Flooded
	c.Panics, c.HandoffsLost = s.Panics, s.HandoffsLost
	for o := range in.liveOverrides("") {
		// An instance lacks the limits of other services. The servers have them all, and report a missing one.
		ofAnotherService := in.parts.IsInstance && c.Limits[o.Limit] == ""
		err := in.CheckEffect(o)
		if !ofAnotherService && err != nil && !errors.Is(err, spec.ErrUnknownPlan) { // see missingPlans
			c.UnusedOverrides++
		}
	}
	c.Findings = slices.Concat(in.unknownNames(), in.missingPlans(), in.suspensions(), in.runChecks())
	if in.parts.Cluster == nil {
		return c, nil
	}
	c.IsInstance = in.parts.IsInstance
	c.LateOwners = in.LateOwners(time.Now())
	c.Membership = in.membershipStatus()
	v := in.parts.Cluster.View()
	c.Members = v.StatefulNames()
	self, _ := v.Member(in.parts.Name)
	c.Protocol, c.Process = self.Protocol, self.Process()
	if c.IsInstance {
		c.Unconnected = in.parts.Cluster.Unconnected()
		return c, nil
	}
	if why := in.parts.WhyApart(); why != nil {
		c.Apart = errtext.Message(why)
	}
	c.Settings, c.IsServer = in.sharedSettings(), !in.parts.Embedded
	c.Addr = in.parts.Cluster.Addr().String()
	c.PacketSize = in.parts.Cluster.PacketSize()
	c.Links, c.Tunnels = in.probeLinks(ctx, v), s.Tunnels
	return c, nil
}

// unknownNames reports the limits and plans that the middleware has recently failed to find.
func (in *Inspector) unknownNames() (all []inspect.Finding) {
	_, misses := in.parts.Engine.Misses().Read()
	for _, m := range misses[:min(len(misses), maxFindings)] {
		all = append(all, inspect.Finding{Check: "names",
			Problem: fmt.Sprintf("A rule on %s used an unknown name at %s: %v.",
				in.parts.Name, m.At.UTC().Format(time.RFC3339), m),
			Advice: "Correct the name, or define it. This finding clears ten minutes after the last such request."})
	}
	return all
}

// missingPlans reports the plans that overrides name, and that their limit lacks.
func (in *Inspector) missingPlans() (all []inspect.Finding) {
	for _, l := range in.parts.Engine.Limits.Specs() {
		if missing := in.PlanUse(l.Name).MissingFrom(&l); len(missing) > 0 && len(all) < maxFindings {
			all = append(all, inspect.Finding{Check: "overrides",
				Problem: fmt.Sprintf("On %s, the limit %s lacks %v, so the overrides that name it have no effect.",
					in.parts.Name, l.Name, missing),
				Advice: "Add the plan again, or give those keys another one. `jatah override list` shows them."})
		}
	}
	return all
}

// maxLimitText is the length in bytes at which a finding truncates the name of a limit.
const maxLimitText = 128

// suspensions reports the limits whose allowances this node has suspended. They are notes, because the limits hold.
func (in *Inspector) suspensions() (all []inspect.Finding) {
	for _, limit := range in.parts.Engine.Health().Suspended {
		which := "all limits"
		if limit != "" {
			which = "the limit " + display.Truncate(limit, maxLimitText)
		}
		all = append(all, inspect.Finding{Check: "allowances", Note: true,
			Problem: fmt.Sprintf("%s has suspended the allowances of %s for a minute, because too many keys are near "+
				"their limit. Requests wait for %[1]s meanwhile.", in.parts.Name, which),
			Advice: "If this recurs, raise the burst, or add servers if you run any: each owner tracks up to 87,381 " +
				"such keys, and all together 262,144. In an attack, `jatah top` shows the heaviest keys."})
	}
	return all
}

// probeLinks checks the links from this stateful node to the others.
func (in *Inspector) probeLinks(ctx context.Context, v *cluster.View) []link {
	var links []link
	for _, m := range v.Members {
		if !m.IsInstance && m.Name != v.Self {
			links = append(links, link{To: m.Name, Process: m.Process(), Addr: m.Addr,
				Received: in.parts.Cluster.PacketsFrom(m.Name)})
		}
	}
	parallel.All(maxLinkChecks, len(links), func(i int) {
		reach, err := in.parts.Cluster.CheckLink(ctx, links[i].To)
		links[i].Reach, links[i].gone = reach, err != nil
	})
	links = slices.DeleteFunc(links, func(l link) bool { return l.gone })
	unresponsive := map[string]time.Duration{}
	for _, m := range in.Info().Members {
		if m.Unresponsive {
			unresponsive[m.Name] = m.SinceContact
		}
	}
	for i := range links {
		l := &links[i]
		receivedBefore := l.Received
		l.Received = in.parts.Cluster.PacketsFrom(l.To) - receivedBefore
		l.Unresponsive = unresponsive[l.To]
	}
	return links
}

// sharedSettings returns the settings that should be the same on all stateful nodes, by their names in the
// configuration file.
func (in *Inspector) sharedSettings() map[string]string {
	profile := "lan or local" // these two may be mixed, because they allow for the same round trips
	if in.parts.Engine.Info().WAN {
		profile = cluster.WAN
	}
	stateDir := "not set"
	if in.parts.State != nil {
		stateDir = "set"
	}
	g := "never"
	if in.parts.Grace != bucket.Never {
		g = cmp.Or(in.parts.Grace, time.Minute).String()
	}
	return map[string]string{
		"cluster.grace": g, "cluster.expect": strconv.Itoa(in.parts.Expect), "cluster.profile": profile,
		"settle":    cmp.Or(in.parts.HandoffTimeout, 2*time.Second).String(),
		"state_dir": stateDir,
	}
}

// digestLimit returns a hash of a jatah.Limit. Fields that are zero do not change the hash.
func digestLimit(l spec.Spec) string {
	var fields map[string]any
	b, _ := json.Marshal(l) // none of these steps can fail for a valid limit
	_ = json.Unmarshal(b, &fields)
	dropZero(fields)
	b, _ = json.Marshal(fields)
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:8])
}

// dropZero removes the zero fields from decoded JSON, so that versions with different fields get the same digest.
// It reports whether v itself is zero afterwards.
func dropZero(v any) bool {
	switch v := v.(type) {
	case map[string]any:
		maps.DeleteFunc(v, func(_ string, field any) bool { return dropZero(field) })
		return len(v) == 0
	case []any:
		for _, item := range v {
			dropZero(item)
		}
		return len(v) == 0
	}
	return v == nil || v == false || v == 0.0 || v == ""
}
