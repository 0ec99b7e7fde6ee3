package script

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// sourceName is the name of every script in error messages, as in Redis.
const sourceName = "user_script"

func compile(source string, log *scriptLog) (code *lua.FunctionProto, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			log.recovered(cause)
			err = fmt.Errorf("%s: %v", sourceName, cause)
		}
	}()
	block, err := parse.Parse(strings.NewReader(source), sourceName) // does not recurse
	if bad, ok := errors.AsType[*parse.Error](err); ok {
		if bad.Pos.Line == parse.EOF {
			bad.Pos.Line = 1 + strings.Count(source, "\n")
			bad.Token = "<eof>"
		}
		err = fmt.Errorf("%s:%d: %s near '%s'", sourceName, bad.Pos.Line, bad.Message, bad.Token)
	}
	if err != nil {
		return nil, err
	}
	r := rewriter{constants: make(map[string]bool)}
	code, err = lua.Compile(r.block(block), sourceName)
	if err != nil {
		return nil, err
	}
	dropArgTables(code)
	return code, nil
}

// dropArgTables stops functions from copying "..." into the table "arg" of Lua 5.0, which nobody would pay for.
func dropArgTables(code *lua.FunctionProto) {
	code.IsVarArg &^= lua.VarArgNeedsArg
	for _, inner := range code.FunctionPrototypes {
		dropArgTables(inner)
	}
}

// setsGlobal says whether the code has an assignment to a global variable.
func setsGlobal(code *lua.FunctionProto) bool {
	const opcodeShift = 26
	return slices.ContainsFunc(code.FunctionPrototypes, setsGlobal) ||
		slices.ContainsFunc(code.Code, func(word uint32) bool { return int(word>>opcodeShift) == lua.OP_SETGLOBAL })
}

// rewriter changes a syntax tree so that it calls the operators. It panics if it rejects the tree.
// The names that it adds are in parentheses, so a script can neither use nor hide them.
type rewriter struct {
	nodes, depth, functions int
	constants               map[string]bool
}

func (r *rewriter) enter() {
	r.nodes++
	r.depth++
	switch {
	case r.depth > maxNesting:
		panic("chunk has too many syntax levels")
	case r.nodes > maxNodes:
		panic(fmt.Sprintf("more than %d statements and expressions", maxNodes))
	case r.functions > maxFunctions:
		panic(fmt.Sprintf("more than %d functions", maxFunctions))
	case len(r.constants) > maxConstants:
		panic(fmt.Sprintf("more than %d different names and constants", maxConstants))
	}
}

func (r *rewriter) leave() { r.depth-- }

// at gives a new node the lines of an old node.
func at[N ast.PositionHolder](old ast.PositionHolder, node N) N {
	node.SetLine(old.Line())
	node.SetLastLine(old.LastLine())
	return node
}

func variable(old ast.PositionHolder, name string) ast.Expr {
	return at(old, &ast.IdentExpr{Value: name})
}

// operator makes a call of one of the operators.
func operator(old ast.PositionHolder, name string, args ...ast.Expr) *ast.FuncCallExpr {
	oneValue(args[len(args)-1])
	return at(old, &ast.FuncCallExpr{Func: variable(old, name), Args: args, AdjustRet: true})
}

func statement(call *ast.FuncCallExpr) ast.Stmt {
	call.AdjustRet = false
	return at(call, &ast.FuncCallStmt{Expr: call})
}

// oneValue puts an expression in parentheses.
func oneValue(e ast.Expr) {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		e.AdjustRet = true
	case *ast.Comma3Expr:
		e.AdjustRet = true
	}
}

func hasManyValues(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		return !e.AdjustRet
	case *ast.Comma3Expr:
		return !e.AdjustRet
	}
	return false
}

// temporaries declares n local variables with the given values.
func temporaries(old ast.Stmt, n int, values []ast.Expr) (declaration ast.Stmt, variables []ast.Expr) {
	local := at(old, &ast.LocalAssignStmt{Exprs: values})
	for i := range n {
		local.Names = append(local.Names, fmt.Sprintf("(%d)", i))
		variables = append(variables, variable(old, local.Names[i]))
	}
	return local, variables
}

func (r *rewriter) block(block []ast.Stmt) (rewritten []ast.Stmt) {
	for _, s := range block {
		rewritten = append(rewritten, r.statement(s)...)
	}
	return rewritten
}

