package ingress

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// This file reads the syntax of nginx: directives and variables.

// directive is a name with its arguments.
type directive struct {
	words []string
	block []directive // nil: it has none
}

const blockDepthMax = 8

func (d directive) String() string {
	text := strings.Join(d.words, " ")
	for _, inner := range d.block {
		text += " " + inner.String()
	}
	return text
}

// parseDirectives reads up to the end of the block with this depth; 0: of the text.
func parseDirectives(text string, depth int) (list []directive, rest string, err error) {
	list = []directive{}
	var words []string
	for {
		text = strings.TrimLeft(text, " \t\r\n")
		switch {
		case (text == "" || text[0] == '}') && words != nil:
			return nil, "", fmt.Errorf("the directive %.40q lacks its semicolon", words[0])
		case text == "" && depth == 0:
			return list, "", nil
		case text == "", text[0] == '}' && depth == 0, depth > blockDepthMax:
			return nil, "", errors.New("its braces do not match")
		case text[0] == '}':
			return list, text[1:], nil
		case text[0] == '#':
			_, text, _ = strings.Cut(text, "\n")
		case (text[0] == ';' || text[0] == '{') && words == nil:
			return nil, "", fmt.Errorf("it has a %c without a directive", text[0])
		case text[0] == ';':
			list, words, text = append(list, directive{words: words}), nil, text[1:]
		case text[0] == '{':
			d := directive{words: words}
			if d.block, text, err = parseDirectives(text[1:], depth+1); err != nil {
				return nil, "", err
			}
			list, words = append(list, d), nil
		default:
			var word string
			if word, text, err = cutWord(text); err != nil {
				return nil, "", err
			}
			words = append(words, word)
		}
	}
}

// cutWord returns the first word, without its quotes and escapes.
func cutWord(text string) (word, rest string, _ error) {
	var b []byte
	var quote byte
	if text[0] == '"' || text[0] == '\'' {
		quote, text = text[0], text[1:]
	}
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\' && i+1 < len(text):
			i++
			if at := strings.IndexByte(`"'\trn`, text[i]); at >= 0 {
				b = append(b, "\"'\\\t\r\n"[at])
			} else {
				b = append(b, c, text[i])
			}
		case quote != 0 && c == quote:
			return string(b), text[i+1:], nil
		case quote == 0 && (strings.IndexByte(" \t\r\n;", c) >= 0 || c == '{' && text[i-1] != '$'):
			return string(b), text[i:], nil
		default:
			b = append(b, c)
		}
	}
	if quote != 0 {
		return "", "", errors.New("it has a quote without an end")
	}
	return string(b), "", nil
}

// variables are those whose values follow from an Ingress and its path.
type variables struct{ namespace, ingress, service, port string }

// replaceIn replaces them, and leaves all others.
func (v variables) replaceIn(text string) string {
	if !strings.Contains(text, "$") {
		return text
	}
	known := map[string]string{"namespace": v.namespace, "ingress_name": v.ingress, "service_name": v.service, "service_port": v.port}
	return regexp.MustCompile(`\$\w+|\$\{\w+\}`).ReplaceAllStringFunc(text, func(name string) string {
		if text, ok := known[strings.Trim(name, "${}")]; ok {
			return text
		}
		return name
	})
}

// withPlaceholders turns the variables of nginx into the placeholders of package filter. A URL can have groups, but no headers.
func withPlaceholders(text string, isURL bool) (string, error) {
	if !strings.Contains(text, "$") {
		return literal(text), nil
	}
	known := map[string]string{"host": "host", "server_name": "host", "http_host": "header_host", "best_http_host": "header_host", "scheme": "scheme",
		"pass_access_scheme": "scheme", "http_x_forwarded_proto": "scheme", "remote_addr": "client", "the_real_ip": "client", "req_id": "request_id", "request_id": "request_id",
		"http_x_request_id": "request_id", "request_method": "method", "request_uri": "uri", "uri": "path", "document_uri": "path", "args": "query", "query_string": "query",
		"server_port": "port", "pass_port": "port", "proxy_add_x_forwarded_for": "client"}
	if isURL {
		known["escaped_request_uri"], known["is_args$args"], known["is_args$query_string"] = "escaped_uri", "search", "search"
	}
	var result strings.Builder
	end := 0
	for _, at := range regexp.MustCompile(`\$is_args\$(args|query_string)\b|\$[1-9]|\$\{\w+\}|\$\w*`).FindAllStringIndex(text, -1) {
		result.WriteString(literal(text[end:at[0]]))
		end = at[1]
		name := strings.Trim(text[at[0]+1:end], "{}")
		header, isHeader := strings.CutPrefix(name, "http_")
		switch {
		case known[name] != "":
			result.WriteString("{" + known[name] + "}")
		case isURL && len(name) == 1 && name >= "1" && name <= "9":
			result.WriteString("$" + name)
		case isHeader && !isURL && header != "":
			result.WriteString("{header_" + header + "}")
		default:
			return "", fmt.Errorf("the variable %.40q is not supported", "$"+name)
		}
	}
	return result.String() + literal(text[end:]), nil
}
