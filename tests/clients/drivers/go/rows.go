package main

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// A row is a record. tests/clients/rows.py describes its text form.
type row struct {
	partition  int32
	offset     int64
	timestamp  time.Time
	key, value []byte
	headers    []header
}

type header struct {
	name  string
	value []byte
}

func (r row) String() string {
	line := fmt.Sprintf("%d %d %d %s %s", r.partition, r.offset, r.timestamp.UnixMilli(), encode(r.key), encode(r.value))
	for _, h := range r.headers {
		line += " " + h.name + " " + encode(h.value)
	}
	return line
}

func readRows(yield func(row) bool) {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		r := row{int32(number(f[0])), number(f[1]), time.UnixMilli(number(f[2])), decode(f[3]), decode(f[4]), nil}
		for i := 5; i < len(f); i += 2 {
			r.headers = append(r.headers, header{f[i], decode(f[i+1])})
		}
		if !yield(r) {
			return
		}
	}
	check(lines.Err())
}

func number(text string) int64 {
	return must(strconv.ParseInt(text, 10, 64))
}

func decode(text string) []byte {
	if text == "-" {
		return nil
	}
	return must(hex.DecodeString(text[1:]))
}

func encode(data []byte) string {
	if data == nil {
		return "-"
	}
	return "x" + hex.EncodeToString(data)
}