func (r *rewriter) statement(s ast.Stmt) []ast.Stmt {
	r.enter()
	defer r.leave()
	switch s := s.(type) {
	case *ast.AssignStmt:
		return r.assignment(s, s.Lhs, s.Rhs)
	case *ast.FuncDefStmt:
		target := s.Name.Func
		if target == nil {
			method := at(s, &ast.StringExpr{Value: s.Name.Method})
			target = at(s, &ast.AttrGetExpr{Object: s.Name.Receiver, Key: method})
			s.Func.ParList.Names = slices.Insert(s.Func.ParList.Names, 0, "self")
		}
		return r.assignment(s, []ast.Expr{target}, []ast.Expr{s.Func})
	case *ast.LocalAssignStmt:
		r.nodes += len(s.Names)
		// "local function f" sees itself, "local f = function" does not. The parser sets the last line of the first.
		if s.LastLine() != 0 {
			self := []ast.Expr{variable(s, s.Names[0])}
			declaration := at(s, &ast.LocalAssignStmt{Names: s.Names})
			return append([]ast.Stmt{declaration}, r.assignment(s, self, s.Exprs)...)
		}
		r.expressions(s.Exprs)
	case *ast.FuncCallStmt:
		s.Expr = r.expression(s.Expr)
	case *ast.DoBlockStmt:
		s.Stmts = r.block(s.Stmts)
	case *ast.WhileStmt:
		test := at(s, &ast.IfStmt{Condition: s.Condition, Else: []ast.Stmt{at(s, &ast.BreakStmt{})}})
		s.Condition = at(s, &ast.TrueExpr{})
		s.Stmts = r.loopBody(s, append([]ast.Stmt{test}, s.Stmts...))
	case *ast.RepeatStmt:
		s.Condition = r.expression(s.Condition)
		s.Stmts = r.loopBody(s, s.Stmts)
	case *ast.IfStmt:
		s.Condition = r.expression(s.Condition)
		s.Then = r.block(s.Then)
		s.Else = r.block(s.Else)
	case *ast.NumberForStmt:
		for _, e := range []*ast.Expr{&s.Init, &s.Limit, &s.Step} {
			if *e != nil {
				*e = operator(s, "(for)", r.expression(*e))
			}
		}
		s.Stmts = r.loopBody(s, s.Stmts)
	case *ast.GenericForStmt:
		// gopher-lua does not fill up to three values with nil, as in "for k in next, t".
		declaration, three := temporaries(s, 3, r.expressions(s.Exprs))
		s.Exprs = three
		s.Stmts = r.loopBody(s, s.Stmts)
		return []ast.Stmt{at(s, &ast.DoBlockStmt{Stmts: []ast.Stmt{declaration, s}})}
	case *ast.ReturnStmt:
		r.expressions(s.Exprs)
	case *ast.BreakStmt:
	default:
		panic("Lua 5.1 has no goto")
	}
	return []ast.Stmt{s}
}

// loopBody starts the body with an unused variable, which avoids two faults of gopher-lua.
//
// The body cannot start with a jump any more, and a backward jump to a jump is miscompiled.
// And "break" gives closures their own copy of a variable only if some closure uses a variable of the outermost
// block of the loop. So in a loop with closures, the unused variable is a closure that uses itself.
func (r *rewriter) loopBody(loop ast.Stmt, body []ast.Stmt) []ast.Stmt {
	before := r.functions
	body = r.block(body)
	value := []ast.Expr{at(loop, &ast.TrueExpr{})}
	declaration, unused := temporaries(loop, 1, value)
	if r.functions > before {
		r.functions++
		use := at(loop, &ast.ReturnStmt{Exprs: unused})
		value[0] = at(loop, &ast.FunctionExpr{ParList: &ast.ParList{}, Stmts: []ast.Stmt{use}})
	}
	return append([]ast.Stmt{declaration}, body...)
}

// assignment computes all tables, keys and values first, and then assigns from right to left.
// gopher-lua alone assigns too early, so that "a, b = b, a" loses a value.
func (r *rewriter) assignment(s ast.Stmt, targets, values []ast.Expr) []ast.Stmt {
	if len(targets) > maxNesting {
		panic("too many variables in an assignment")
	}
	var places []ast.Expr
	for _, target := range targets {
		if field, ok := target.(*ast.AttrGetExpr); ok {
			places = append(places, field.Object, field.Key)
		}
	}
	n := len(places)
	declaration, variables := temporaries(s, n+len(targets), r.expressions(append(places, values...)))
	block := []ast.Stmt{declaration}
	for i, target := range slices.Backward(targets) {
		value := variables[len(places)+i]
		if _, ok := target.(*ast.AttrGetExpr); ok {
			n -= 2
			block = append(block, statement(operator(s, "(set)", variables[n], variables[n+1], value)))
		} else {
			block = append(block, at(s, &ast.AssignStmt{Lhs: []ast.Expr{r.expression(target)}, Rhs: []ast.Expr{value}}))
		}
	}
	return []ast.Stmt{at(s, &ast.DoBlockStmt{Stmts: block})}
}

