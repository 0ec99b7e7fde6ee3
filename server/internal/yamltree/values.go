package yamltree

import (
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"github.com/jatah-io/jatah/internal/lib/decode"
)

// A few lines of aliases can stand for billions of values. So the converter measures the document as if its aliases
// were written out. A value counts as its text plus valueSize.
const (
	valueSize = 8
	// maxAliased bounds what all aliases of a file stand for. So they cause no more work than a large file does.
	maxAliased = 4 << 20
)

// converter turns a syntax tree into values. It resolves aliases and merge keys.
type converter struct {
	file     string
	anchors  map[string]anchor
	expanded int      // the size of all values so far
	aliased  int      // the part of expanded that comes from aliases
	problem  *Problem // the first error; after it, the values mean nothing
}

// anchor is a value with a name, as in &name.
type anchor struct {
	value decode.Value
	size  int
}

func (c *converter) fail(at ast.Node, text string) {
	if c.problem == nil {
		c.problem = &Problem{nodePlace(c.file, at), text}
	}
}

func (c *converter) convert(n ast.Node) decode.Value {
	v := decode.Value{At: new(nodePlace(c.file, n))}
	switch n := n.(type) {
	case *ast.AnchorNode:
		return c.defineAnchor(n)
	case *ast.AliasNode:
		return c.resolveAlias(n)
	case *ast.SequenceNode:
		v.Shape = decode.Sequence
		v.Items = c.items(n)
	case *ast.MappingNode:
		v.Shape = decode.Group
		v.Members = c.members(n)
	default:
		v.Shape, v.Text = scalarOf(n)
	}
	c.expanded += valueSize + len(v.Text)
	return v
}

func scalarOf(n ast.Node) (decode.Shape, string) {
	switch n := n.(type) {
	case *ast.NullNode:
		return decode.Null, ""
	case *ast.StringNode:
		return decode.String, n.Value
	case *ast.LiteralNode:
		return decode.String, n.Value.Value
	case *ast.IntegerNode:
		return decode.Whole, n.Token.Value
	case *ast.FloatNode:
		return decode.Fraction, n.Token.Value
	case *ast.BoolNode:
		return decode.Bool, n.Token.Value
	case *ast.InfinityNode, *ast.NanNode:
		return decode.Unsupported, "the number " + n.GetToken().Value
	case *ast.TagNode:
		return decode.Unsupported, "a tag, which is not supported: write the value alone"
	}
	return decode.Unsupported, "something else"
}

// defineAnchor defines the name only after its value is complete. So a value cannot contain itself.
func (c *converter) defineAnchor(n *ast.AnchorNode) decode.Value {
	before := c.expanded
	value := c.convert(n.Value)
	c.anchors[n.Name.GetToken().Value] = anchor{value: value, size: c.expanded - before}
	return value
}

// resolveAlias returns the anchor's value, at the place of the alias. No message names the alias, because it may be a
// secret that begins with a star.
func (c *converter) resolveAlias(n *ast.AliasNode) decode.Value {
	target, defined := c.anchors[n.Value.GetToken().Value]
	switch {
	case !defined:
		c.fail(n, "this alias has no anchor above it: define one with &, or put a string that begins with * in quotes")
	case c.aliased+target.size > maxAliased:
		c.fail(n, "the aliases make the file too large: check that this is the right file")
		target = anchor{}
	}
	c.expanded += target.size
	c.aliased += target.size
	target.value.At = new(nodePlace(c.file, n))
	return target.value
}

func (c *converter) items(n *ast.SequenceNode) (items []decode.Value) {
	for _, node := range n.Values {
		item := c.convert(node)
		if text, ok := misreadAddress(node); ok {
			item = decode.Value{Shape: decode.String, Text: text, At: item.At}
		}
		items = append(items, item)
	}
	return items
}

// members converts a mapping. Its own keys win over merged ones, and an earlier merged group wins over a later one.
func (c *converter) members(n *ast.MappingNode) (members []decode.Member) {
	var merged []decode.Member
	taken := map[string]bool{}
	for _, pair := range n.Values {
		if pair.Key.IsMergeKey() {
			merged = append(merged, c.mergedMembers(pair.Value)...)
			continue
		}
		name := c.convert(pair.Key)
		members = append(members, decode.Member{Name: name, Value: c.convert(pair.Value)})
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
func (c *converter) mergedMembers(n ast.Node) (members []decode.Member) {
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

// misreadAddress repairs host:port in {join: [10.0.0.1:7946]}. The parser reads it as a key and a value, although YAML
// requires white space after a key's colon.
func misreadAddress(n ast.Node) (string, bool) {
	mapping, ok := n.(*ast.MappingNode)
	if !ok || mapping.IsFlowStyle || len(mapping.Values) != 1 {
		return "", false
	}
	pair := mapping.Values[0]
	switch pair.Value.(type) {
	case *ast.StringNode, *ast.IntegerNode:
	default:
		return "", false
	}
	key := pair.Key.GetToken()
	value := pair.Value.GetToken()
	colon := pair.Start.Position.Column
	sameLine := key.Position.Line == value.Position.Line
	touchesKey := colon == key.Position.Column+len(key.Value)
	touchesValue := value.Position.Column == colon+1
	if key.Type == token.StringType && sameLine && touchesKey && touchesValue {
		return key.Value + ":" + value.Value, true
	}
	return "", false
}
