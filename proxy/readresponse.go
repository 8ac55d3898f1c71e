package proxy

import (
	"errors"
	"io"
	"slices"

	"jetway/proxy/http1"
)

// ReadResponse returns the status of a member's response to a GET, and the first bodyMax bytes of its body. After an error in
// the body, it still returns the status. Health checks use it, so that they accept the same responses as requests do.
func ReadResponse(r io.Reader, bodyMax int) (status int, body []byte, err error) {
	in := responseReader{Reader: r}
	var head http1.Response
	for interim := 0; head.Status < 200; interim++ {
		if head.Status == 101 || interim > interimResponsesMax {
			return 0, nil, errors.New("it sent no final response")
		}
		if err := in.readHead(&head); err != nil {
			return 0, nil, err
		}
	}
	var framing http1.Body
	head.StartBody(&framing, []byte("GET"))
	body, err = in.readBody(&framing, bodyMax)
	return head.Status, body, err
}

type responseReader struct {
	io.Reader
	unread []byte
}

func (in *responseReader) readHead(head *http1.Response) error {
	for parser := (http1.ResponseParser{}); ; {
		if n, rule, _ := parser.Parse(head, in.unread); rule != "" {
			return errors.New("it sent an invalid response: " + rule)
		} else if n > 0 {
			in.unread = in.unread[n:]
			return nil
		}
		if err := in.readMore(); errors.Is(err, io.EOF) {
			return errors.New("it closed the connection without a response")
		} else if err != nil {
			return err
		}
	}
}

func (in *responseReader) readBody(framing *http1.Body, bodyMax int) (body []byte, _ error) {
	for !framing.Done && len(body) < bodyMax {
		piece, used := framing.Next(in.unread, bodyMax-len(body))
		body, in.unread = append(body, piece...), in.unread[used:]
		if framing.Invalid {
			rule, _ := framing.BrokenRule(in.unread)
			return nil, errors.New("it sent an invalid response: " + rule)
		} else if used > 0 {
			continue
		}
		switch err := in.readMore(); {
		case errors.Is(err, io.EOF) && framing.Framing == http1.UntilClose:
			return body, nil
		case errors.Is(err, io.EOF):
			return nil, errors.New("it closed the connection before the end of the response")
		case err != nil:
			return nil, err
		}
	}
	return body, nil
}

// readMore adds to unread, or returns why nothing has come.
func (in *responseReader) readMore() error {
	b := slices.Grow(in.unread, 4<<10)
	n, err := io.ReadAtLeast(in, b[len(b):cap(b)], 1)
	in.unread = b[:len(b)+n]
	return err
}
