package main

import (
	"encoding/binary"
	"io"
	"log"
)

// Operation and error codes of ZooKeeper's wire protocol.
const (
	zkCreate  = 1
	zkGetData = 4
	zkSetData = 5
	zkSync    = 9
	zkCheck   = 13
	zkMulti   = 14
	// In the response to a multi, marks the result of an operation that failed or was rolled back.
	zkFailedOperation = -1

	zkOK         = 0
	zkNodeExists = -110

	zkAnyVersion     = -1
	zkAllPermissions = 31
	// Long enough that no session expires while the other clients connect.
	zkSessionTimeoutMs = 30_000
)

// A record in ZooKeeper's Jute encoding.
type record []byte

func (r record) int(n int32) record     { return binary.BigEndian.AppendUint32(r, uint32(n)) }
func (r record) long(n int64) record    { return binary.BigEndian.AppendUint64(r, uint64(n)) }
func (r record) string(s string) record { return append(r.int(int32(len(s))), s...) }
func (r record) path(key string) record { return r.string("/" + key) }

func (r record) bool(b bool) record {
	if b {
		return append(r, 1)
	}
	return append(r, 0)
}

func (r record) setData(key, value string) record {
	return r.path(key).string(value).int(zkAnyVersion)
}

// Starts the next operation of a multi. The code -1 ends the list.
func (r record) multiHeader(code int32) record { return r.int(code).bool(code == -1).int(-1) }

func (r record) intAt(offset int) int32 { return int32(binary.BigEndian.Uint32(r[offset:])) }

// A minimal ZooKeeper client. Unlike the blocking Go libraries, it can pipeline requests as the official Java client
// does, so that a read with `sync` takes one round trip instead of two.
type zooKeeperClient struct {
	connection
	lastRequestID int32
}

func connectZooKeeper(addresses []string, index int) client {
	c := &zooKeeperClient{connection: dial(addresses, index)}
	const protocolVersion, lastZxid, newSession, noPassword = 0, 0, 0, ""
	c.writeFrame(record{}.int(protocolVersion).long(lastZxid).int(zkSessionTimeoutMs).long(newSession).string(noPassword))
	c.flush()
	c.readFrame()
	return c
}

func (c *zooKeeperClient) writeFrame(frame record) {
	// A write error is reported by the next flush.
	c.out.Write(record{}.int(int32(len(frame))))
	c.out.Write(frame)
}

func (c *zooKeeperClient) readFrame() record {
	length, err := c.in.Peek(4)
	must(err)
	frame := make(record, record(length).intAt(0))
	c.skip(4)
	_, err = io.ReadFull(c.in, frame)
	must(err)
	return frame
}

func (c *zooKeeperClient) newRequest(code int32) record {
	c.lastRequestID++
	return make(record, 0, 256).int(c.lastRequestID).int(code)
}

// Returns the body of the next response, which must have succeeded or have the tolerated error.
func (c *zooKeeperClient) readResponse(tolerated int32) record {
	const errorOffset, headerBytes = 12, 16
	frame := c.readFrame()
	if code := frame.intAt(errorOffset); code != zkOK && code != tolerated {
		log.Fatalf("ZooKeeper responded with error %d", code)
	}
	return frame[headerBytes:]
}

func (c *zooKeeperClient) create(keys []string, value string) {
	const aclEntries, persistent = 1, 0
	for _, key := range keys {
		request := c.newRequest(zkCreate).path(key).string(value)
		c.writeFrame(request.int(aclEntries).int(zkAllPermissions).string("world").string("anyone").int(persistent))
	}
	c.flush()
	for range keys {
		c.readResponse(zkNodeExists)
	}
}

func (c *zooKeeperClient) put(keys []string, value string) {
	for _, key := range keys {
		c.writeFrame(c.newRequest(zkSetData).setData(key, value))
	}
	c.flush()
	for range keys {
		c.readResponse(zkOK)
	}
}

// Without `sync`, a follower would serve the read locally and could return stale data.
func (c *zooKeeperClient) get(key string) {
	const watch = false
	c.writeFrame(c.newRequest(zkSync).path(key))
	c.writeFrame(c.newRequest(zkGetData).path(key).bool(watch))
	c.flush()
	c.readResponse(zkOK)
	c.readResponse(zkOK)
}

func (c *zooKeeperClient) transact(first, second, value string) {
	const guardVersion = 0
	request := c.newRequest(zkMulti).multiHeader(zkCheck).path(guardKey).int(guardVersion)
	request = request.multiHeader(zkSetData).setData(first, value)
	request = request.multiHeader(zkSetData).setData(second, value)
	c.writeFrame(request.multiHeader(-1))
	c.flush()
	if c.readResponse(zkOK).intAt(0) == zkFailedOperation {
		log.Fatal("a transaction failed")
	}
}
