package config

import (
	"regexp"
	"slices"
	"strings"
)

const variablePrefix = "JATAH_"

// Variable is the name of the environment variable of a field.
func Variable(path string) string {
	return variablePrefix + strings.ToUpper(strings.ReplaceAll(path, ".", "_"))
}

// serviceLink matches the variables that Kubernetes and Docker set for a service named jatah or jatah-something. A node
// must ignore them, or it could not start there.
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

var ofClients = []string{ClientAddr, ClientToken, ClientTokenFile, ClientCA, ClientCert, ClientKey}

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
		case slices.Contains(ofClients, name):
			l.mistakable = l.mistakable || name == ClientTokenFile
		case serviceLink.MatchString(name):
		default:
			l.problem(at, "", "%s", unknownVariable(name, names))
		}
	}
}

// checkTokenNames refuses JATAH_TOKEN_FILE without tokens_file. The user may have meant JATAH_TOKENS_FILE, and the node
// would be open.
func (l *loader) checkTokenNames() {
	if l.mistakable && l.cfg.TokensFile == "" {
		l.problem(place{layer: inEnvironment, source: ClientTokenFile}, "", "is the token that commands such as "+
			"`jatah take` send: unset it here, and use %s for the tokens that a node accepts", Variable(tokensFilePath))
	}
}

func unknownVariable(name string, known []string) string {
	// The common prefix says nothing about how much of the word is right.
	trimmed := make([]string, len(known))
	for i, k := range known {
		trimmed[i] = strings.TrimPrefix(k, variablePrefix)
	}
	word := strings.TrimPrefix(name, variablePrefix)
	if near := nearest(word, trimmed); near != "" {
		return "is not a setting: did you mean " + variablePrefix + near + "?"
	}
	// JATAH_JOIN for JATAH_CLUSTER_JOIN.
	if slices.Contains(trimmed, "CLUSTER_"+word) {
		return "is not a setting: did you mean " + variablePrefix + "CLUSTER_" + word + "?"
	}
	return "is not a setting; there are " + strings.Join(known, ", ")
}
