package redis

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/jatah-io/jatah/server/internal/redis/internal/command"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

const (
	// redisVersion is what clients are told. They choose their commands by it, and INCREX came with this version.
	redisVersion = "8.8.0"
	// maxName is the longest name of a client, in bytes.
	maxName = 1024
)

// checkAccess authorizes a new connection, and does so again after Server.SetAuth.
func (c *conn) checkAccess() {
	auth := c.server.auth.Load()
	if auth == c.auth {
		return
	}
	lackedToken := c.auth != nil && !c.authorized
	c.auth = auth
	if check := *auth; check != nil {
		if c.authorized && check(c.password) != nil {
			c.drop(errNoAuth) // clients send their password only when they connect
		}
		return
	}
	switch {
	case lackedToken: // client certificates may have taken the place of the tokens
		c.drop(errNoAuth)
	case !c.isLocal():
		c.drop("DENIED This port has no tokens, so it serves only clients on its own machine. Set tokens_file.")
	default:
		c.authorize()
	}
}

func (c *conn) isLocal() bool {
	tcp, ok := c.socket.RemoteAddr().(*net.TCPAddr)
	return !ok || tcp.IP.IsLoopback()
}

func (c *conn) authorize() {
	if !c.authorized {
		c.authorized = true
		c.readUntil(time.Time{})
	}
}

// login checks a password, and answers a wrong one. Tokens have no user names, so any name will do.
func (c *conn) login(password []byte) bool {
	if auth := *c.auth; auth != nil {
		if err := auth(string(password)); err != nil {
			c.warn("the Redis port rejected a password", "reason", err)
			c.fail("WRONGPASS invalid username-password pair or user is disabled. Reason: " + err.Error())
			return false
		}
		c.socket.Identify(string(password))
	}
	c.password = string(password[:min(len(password), firstBuffer)])
	c.authorize()
	return true
}

func (c *conn) authCommand(args [][]byte) {
	switch {
	case len(args) > 3:
		c.fail(errSyntax)
	case len(args) == 2 && *c.auth == nil:
		c.fail("ERR AUTH <password> called without any password configured for the default user. " +
			"Are you sure your configuration is correct?")
	default:
		if c.login(args[len(args)-1]) {
			c.ok(nil)
		}
	}
}

// greeting is the arguments of HELLO [version [AUTH user password] [SETNAME name]]. Missing ones are zero.
type greeting struct {
	version        int64
	password, name []byte
}

func parseHello(args [][]byte) (g greeting, errorText string) {
	if len(args) == 1 {
		return g, ""
	}
	version, ok := resp.ParseInt(args[1])
	if !ok {
		return g, "ERR Protocol version is not an integer or out of range"
	}
	g.version = version
	if g.version != 2 && g.version != 3 {
		return g, "NOPROTO unsupported protocol version"
	}
	for rest := args[2:]; len(rest) > 0; {
		switch {
		case is(rest[0], "auth") && len(rest) >= 3:
			g.password = rest[2]
			rest = rest[3:]
		case is(rest[0], "setname") && len(rest) >= 2:
			g.name = rest[1]
			rest = rest[2:]
		default:
			return g, fmt.Sprintf("ERR Syntax error in HELLO option '%.64s'", rest[0])
		}
	}
	return g, checkName(g.name)
}

func (c *conn) hello(args [][]byte) {
	g, text := parseHello(args)
	if text != "" {
		c.fail(text)
		return
	}
	if g.password != nil {
		if !c.login(g.password) {
			return
		}
	}
	if !c.authorized {
		c.fail("NOAUTH HELLO must be called with the client already authenticated. Send HELLO 3 AUTH default TOKEN.")
		return
	}
	if g.name != nil {
		c.name = string(g.name)
	}
	if g.version != 0 {
		c.setRESP3(g.version == 3)
	}
	c.reply(pairs{
		"server", "redis", "version", redisVersion, "proto", c.protocol(), "id", c.id,
		"mode", "standalone", "role", "master", "modules", list{},
	})
}

func (c *conn) protocol() int {
	if c.out.RESP3 {
		return 3
	}
	return 2
}

