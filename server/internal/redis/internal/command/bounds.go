package command

import "strings"

// The names under which Unsupported counts calls that exceeded a bound. The doctor has advice for each.
const (
	ScriptBounds  = "SCRIPT_BOUNDS"
	keyBounds     = "KEY_BOUNDS"
	valueBounds   = "VALUE_BOUNDS"
	requestBounds = "REQUEST_BOUNDS"
	replyBounds   = "REPLY_BOUNDS"
	memoryBounds  = "MEMORY_BOUNDS"
)

// boundErrors recognizes a bound by the beginning of its error reply, because a reply has nothing but its text.
var boundErrors = []struct{ prefix, bound string }{
	{"ERR the key is longer", keyBounds},
	{"ERR the value would be larger", valueBounds},
	{"ERR the command or transaction is larger", requestBounds},
	{"ERR the transaction would read", requestBounds},
	{"ERR the pattern takes too long", requestBounds},
	{"ERR Protocol error: invalid bulk length", requestBounds},
	{"ERR Protocol error: invalid multibulk length", requestBounds},
	{"ERR the reply would be larger", replyBounds},
	{ErrManyKeys, replyBounds},
	{ErrMemory, memoryBounds},
	{"ERR the script has", ScriptBounds},
	{"ERR the compiled script takes", ScriptBounds},
	{"ERR Error compiling script (new function): user_script: more than", ScriptBounds},
}

// AddError counts an error reply if it is that of a bound. Call it where the error arises, because a script can catch
// the error, and a transaction nests it in its reply.
func (u *Unsupported) AddError(text string) {
	for _, e := range boundErrors {
		if strings.HasPrefix(text, e.prefix) {
			u.AddBound(e.bound)
			return
		}
	}
}

// AddBound counts a call that exceeded a bound.
func (u *Unsupported) AddBound(bound string) {
	if u == nil {
		return
	}
	u.Total.Add(1)
	if _, due := u.count(bound); due {
		u.Logger.Warn("a call exceeded a bound of the Redis port; a limiter that hides the error may admit "+
			"everything, so run jatah doctor", "bound", bound)
	}
}
