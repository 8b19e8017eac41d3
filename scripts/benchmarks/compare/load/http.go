package main

import (
	"encoding/base64"
	"fmt"
	"io"
	"log"
	"net/http"
)

// One keep-alive HTTP connection. It is cheaper than http.Client, which would take CPU time from the servers.
type httpConnection struct{ connection }

func (c httpConnection) request(method, path, body string) {
	fmt.Fprintf(c.out, "%s %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", method, path, len(body), body)
	c.flush()
	response, err := http.ReadResponse(c.in, nil)
	must(err)
	if response.StatusCode/100 != 2 {
		log.Fatalf("%s %s: %s", method, path, response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	must(err)
}

type raftkvHTTPClient struct{ httpConnection }

func connectRaftkvHTTP(addresses []string, index int) client {
	return raftkvHTTPClient{httpConnection{dial(addresses, index)}}
}

func (c raftkvHTTPClient) put(keys []string, value string) {
	for _, key := range keys {
		c.request("PUT", "/items/"+key, value)
	}
}

func (c raftkvHTTPClient) get(key string) { c.request("GET", "/items/"+key, "") }

// A client for etcd's JSON gateway, which is served on the gRPC port.
type etcdHTTPClient struct{ httpConnection }

func connectEtcdHTTP(addresses []string, index int) client {
	return etcdHTTPClient{httpConnection{dial(addresses, index)}}
}

func toBase64(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

func (c etcdHTTPClient) put(keys []string, value string) {
	for _, key := range keys {
		c.request("POST", "/v3/kv/put", fmt.Sprintf(`{"key":"%s","value":"%s"}`, toBase64(key), toBase64(value)))
	}
}

func (c etcdHTTPClient) get(key string) {
	c.request("POST", "/v3/kv/range", fmt.Sprintf(`{"key":"%s"}`, toBase64(key)))
}