func (c *conn) setRESP3(on bool) {
	c.drain() // earlier commands are answered in the old protocol
	c.out.RESP3 = on
}

func (c *conn) reset([][]byte) {
	c.setRESP3(false)
	c.setDatabase(0)
	c.multi.end()
	c.name = ""
	c.password = ""
	c.authorized = *c.auth == nil
	c.wouldCache = false
	c.out.Status("RESET")
}

func (c *conn) quit([][]byte) {
	c.ok(nil)
	c.closing = true
}

func (c *conn) ok([][]byte) { c.out.Status("OK") }

func (c *conn) ping(args [][]byte) {
	switch len(args) {
	case 1:
		c.out.Status("PONG")
	case 2:
		c.out.Bulk(args[1])
	default:
		c.fail(errArity("ping"))
	}
}

func (c *conn) selectCommand(args [][]byte) {
	db, text := command.Database(args[1])
	if text != "" {
		c.fail(text)
		return
	}
	c.setDatabase(db)
	c.ok(nil)
}

// setDatabase lets the earlier commands run first, because a request to an owner has one database.
func (c *conn) setDatabase(db int) {
	if db != c.db {
		c.drain()
		c.db = db
	}
}

func (c *conn) role([][]byte) { c.reply(list{"master", 0, list{}}) }

func (c *conn) time([][]byte) {
	now := time.Now()
	c.reply(list{strconv.FormatInt(now.Unix(), 10), strconv.Itoa(now.Nanosecond() / 1000)})
}

var clientCommands = subcommands{
	"id":                  {2, func(c *conn, _ [][]byte) { c.out.Int(c.id) }},
	"info":                {2, (*conn).clientInfo},
	"getname":             {2, (*conn).getName},
	"setname":             {3, (*conn).setName},
	"setinfo":             {4, (*conn).setInfo},
	"maint_notifications": {-3, (*conn).ok}, // the port never sends any
	"no-evict":            {3, (*conn).ok},
	"no-touch":            {3, (*conn).ok},
	"tracking":            {-3, (*conn).tracking},
	"caching":             {3, (*conn).caching},
}

// tracking accepts the modes in which a client caches nothing by default. rueidis and valkey-go connect with OPTIN.
func (c *conn) tracking(args [][]byte) {
	off := len(args) == 3 && is(args[2], "off")
	optIn := len(args) == 4 && is(args[2], "on") && is(args[3], "optin")
	if off || optIn {
		c.ok(nil)
		return
	}
	c.server.unsupported.Add(args[:2]...)
	c.fail(errCaching)
}

// caching fails, and so does the next command with keys.
// Clients ignore the first error, and would cache a value that the port never invalidates.
func (c *conn) caching(args [][]byte) {
	c.server.unsupported.Add(args[:2]...)
	c.wouldCache = true
	c.fail(errCaching)
}

func (c *conn) clientInfo([][]byte) {
	c.out.Verbatim(fmt.Sprintf("id=%d addr=%s laddr=%s name=%s db=%d resp=%d\n",
		c.id, c.socket.RemoteAddr(), c.socket.LocalAddr(), c.name, c.db, c.protocol()))
}

func (c *conn) getName([][]byte) {
	if c.name == "" {
		c.out.Null()
		return
	}
	c.out.String(c.name)
}

func (c *conn) setName(args [][]byte) {
	if text := checkName(args[2]); text != "" {
		c.fail(text)
		return
	}
	c.name = string(args[2])
	c.ok(nil)
}

func checkName(name []byte) (errorText string) {
	switch {
	case len(name) > maxName:
		return fmt.Sprintf("ERR Client names cannot be longer than %d bytes.", maxName)
	case slices.ContainsFunc(name, func(b byte) bool { return b < '!' || b > '~' }):
		return "ERR Client names cannot contain spaces, newlines or special characters."
	}
	return ""
}

func (c *conn) setInfo(args [][]byte) {
	if !is(args[2], "lib-name") && !is(args[2], "lib-ver") {
		c.fail(fmt.Sprintf("ERR Unrecognized option '%.64s'", args[2]))
		return
	}
	c.ok(nil)
}
