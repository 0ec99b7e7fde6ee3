package config

import (
	"regexp"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/userinput"
)

const variablePrefix = "JATAH_"

// Variable is the name of the environment variable of a field.
func Variable(path string) string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(path, ".", "_"))
}

// serviceLink matches the variables that Kubernetes and Docker set for a service named jatah or jatah-something. A node
// ignores them without a warning.
var serviceLink = regexp.MustCompile(
	`^JATAH_(\w+_)?(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$`)

// These variables are for commands that call a node. serve ignores them.
const (
	ClientAddr      = variablePrefix + "ADDR"
	ClientToken     = variablePrefix + "TOKEN"
	ClientTokenFile = variablePrefix + "TOKEN_FILE"
	ClientCA        = variablePrefix + "CA"
	ClientCert      = variablePrefix + "CERT"
	ClientKey       = variablePrefix + "KEY"
)

var clientVariables = []string{ClientAddr, ClientToken, ClientTokenFile, ClientCA, ClientCert, ClientKey}

// readEnvironment reads the JATAH_ variables in alphabetical order. An empty variable counts as not set, because
// templates omit values that way.
func (l *loader) readEnvironment(environ []string) {
	paths := map[string]string{Variable(limitsPath): limitsPath}
	names := []string{Variable(limitsPath)}
	for _, f := range nodeFields {
		paths[Variable(f.path)] = f.path
		names = append(names, Variable(f.path))
	}
	for _, entry := range slices.Sorted(slices.Values(environ)) {
		name, value, _ := strings.Cut(entry, "=")
		value = strings.TrimSpace(value) // files of variables and mounted secrets often leave a space or a line end
		if !strings.HasPrefix(name, variablePrefix) || value == "" {
			continue
		}
		at := place{layer: inEnvironment, source: name}
		path, known := paths[name]
		switch {
		case known:
			l.setText(at, path, value)
		case name == ClientTokenFile:
			l.hasClientTokenFile = true
		case slices.Contains(clientVariables, name), serviceLink.MatchString(name):
		default:
			l.warn("%s is not a setting and is ignored: %s", name, suggestVariable(name, names))
		}
	}
}

// checkTokenVariables rejects JATAH_TOKEN_FILE without tokens_file. The user may have meant JATAH_TOKENS_FILE, and the
// node would be open.
func (l *loader) checkTokenVariables() {
	if l.hasClientTokenFile && l.cfg.TokensFile == "" {
		l.problem(place{layer: inEnvironment, source: ClientTokenFile}, "", "is the token that commands such as "+
			"`jatah take` send: unset it here, and use %s for the tokens that a node accepts", Variable(tokensFilePath))
	}
}

func suggestVariable(name string, known []string) string {
	// The common prefix says nothing about how much of the word is right.
	trimmed := make([]string, len(known))
	for i, k := range known {
		trimmed[i] = strings.TrimPrefix(k, variablePrefix)
	}
	word := strings.TrimPrefix(name, variablePrefix)
	if near := userinput.Nearest(word, trimmed); near != "" {
		return "did you mean " + variablePrefix + near + "?"
	}
	// JATAH_JOIN for JATAH_CLUSTER_JOIN, and JATAH_REDIS for JATAH_REDIS_BIND.
	for _, whole := range []string{"CLUSTER_" + word, word + "_BIND"} {
		if slices.Contains(trimmed, whole) {
			return "did you mean " + variablePrefix + whole + "?"
		}
	}
	return "docs/reference/configuration.md lists the variables"
}
