package main

import (
	"bytes"
	"fmt"
	"log"
)

// A client for the memcached text protocol, with raftkv's extensions for transactions and subscriptions.
type memcachedClient struct {
	connection
	guardCas string
}

func connectMemcached(addresses []string, index int) client {
	return &memcachedClient{connection: dial(addresses, index)}
}

func (c *memcachedClient) writeSet(key, value string) {
	fmt.Fprintf(c.out, "set %s 0 0 %d\r\n%s\r\n", key, len(value), value)
}

func (c *memcachedClient) put(keys []string, value string) {
	for _, key := range keys {
		c.writeSet(key, value)
	}
	c.flush()
	for range keys {
		c.expect("STORED")
	}
}

// Runs `get` or `gets`, and returns the last field of the VALUE line, which for `gets` is the CAS value.
func (c *memcachedClient) retrieve(command, key string) string {
	fmt.Fprintf(c.out, "%s %s\r\n", command, key)
	c.flush()
	fields := bytes.Fields(c.readLine())
	if len(fields) < 4 || string(fields[0]) != "VALUE" {
		log.Fatalf("expected a value but received %q", fields)
	}
	last := string(fields[len(fields)-1])
	c.skipValue(fields[3])
	c.expect("END")
	return last
}

func (c *memcachedClient) get(key string) { c.retrieve("get", key) }

func (c *memcachedClient) transact(first, second, value string) {
	if c.guardCas == "" {
		c.guardCas = c.retrieve("gets", guardKey)
	}
	fmt.Fprintf(c.out, "begin\r\ncheck %s %s\r\n", guardKey, c.guardCas)
	c.writeSet(first, value)
	c.writeSet(second, value)
	fmt.Fprint(c.out, "commit\r\n")
	c.flush()
	c.expect("OK", "OK", "STORED", "STORED", "COMMITTED")
}

func (c *memcachedClient) subscribe(prefix string, onReady, onChange func()) {
	fmt.Fprintf(c.out, "follow %s v\r\n", prefix)
	c.flush()
	for isReady := false; ; {
		line := c.readLine()
		kind, rest, _ := bytes.Cut(line, []byte(" "))
		switch string(kind) {
		case "VA":
			length, _, _ := bytes.Cut(rest, []byte(" "))
			c.skipValue(length)
			onChange()
		case "EN":
			if !isReady {
				isReady = true
				onReady()
			}
		case "RS":
			// The mirror is being reset, and all its items follow.
		default:
			log.Fatalf("unexpected line in a subscription: %q", line)
		}
	}
}
