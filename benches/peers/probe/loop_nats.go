// Publishing to a JetStream stream, whose subject is the name of the producer's partition.

package main

import (
	"bytes"
	"fmt"
	"strconv"
)

var lineEnd = []byte("\r\n")

type natsSession struct {
	producer *producer
	publish  string
}

func openNats(p *producer) session {
	inbox := fmt.Sprintf("_INBOX.%d", p.id)
	p.connection.output = fmt.Appendf(nil, "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}\r\nSUB %s 1\r\nPING\r\n", inbox)
	return &natsSession{p, fmt.Sprintf("PUB %s %s %d\r\n", partName(p.partition), inbox, *size)}
}

func (s *natsSession) send(value []byte) {
	c := s.producer.connection
	c.output = append(append(append(c.output, s.publish...), value...), lineEnd...)
}

func (s *natsSession) receive(data []byte) int {
	p, rest := s.producer, data
	for p.connection.fd >= 0 {
		line, after, found := bytes.Cut(rest, lineEnd)
		if !found {
			break
		}
		switch verb, _, _ := bytes.Cut(line, []byte(" ")); string(verb) {
		case "MSG":
			size, err := strconv.Atoi(string(line[bytes.LastIndexByte(line, ' ')+1:]))
			die(err)
			if len(after) < size+len(lineEnd) {
				return len(data) - len(rest)
			}
			if bytes.Contains(after[:size], []byte(`"error"`)) {
				p.fail(fmt.Errorf("publish failed: %s", after[:size]))
			} else {
				p.acknowledged()
			}
			after = after[size+len(lineEnd):]
		case "PING":
			p.connection.output = append(p.connection.output, "PONG\r\n"...)
		case "PONG":
			p.established()
		case "INFO":
		default:
			p.fail(fmt.Errorf("publish failed: %q", rest))
		}
		rest = after
	}
	return len(data) - len(rest)
}
