package main

import (
	"bufio"
	"bytes"
	"log"
	"net"
	"strconv"
)

// A buffered TCP connection, shared by the clients that implement their protocol themselves.
type connection struct {
	in  *bufio.Reader
	out *bufio.Writer
}

// Spreads the clients evenly over the addresses.
func dial(addresses []string, index int) connection {
	socket, err := net.Dial("tcp", addresses[index%len(addresses)])
	must(err)
	return connection{bufio.NewReaderSize(socket, 64*1024), bufio.NewWriter(socket)}
}

func (c connection) flush() { must(c.out.Flush()) }

// The result is valid only until the next read.
func (c connection) readLine() []byte {
	line, err := c.in.ReadSlice('\n')
	must(err)
	return bytes.TrimRight(line, "\r\n")
}

// Reads one line for each prefix, and checks that it starts with that prefix.
func (c connection) expect(prefixes ...string) {
	for _, prefix := range prefixes {
		if line := c.readLine(); !bytes.HasPrefix(line, []byte(prefix)) {
			log.Fatalf("expected %q but received %q", prefix, line)
		}
	}
}

func (c connection) skip(count int) {
	_, err := c.in.Discard(count)
	must(err)
}

// Skips a value and its line break, given the value's length in decimal.
func (c connection) skipValue(length []byte) {
	count, err := strconv.Atoi(string(length))
	must(err)
	c.skip(count + len("\r\n"))
}
