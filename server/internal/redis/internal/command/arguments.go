package command

import "github.com/jatah-io/jatah/server/internal/redis/internal/resp"

// arguments reads the arguments of a command from left to right, and keeps the first error.
type arguments struct {
	command string
	rest    [][]byte
	err     string
}

func (a *arguments) failed() bool { return a.err != "" }

func (a *arguments) fail(errorText string) {
	if !a.failed() {
		a.err = errorText
	}
}

// failIf says whether the command has failed, by this condition or earlier.
func (a *arguments) failIf(condition bool, errorText string) bool {
	if condition {
		a.fail(errorText)
	}
	return a.failed()
}

// checkArity is for rules about the number of arguments that Command.Arity cannot express.
func (a *arguments) checkArity(right bool) {
	if !right {
		a.fail(errArity(a.command))
	}
}

// more says that arguments are left and no error has occurred.
func (a *arguments) more() bool { return len(a.rest) > 0 && !a.failed() }

// next takes an argument. The result is never nil, so nil can stand for an option that was not given.
func (a *arguments) next() (arg []byte) {
	if !a.failIf(len(a.rest) == 0, errSyntax) {
		arg = a.rest[0]
		a.rest = a.rest[1:]
	}
	if arg == nil {
		return []byte{}
	}
	return arg
}

// accept takes the next argument if it is the given word, in any case.
func (a *arguments) accept(word string) bool {
	if len(a.rest) == 0 || len(a.rest[0]) != len(word) {
		return false
	}
	for i, b := range a.rest[0] {
		if lower(b) != word[i] {
			return false
		}
	}
	a.rest = a.rest[1:]
	return true
}

// flag is like accept, and sets *given if the word was there.
func (a *arguments) flag(word string, given *bool) bool {
	found := a.accept(word)
	if found {
		*given = true
	}
	return found
}

// flagOnce is like flag, but does not take the word a second time.
func (a *arguments) flagOnce(word string, given *bool) bool { return !*given && a.flag(word, given) }

func (a *arguments) nextInt() int64 { return a.integer(a.next(), errInteger) }

// optionalCount takes the number of entries to pop, which is 1 by default.
func (a *arguments) optionalCount() (count int64, given bool) {
	if !a.more() {
		return 1, false
	}
	const errCount = "ERR value is out of range, must be positive"
	n := a.integer(a.next(), errCount)
	a.failIf(n < 0, errCount)
	return max(n, 0), true
}

func (a *arguments) integer(text []byte, errorText string) int64 {
	n, ok := resp.ParseInt(text)
	a.failIf(!ok, errorText)
	return n
}

func lower(b byte) byte {
	if 'A' <= b && b <= 'Z' {
		return b + 'a' - 'A'
	}
	return b
}
