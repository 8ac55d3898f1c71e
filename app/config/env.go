package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"jetway/internal/problem"
)

// VariablesFile returns the path of the file "environment" beside a configuration.
func VariablesFile(path string) string { return filepath.Join(filepath.Dir(path), "environment") }

// variablesOf returns the variables of a configuration: those of the process, and then those of the file "environment" beside
// it. systemd passes that file on only when it starts the service, so a reload and the commands would lack them.
func variablesOf(path string) func(string) (string, bool) {
	return variablesOrError(path, new(error))
}

// variablesOrError is variablesOf. It sets unread if a variable may be in the file, but the system has failed to read that.
func variablesOrError(path string, unread *error) func(string) (string, bool) {
	inFile := sync.OnceValue(func() map[string]string {
		file := VariablesFile(path)
		data, err := readSmallFile(file) // it can be missing, or only for root
		if _, ok := errors.AsType[syscall.Errno](err); ok {
			*unread = fmt.Errorf("%q %w", file, err)
		}
		return parseVariables(string(data))
	})
	return func(name string) (string, bool) {
		value, ok := os.LookupEnv(name)
		if !ok {
			value, ok = inFile()[name]
		}
		return value, ok
	}
}

// parseVariables reads lines of NAME=VALUE as systemd reads an EnvironmentFile, so that the service and the commands get the
// same values. It leaves out a line whose quote never ends.
func parseVariables(text string) map[string]string {
	all := map[string]string{}
	for text != "" {
		line, nextLines, _ := strings.Cut(text, "\n")
		if name, _, found := strings.Cut(line, "="); found && isVariableName(strings.TrimSpace(name)) {
			if value, rest, ok := cutVariableValue(text[len(name)+1:]); ok {
				all[strings.TrimSpace(name)], nextLines = value, rest
			}
		}
		text = nextLines
	}
	return all
}

// cutVariableValue returns the value with which s begins, and the lines after it. Quotes count only before all other text.
func cutVariableValue(s string) (value, rest string, ok bool) {
	var b []byte
	var quote byte
	isPlain, size, i := false, 0, 0 // size is without the blanks at the end
	for ; i < len(s) && (quote != 0 || s[i] != '\n'); i++ {
		switch c := s[i]; {
		case quote != 0 && c == quote:
			quote = 0
		case c == '\\' && (quote == 0 || quote == '"' && i+1 < len(s) && strings.IndexByte("\"\\`$\n", s[i+1]) >= 0):
			if i++; i < len(s) && s[i] != '\n' {
				b = append(b, s[i])
			}
			isPlain, size = quote == 0, len(b)
		case quote == 0 && !isPlain && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && (c == ' ' || c == '\t' || c == '\r'):
			if isPlain {
				b = append(b, c)
			}
		default:
			b = append(b, c)
			isPlain, size = quote == 0, len(b)
		}
	}
	return string(b[:size]), s[min(i+1, len(s)):], quote == 0
}

// expandVariables replaces ${NAME} and ${NAME:-default} in a value. YAML is
// already parsed, so a variable cannot change the structure. "$${" becomes
// "${"; any other "$" stays. As in a shell, the default also replaces an empty
// variable.
func expandVariables(s string, env func(string) (string, bool)) (text string, expanded bool, err *problem.Expected) {
	var b strings.Builder
	for {
		i := strings.Index(s, "${")
		if i < 0 {
			b.WriteString(s)
			return b.String(), expanded, nil
		}
		if i > 0 && s[i-1] == '$' {
			b.WriteString(s[:i-1] + "${")
			s = s[i+2:]
			continue
		}
		b.WriteString(s[:i])
		inside, rest, closed := strings.Cut(s[i+2:], "}")
		name, standard, hasDefault := strings.Cut(inside, ":-")
		switch v, set := lookupVariable(name, env); {
		case !closed || !isVariableName(name):
			return "", false, &problem.Expected{What: quoteValue(s[i:]) + " is not a variable", Want: "${NAME} or ${NAME:-default}, or $${ for the two characters"}
		case hasDefault && v == "":
			b.WriteString(standard)
		case !set:
			return "", false, &problem.Expected{What: "variable " + quote(name) + " is not set", Want: "a value in the environment, or ${" + name +
				":-default}, or a line " + name + `=VALUE in a readable file "environment" beside this one`}
		default:
			b.WriteString(v)
		}
		expanded, s = true, rest
	}
}

// hasBraceInDefault reports whether a value has something like ${A:-${B}}, which a shell would read otherwise.
func hasBraceInDefault(s string) bool {
	for part := range strings.SplitSeq(strings.ReplaceAll(s, "$${", ""), "}") {
		if _, inside, _ := strings.Cut(part, "${"); strings.Contains(inside, "{") {
			return true
		}
	}
	return false
}

