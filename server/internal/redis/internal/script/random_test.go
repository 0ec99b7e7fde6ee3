package script

import (
	"math/rand/v2"
	"regexp"
	"strings"
)

// grammar makes random scripts. <x> stands for one of the choices of x. The first choice of each ends the recursion.
//
// It leaves out what is known to differ: the sign of 0 and of NaN, and the last digit of functions such as math.pow.
var grammar = map[string][]string{
	"script": {`local function show(v) if v ~= v then return 'nan' end return v == 0 and '0' or tostring(v) end
		local a, b, t = <number>, <number>, {1, 2, 3}
		local function f(x, y) <statement> <statement> return show(<any>), show(x), show(y) end
		return {{f(<any>, <any>)}, show(a), show(b), show(t[1]), show(t[2]), show(t.x), show(t.f and t.f())}`},
	"statement": {
		"a = <number>", "x = <value>", "y = <value>", "a, b = b, <number>", "x, y = y, x", "t.x = <value>",
		"t[1], t[2] = t[2], <number>", "local x = <value>", "local x, y = <value>", "local y", "x, t.x, y = unpack(t)",
		"if <value> then <statement> end", "if <value> then <statement> elseif <value> then else <statement> end",
		"for i = 1, <small> do <statement> <statement> end", "for _, y in ipairs({1, 2}) do <statement> end",
		"while <value> do <statement> break end", "repeat <statement> until <value> or true",
		"for i = 1, 2 do <statement> if <value> then break end end", "do <statement> <statement> end",
		"pcall(function() <statement> error() end)", "table.insert(t, 2, <number>)",
		"local x = <value> local y", "x, y = <value>, <value>", "t.f = function() return x end", "y = t.f and t.f()",
		"for i = 1, 2 do if i then local x = i t.f = function() return x end <statement> break end end",
	},
	"value": {
		"x", "y", "t.x", "<any>", "nil", "true", "false", "1", "not <value>", "(<value>)", "<value> == <value>",
		"<value> and <value>", "<value> or <value>", "(<value> or <value>) and <value>", "type(<value>)",
		"<value> and <value> or <value>", "({<value>, <value>})[2]", "({k = <value>}).k",
	},
	"any": {
		"<number>", "<string>", "(<number> < <number>)", "(<string> <= <string>)", "tonumber('<digits><digits>')",
		"cjson.encode({string.find(<string>, '<pattern><pattern>', <small>)})",
	},
	"number": {
		"<literal>", "<literal>", "<small>", "(<number> + <number>)", "(<number> - '<literal>')", "(- <number>)",
		"(<number> * <number>)", "(<number> / <literal>)", "(<number> % <literal>)", "2 ^ <small>", "#<string>",
		"math.floor(<number>)", "math.ceil(<number>)", "math.max(<number>, <number>)", "math.fmod(<number>, <literal>)",
		"bit.bxor(<number>, <number>)", "bit.rshift(<number>, <small>)", "tonumber(show(<number>))",
	},
	"literal": {
		"1", "3", "60", "0.1", "2.5", "1e3", "1e-7", "1e15", "0x10", "010", "1700000000.123456", "1700000000123",
	},
	"small":  {"1", "0", "2", "3", "(-1)", "(-4)", "5"},
	"digits": {"1", "0", " ", ".", "e", "-", "+", "0x", "f", "_", "p", "25", "<digits><digits>", "<digits><digits>"},
	"string": {
		"'ab 12:(a)b'", "''", "'aaB-.5'", "ARGV[2]", "show(<number>)",
		"(<string> .. <literal> / <literal> .. <string>)",
		"string.sub(<string>, <small>, <small>)", "string.rep(<string>, <small>)", "string.upper(<string>)",
		"string.format('%<flags><verb>', <literal> / 7 - <literal>)", "string.format('%-5.3s%q', <string>, <string>)",
		"(string.gsub(<string>, '<pattern><pattern>', '[%1]'))", "show((string.match(<string>, '<pattern>')))",
		"redis.call('echo', <literal> / 8)", "cjson.encode({<string>, <literal> / <literal>})",
	},
	"flags": {"", "5", "-8", "08", "+", ".0", ".3", "12.17"},
	"verb":  {"d", "f", "g", "e", "s"},
	"pattern": {
		"<class>", "<class>*", "<class>+", "<class>-", "<class>?", "(<pattern>)", "()", "<pattern><pattern>",
		"^", "$", "%b()", "%f[%w]", "(.)%1",
	},
	"class": {"a", ".", "%d", "%A", "%s", "%p", "%.", "[a-c]", "[^%d:]", "[]1-]"},
}

var placeholder = regexp.MustCompile(`<[a-z]+>`)

func expand(r *rand.Rand, text string, depth int) string {
	return placeholder.ReplaceAllStringFunc(text, func(name string) string {
		choices := grammar[strings.Trim(name, "<>")]
		choice := choices[r.IntN(len(choices))]
		if depth > 4 && placeholder.MatchString(choice) {
			choice = choices[0]
		}
		return expand(r, choice, depth+1)
	})
}
