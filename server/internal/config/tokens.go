package config

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"

	"github.com/jatah-io/jatah/internal/frontend/auth"
	"github.com/jatah-io/jatah/internal/lib/decode"
	"github.com/jatah-io/jatah/internal/lib/errtext"
)

const tokenForm = `{name: web, role: take, token: "..."}`

// tokensFile is the file that tokens_file names.
type tokensFile struct {
	Tokens []tokenEntry `yaml:"tokens" noun:"a token" format:"tokens"`
}

// tokenEntry has either Token or SHA256.
type tokenEntry struct {
	Name   string       `yaml:"name,required" format:"short_name" want:"a name for the caller in the log"`
	Roles  []string     `yaml:"role,required,single,nonempty" format:"role"`
	Token  *clearToken  `yaml:"token" want:"24 to 256 letters and digits"`
	SHA256 *tokenDigest `yaml:"sha256" want:"64 hexadecimal digits"`
	Limits []string     `yaml:"limits,nonempty" want:"names of limits"`
}

// tokensFileFields makes the whole file secret, because a token may stand in the wrong field.
var tokensFileFields = func() *decode.Field {
	root := decode.Compile[tokensFile]("", formats())
	root.Secret = true
	root.Want = "a list of tokens under `tokens:`, each as in - " + tokenForm
	return root
}()

// Check implements [decode.Checker].
func (*tokenEntry) Check(cur decode.Cursor) {
	if cur.Valid() && cur.Has("token") == cur.Has("sha256") {
		cur.Report("needs either `token: ` or `sha256: ` with its digest")
	}
}

func checkRole(name string) error {
	if _, known := auth.ParseRole(name); !known {
		return errors.New("must be take, read or admin, or a list of them")
	}
	return nil
}

// clearToken is the digest of a token that is written in clear text.
type clearToken [sha256.Size]byte

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *clearToken) UnmarshalText(text []byte) error {
	digest, err := auth.DigestToken(string(text))
	if err != nil {
		return errors.New(errtext.Message(err))
	}
	*t = digest
	return nil
}

// tokenDigest is the digest of a token that is written in hexadecimal.
type tokenDigest [sha256.Size]byte

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *tokenDigest) UnmarshalText(text []byte) error {
	digest, err := hex.DecodeString(string(text))
	if err != nil || len(digest) != len(d) {
		return errors.New("must be 64 hexadecimal digits: printf %s TOKEN | sha256sum")
	}
	*d = tokenDigest(digest)
	return nil
}

// token converts a valid entry.
func (e *tokenEntry) token() auth.Token {
	token := auth.Token{Name: e.Name, Limits: e.Limits}
	if e.Token != nil {
		token.Digest = *e.Token
	} else {
		token.Digest = *e.SHA256
	}
	for _, name := range e.Roles {
		role, _ := auth.ParseRole(name) // checkRole has checked it
		token.Roles |= role
	}
	return token
}

// readTokens sets cfg.Tokens from the content of tokens_file.
func (l *loader) readTokens(file credentialFile) {
	name := l.cfg.TokensFile
	if !l.wasRead(tokensFilePath, file, "create it with tokens: ["+tokenForm+"]") {
		return
	}
	before := len(l.problems)
	root := l.parseYAML(Document{Name: name, Data: file.data})
	var content tokensFile
	if root.Given() {
		root.Decode(tokensFileFields, &content)
	}
	if len(l.problems) > before {
		return
	}
	var tokens []auth.Token
	hasClearText := false
	for _, entry := range content.Tokens {
		tokens = append(tokens, entry.token())
		hasClearText = hasClearText || entry.Token != nil
	}
	if hasClearText && file.worldReadable {
		l.warn("%s: every user of this machine can read the tokens in it: run chmod o-r, or store only their sha256",
			name)
	}
	var err error
	l.cfg.Tokens, err = auth.NewTokens(tokens...)
	list := root.Field("tokens")
	switch {
	case err == nil:
	case list.Given():
		list.ReportName("%s", errtext.Message(err))
	default:
		l.problem(startOf(name), "tokens", "%s", errtext.Message(err))
	}
}