func lookupVariable(name string, env func(string) (string, bool)) (string, bool) {
	if env == nil || !isVariableName(name) {
		return "", false
	}
	return env(name)
}

func isVariableName(s string) bool {
	for i, c := range []byte(s) {
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c == '_' || c >= '0' && c <= '9' && i > 0) {
			return false
		}
	}
	return s != ""
}

// escapeVariables is the inverse of expandVariables for a value without
// variables.
func escapeVariables(s string) string { return strings.ReplaceAll(s, "${", "$${") }

func unescapeVariables(s string) string { return strings.ReplaceAll(s, "$${", "${") }

// expandedValue is a value that comes from the environment, and the key that has
// it.
type expandedValue struct{ key, value string }

// environment has what a configuration took from the environment, so that nobody
// shows it and no program gets it without need.
type environment struct {
	lookup func(string) (string, bool)
	// written maps values to their text in the file, such as "${NAME}".
	written map[expandedValue]string
	// variables has the names of all variables, except common ones. It is true for
	// those in a key that can have a secret.
	variables map[string]bool
	// inText has the names of all variables that the text uses.
	inText map[string]bool
	// late has those without a value that a reload has added to the text.
	late []string
}

func newEnvironment(lookup func(string) (string, bool)) environment {
	return environment{lookup, map[expandedValue]string{}, map[string]bool{}, map[string]bool{}, nil}
}

// isCommonVariable reports whether every program needs this variable, and no
// secret is in it.
func isCommonVariable(name string) bool {
	switch name {
	case "PATH", "HOME", "USER", "LOGNAME", "SHELL", "HOSTNAME", "PWD", "LANG", "TZ", "TMPDIR":
		return true
	}
	return strings.HasPrefix(name, "LC_")
}

// add records a value of a key that was written as raw, and the variables in raw.
func (e *environment) add(key, value, raw string) {
	e.written[expandedValue{key, value}] = raw
	for _, after := range strings.Split(raw, "${")[1:] {
		name, _, _ := strings.Cut(after, "}")
		if name, _, _ = strings.Cut(name, ":-"); !isVariableName(name) {
			continue
		}
		if e.inText[name] = true; !isCommonVariable(name) {
			e.variables[name] = e.variables[name] || canHaveSecret(key) || key == "replace_full_path" && isInQuery(name, raw)
		}
	}
}

// notOfProcess returns the names of the variables in the text that have their value from the file "environment", or their default.
func (e *environment) notOfProcess() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(e.inText)) {
		if _, isSet := os.LookupEnv(name); !isSet {
			names = append(names, name)
		}
	}
	return names
}

func (e *environment) has(name string) bool {
	_, has := lookupVariable(name, e.lookup)
	return has
}

// hasValue reports whether a variable keeps its default from counting.
func (e *environment) hasValue(name string) bool {
	value, _ := lookupVariable(name, e.lookup)
	return value != ""
}

// addCredentials records the variables in which Jetway itself looks for its credentials
// at AWS.
func (e *environment) addCredentials() {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_CONTAINER_AUTHORIZATION_TOKEN"} {
		e.variables[name] = true
	}
}

// canHaveSecret reports whether users put secrets into keys with this name.
func canHaveSecret(key string) bool {
	return isSecretKey(key) || slices.Contains([]string{"command", "start", "stop", "list", "environment", "url"}, key)
}

// isInQuery reports whether a variable stands behind the question mark of a path.
func isInQuery(name, raw string) bool {
	_, query, _ := strings.Cut(raw, "?")
	return strings.Contains(query, "${"+name)
}

// secretSizeMin is the length of the shortest value that HideSecrets replaces.
// Shorter ones are also parts of other words.
const secretSizeMin = 6

// HideSecrets returns a function that replaces secrets from the environment in a
// text, such as a log line, by their variables.
func (c *Config) HideSecrets() func(string) string {
	type secret struct{ value, variable string }
	var secrets []secret
	for name, isSecret := range c.environment.variables {
		value, _ := lookupVariable(name, c.environment.lookup)
		if !isSecret || len(value) < secretSizeMin {
			continue
		}
		secrets = append(secrets, secret{value, "${" + name + "}"})
		if quoted := strconv.Quote(value); quoted[1:len(quoted)-1] != value { // in JSON
			secrets = append(secrets, secret{quoted[1 : len(quoted)-1], "${" + name + "}"})
		}
	}
	slices.SortStableFunc(secrets, func(a, b secret) int { // the longest first: one can contain another
		return cmp.Or(cmp.Compare(len(b.value), len(a.value)), strings.Compare(a.variable, b.variable))
	})
	var pairs []string
	for _, s := range secrets {
		pairs = append(pairs, s.value, s.variable)
	}
	return strings.NewReplacer(pairs...).Replace
}