func (r *rewriter) expressions(list []ast.Expr) []ast.Expr {
	for i, e := range list {
		list[i] = r.expression(e)
	}
	return list
}

func (r *rewriter) expression(e ast.Expr) ast.Expr {
	r.enter()
	defer r.leave()
	switch e := e.(type) {
	case *ast.IdentExpr:
		r.constants[e.Value] = true
	case *ast.StringExpr:
		r.constants[e.Value] = true
	case *ast.NumberExpr:
		x, ok := parseNumber(e.Value)
		if !ok {
			panic(fmt.Sprintf("malformed number near '%s'", e.Value))
		}
		e.Value = strconv.FormatFloat(x, 'g', -1, 64) // gopher-lua reads 0010 as octal, and 1e999 as NaN
		r.constants[e.Value] = true
	case *ast.AttrGetExpr:
		e.Object = r.expression(e.Object)
		e.Key = r.expression(e.Key)
		if !isSmallKey(e.Key) {
			return operator(e, "(get)", e.Object, e.Key)
		}
	case *ast.TableExpr:
		return r.table(e)
	case *ast.FuncCallExpr:
		r.constants[e.Method] = true
		e.Func = r.expression(e.Func)
		e.Receiver = r.expression(e.Receiver)
		r.expressions(e.Args)
	case *ast.LogicalOpExpr:
		e.Lhs = r.expression(e.Lhs)
		e.Rhs = r.expression(e.Rhs)
	case *ast.RelationalOpExpr:
		e.Lhs = r.expression(e.Lhs)
		e.Rhs = r.expression(e.Rhs)
		_, withNumber := e.Rhs.(*ast.NumberExpr)
		mayOrderStrings := !withNumber && strings.ContainsAny(e.Operator, "<>")
		if mayOrderStrings {
			e.Lhs = operator(e, "(compared)", e.Lhs)
		}
	case *ast.StringConcatOpExpr:
		return operator(e, "(..)", r.expressions(concatenated(e))...)
	case *ast.ArithmeticOpExpr:
		e.Lhs = r.expression(e.Lhs)
		e.Rhs = r.expression(e.Rhs)
		if e.Operator == "%" {
			return operator(e, "(%)", e.Lhs, e.Rhs)
		}
	case *ast.UnaryMinusOpExpr:
		e.Expr = r.expression(e.Expr)
	case *ast.UnaryNotOpExpr:
		e.Expr = r.expression(e.Expr)
	case *ast.UnaryLenOpExpr:
		e.Expr = r.expression(e.Expr)
	case *ast.FunctionExpr:
		r.functions++
		e.Stmts = r.block(e.Stmts)
		return operator(e, "(function)", e)
	}
	return e
}

// concatenated lists the operands of a .. b .. c.
func concatenated(e ast.Expr) (operands []ast.Expr) {
	for {
		pair, ok := e.(*ast.StringConcatOpExpr)
		if !ok {
			return append(operands, e)
		}
		operands = append(operands, pair.Lhs)
		e = pair.Rhs
	}
}

// isSmallKey says whether a key is a constant that gopher-lua can look up cheaply and without storedKey.
func isSmallKey(key ast.Expr) bool {
	switch key := key.(type) {
	case *ast.StringExpr:
		return len(key.Value) <= 64
	case *ast.NumberExpr:
		x, _ := parseNumber(key.Value)
		return x <= maxList
	}
	return false
}

// table turns {a, [k] = v, f()} into (table)({[(key)(k)] = v, a}, 1, f()).
// gopher-lua loses items if a field or a call follows the 50th item, so neither stays there.
func (r *rewriter) table(e *ast.TableExpr) ast.Expr {
	var fields, items []*ast.Field
	var rest []ast.Expr
	for i, f := range e.Fields {
		f.Value = r.expression(f.Value)
		isLastItem := f.Key == nil && i == len(e.Fields)-1
		if isLastItem && hasManyValues(f.Value) {
			rest = append(rest, f.Value)
			e.Fields = e.Fields[:i]
			break
		}
		oneValue(f.Value)
		if f.Key == nil {
			items = append(items, f)
		} else {
			f.Key = operator(e, "(key)", r.expression(f.Key))
			fields = append(fields, f)
		}
	}
	if len(items) >= lua.FieldsPerFlush {
		e.Fields = slices.Concat(fields, items)
	}
	call := operator(e, "(table)", e, at(e, &ast.NumberExpr{Value: strconv.Itoa(len(items))}))
	call.Args = append(call.Args, rest...)
	return call
}
