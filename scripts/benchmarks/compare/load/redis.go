package main

import (
	"bytes"
	"fmt"
	"log"
)

// A client for RESP, the Redis protocol.
type redisClient struct{ connection }

func connectRedis(addresses []string, index int) client { return redisClient{dial(addresses, index)} }

func (c redisClient) put(keys []string, value string) {
	for _, key := range keys {
		fmt.Fprintf(c.out, "*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(key), key, len(value), value)
	}
	c.flush()
	for range keys {
		c.expect("+OK")
	}
}

func (c redisClient) get(key string) {
	fmt.Fprintf(c.out, "*2\r\n$3\r\nGET\r\n$%d\r\n%s\r\n", len(key), key)
	c.flush()
	line := c.readLine()
	if !bytes.HasPrefix(line, []byte("$")) || string(line) == "$-1" {
		log.Fatalf("expected a value but received %q", line)
	}
	c.skipValue(line[1:])
}