// withheld returns the names of the variables that programs do not get.
func (e *environment) withheld() []string { return slices.Sorted(maps.Keys(e.variables)) }

// withoutLiterals returns the variable that a secret consists of, such as
// "${NAME}". A secret that is in the file itself, in whole or in part, is masked.
func withoutLiterals(raw string) string {
	inside, ok := strings.CutPrefix(raw, "${")
	name, rest, closed := strings.Cut(inside, "}")
	name, _, _ = strings.Cut(name, ":-")
	if !ok || !closed || rest != "" || !isVariableName(name) {
		return maskedText
	}
	return "${" + name + "}"
}

// onlyVariables masks the defaults of the variables in a secret, and the text beside them, except a scheme such as "Bearer ".
func onlyVariables(raw string) string {
	var b strings.Builder
	for {
		end := strings.Index(strings.ReplaceAll(raw, "$${", "***")+"${", "${")
		text, rest := raw[:end], raw[end:]
		if isScheme := b.Len() == 0 && slices.Contains([]string{"bearer ", "basic ", "token "}, strings.ToLower(text)); text != "" && !isScheme {
			text = maskedText
		}
		if b.WriteString(text); rest == "" {
			return b.String()
		}
		variable, after, _ := strings.Cut(rest, "}")
		if name, standard, _ := strings.Cut(variable, ":-"); standard != "" {
			variable = name + ":-" + maskedText
		}
		b.WriteString(variable + "}")
		raw = after
	}
}

// withoutQuery masks the values in the query of a URL, but not those that are variables. Without all, it masks only those whose
// names say that they are secret, and that have no placeholder.
func withoutQuery(raw string, all bool) string {
	address, query, _ := strings.Cut(raw, "?")
	if query == "" {
		return raw
	}
	parameters := strings.Split(query, "&")
	for i, p := range parameters {
		begin := strings.IndexByte(p, '=') + 1
		if isSecret := isSecretParameter(strings.TrimSuffix(p[:begin], "=")); all || isSecret && !strings.Contains(p, "{") {
			parameters[i] = p[:begin] + withoutLiterals(p[begin:])
		} else if isSecret && strings.Contains(p, "${") {
			parameters[i] = p[:begin] + onlyVariables(p[begin:])
		}
	}
	return address + "?" + strings.Join(parameters, "&")
}

// withoutPassword masks the password of a URL, unless it is a variable.
func withoutPassword(raw string) string {
	at := regexp.MustCompile(`^(?:\$\{\w+:-)?[\w+.:-]+://[^/?:]*:([^/?]+)@`).FindStringSubmatchIndex(raw)
	if at == nil {
		return raw
	}
	return raw[:at[2]] + withoutLiterals(raw[at[2]:at[3]]) + raw[at[3]:]
}

// withoutPasswordOfDSN is withoutPassword for the other forms of a DSN: with "password=", and that of MySQL.
func withoutPasswordOfDSN(raw string) string {
	at := regexp.MustCompile(`(?i)(?:^|[ ;])(?:password|pwd) *= *('[^']*'|"[^"]*"|[^ ;]+)|^[^:/ ]+:(.+)@(?:tcp|unix)\(`).FindStringSubmatchIndex(raw)
	if at == nil {
		return raw
	}
	begin, end := max(at[2], at[4]), max(at[3], at[5]) // one of the groups has matched
	return raw[:begin] + withoutLiterals(raw[begin:end]) + raw[end:]
}

// isSecretKey reports whether the value of a key with this name must not be
// shown.
func isSecretKey(name string) bool {
	for _, word := range []string{"secret", "token", "password", "key", "dsn"} {
		if strings.Contains(name, word) {
			return true
		}
	}
	return false
}

// isSecretParameter is isSecretKey for a parameter of a URL, or a variable of a program.
func isSecretParameter(name string) bool {
	name = strings.ToLower(name)
	last := name[strings.LastIndexAny(name, "_-")+1:]
	return isSecretKey(name) || strings.Contains(name, "pass") || slices.Contains([]string{"pwd", "authorization", "sig", "signature"}, last)
}

// isSecretHeader is isSecretKey for a header, or a condition of a rule.
func isSecretHeader(name string) bool {
	name = strings.ToLower(name)
	return isSecretKey(name) || strings.Contains(name, "auth") || name == "cookie"
}

// hide replaces values from the environment in a message by their text in the
// file.
func (e *environment) hide(message string) string {
	longestFirst := func(a, b expandedValue) int {
		return cmp.Or(cmp.Compare(len(b.value), len(a.value)), strings.Compare(a.value+a.key, b.value+b.key))
	}
	for _, v := range slices.SortedStableFunc(maps.Keys(e.written), longestFirst) {
		if len(v.value) >= secretSizeMin {
			message = strings.ReplaceAll(message, v.value, e.written[v])
		}
	}
	return message
}
