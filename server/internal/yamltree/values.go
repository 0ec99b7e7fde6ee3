package yamltree

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/decode"
)

// A few lines of aliases can stand for billions of values. So the converter measures the document as if its aliases
// were written out. A value counts as its text plus valueSize.
const (
	valueSize = 8
	// maxAliased bounds what all aliases of a file stand for. So they cause no more work than a large file does.
	maxAliased = 4 << 20
)

// maxValues bounds the keys and values of a file, because each may become a struct of hundreds of bytes.
const maxValues = 1_000_000

const noAnchor = "this alias has no anchor above it: define one with &, or put a string that begins with * in quotes"

// converter turns a syntax tree into values. It resolves aliases and merge keys.
type converter struct {
	file     string
	anchors  map[*yaml.Node]anchor
	values   int      // how many have been converted
	expanded int      // the size of all values so far
	aliased  int      // the part of expanded that comes from aliases
	problem  *Problem // the first error; after it, the values mean nothing
}

// anchor is a value with a name, as in &name.
type anchor struct {
	value decode.Value
	size  int
}

func (c *converter) fail(at *yaml.Node, text string) {
	if c.problem == nil {
		c.problem = &Problem{nodePlace(c.file, at), text}
	}
}

func (c *converter) convert(n *yaml.Node) decode.Value {
	if c.values++; c.values == maxValues+1 {
		c.fail(n, fmt.Sprintf("the file has more than %d keys and values: check that this is the right file", maxValues))
	}
	if c.problem != nil {
		return decode.Value{}
	}
	if n.Kind == yaml.AliasNode {
		return c.resolveAlias(n)
	}
	before := c.expanded
	v := decode.Value{At: new(nodePlace(c.file, n))}
	switch {
	case n.Style&yaml.TaggedStyle != 0:
		v.Text = "a tag, which is not supported: write the value alone"
	case n.Kind == yaml.SequenceNode:
		v.Shape = decode.Sequence
		v.Items = convert.All(n.Content, c.convert)
	case n.Kind == yaml.MappingNode:
		v.Shape = decode.Group
		v.Members = c.members(n)
	default:
		v.Shape, v.Text = scalarOf(n)
	}
	c.expanded += valueSize + len(v.Text)
	if n.Anchor != "" { // only now that it is complete, so that a value cannot contain itself
		c.anchors[n] = anchor{value: v, size: c.expanded - before}
	}
	return v
}

// scalarOf keeps the text as it is written. A fraction needs a point, and a date is a text, so that keys such as
// 123e456, 0089 and 2027-01-01 need no quotes.
func scalarOf(n *yaml.Node) (decode.Shape, string) {
	switch {
	case n.Tag == "!!null":
		return decode.Null, ""
	case n.Tag == "!!bool":
		return decode.Bool, n.Value
	case n.Tag == "!!int":
		return decode.Whole, n.Value
	case n.Tag == "!!float" && strings.Contains(n.Value, "."):
		return decode.Fraction, n.Value
	}
	return decode.String, n.Value
}

// resolveAlias returns the anchor's value, at the place of the alias.
func (c *converter) resolveAlias(n *yaml.Node) decode.Value {
	target, defined := c.anchors[n.Alias]
	switch {
	case !defined:
		c.fail(n, noAnchor)
	case c.aliased+target.size > maxAliased:
		c.fail(n, "the aliases make the file too large: check that this is the right file")
		target = anchor{}
	}
	c.expanded += target.size
	c.aliased += target.size
	target.value.At = new(nodePlace(c.file, n))
	return target.value
}

// members converts a mapping. Its own keys win over merged ones, and an earlier merged group wins over a later one.
func (c *converter) members(n *yaml.Node) []decode.Member {
	members := make([]decode.Member, 0, len(n.Content)/2)
	var merged []decode.Member
	taken := map[string]bool{}
	for pair := range slices.Chunk(n.Content, 2) {
		if pair[0].Tag == "!!merge" {
			merged = append(merged, c.mergedMembers(pair[1])...)
			continue
		}
		name := c.convert(pair[0])
		members = append(members, decode.Member{Name: name, Value: c.convert(pair[1])})
		taken[name.Text] = true
	}
	for _, member := range merged {
		if !taken[member.Name.Text] {
			members = append(members, member)
			taken[member.Name.Text] = true
		}
	}
	return members
}

// mergedMembers returns the members of the groups after a merge key, <<.
func (c *converter) mergedMembers(n *yaml.Node) (members []decode.Member) {
	value := c.convert(n)
	groups := []decode.Value{value}
	if value.Shape == decode.Sequence {
		groups = value.Items
	}
	for _, group := range groups {
		if group.Shape != decode.Group {
			c.fail(n, "<< needs a group of fields, or a list of groups, as in <<: *defaults")
		}
		members = append(members, group.Members...)
	}
	return members
}
