// The load generator of `npm run compare`. It runs one workload against one system and prints the operations per
// second. All systems are measured with this program, because the generator competes with them for CPU time.
package main

import (
	"flag"
	"fmt"
	"log"
	"math/rand"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	keyCount = 1000
	// Transactions compare this key and never change it.
	guardKey = "guard"
	// The number of clients that write while notifications are measured.
	notifyingWriters = 64
	// Lets the load reach a steady state before it is measured.
	rampUp = 500 * time.Millisecond
)

// A client is used by one goroutine. Its methods wait for all responses, and exit the program on any error.
type client interface {
	// Writes the keys, in one pipeline if the protocol allows it.
	put(keys []string, value string)
	// Reads an existing key with the strongest consistency that the system offers.
	get(key string)
}

// Implemented by clients for which put is not the way to store many new keys.
type creator interface {
	create(keys []string, value string)
}

type transactor interface {
	// Compares guardKey and writes two keys, atomically.
	transact(first, second, value string)
}

type subscriber interface {
	// Calls onReady once the subscription is active, then onChange for each changed key. Never returns.
	subscribe(prefix string, onReady, onChange func())
}

// Each function connects the client with the given index to one of the addresses.
var protocols = map[string]func(addresses []string, index int) client{
	"memcached":   connectMemcached,
	"redis":       connectRedis,
	"etcd":        connectEtcd,
	"zookeeper":   connectZooKeeper,
	"raftkv-http": connectRaftkvHTTP,
	"etcd-http":   connectEtcdHTTP,
}

type workload struct {
	connect  func(index int) client
	clients  int
	pipeline int
	duration time.Duration
	value    string
}

func main() {
	protocol := flag.String("protocol", "memcached", "the protocol to use")
	addresses := flag.String("addresses", "", "comma-separated host:port pairs")
	operation := flag.String("operation", "write", "populate, write, read, transaction or notification")
	clients := flag.Int("clients", 1, "number of clients, or of subscribers")
	pipeline := flag.Int("pipeline", 1, "writes that each client sends at once")
	seconds := flag.Float64("seconds", 2, "duration of the measurement")
	valueBytes := flag.Int("value-bytes", 100, "value size")
	flag.Parse()

	connect, isKnown := protocols[*protocol]
	if !isKnown {
		log.Fatalf("unknown protocol %q", *protocol)
	}
	w := workload{
		connect:  func(index int) client { return connect(strings.Split(*addresses, ","), index) },
		clients:  *clients,
		pipeline: *pipeline,
		duration: time.Duration(*seconds * float64(time.Second)),
		value:    strings.Repeat("x", *valueBytes),
	}
	fmt.Println(w.run(*operation))
}

func (w workload) run(operation string) float64 {
	keys := make([]string, keyCount)
	for i := range keys {
		keys[i] = fmt.Sprintf("key%d", i)
	}
	switch operation {
	case "populate":
		w.populate(append(keys, guardKey))
		return 0
	case "write":
		return w.measure(func(c client, random *rand.Rand) {
			first := random.Intn(keyCount - w.pipeline + 1)
			c.put(keys[first:first+w.pipeline], w.value)
		}) * float64(w.pipeline)
	case "read":
		return w.measure(func(c client, random *rand.Rand) { c.get(keys[random.Intn(keyCount)]) })
	case "transaction":
		return w.measure(func(c client, random *rand.Rand) {
			first := random.Intn(keyCount - 1)
			c.(transactor).transact(keys[first], keys[first+1], w.value)
		})
	case "notification":
		return w.measureNotifications()
	}
	log.Fatalf("unknown operation %q", operation)
	return 0
}

// Stores the keys that the workloads use, and fails unless every client's node serves them.
func (w workload) populate(keys []string) {
	c := w.connect(0)
	if explicit, ok := c.(creator); ok {
		explicit.create(keys, w.value)
	} else {
		c.put(keys, w.value)
	}
	for i := 0; i < w.clients; i++ {
		w.connect(i).get(guardKey)
	}
}

// Starts clients that repeat the operation until the program exits, and returns their counter of operations.
func (w workload) startClients(count int, operate func(client, *rand.Rand)) *atomic.Int64 {
	// Connect first: under load, each new ZooKeeper session would wait behind the other clients' writes.
	clients := make([]client, count)
	for i := range clients {
		clients[i] = w.connect(i)
	}
	completed := new(atomic.Int64)
	for i := range clients {
		c, random := clients[i], rand.New(rand.NewSource(int64(i)))
		go func() {
			for {
				operate(c, random)
				completed.Add(1)
			}
		}()
	}
	return completed
}

// Returns how fast the counter grows, per second.
func (w workload) rateOf(counter *atomic.Int64) float64 {
	time.Sleep(rampUp)
	before, start := counter.Load(), time.Now()
	time.Sleep(w.duration)
	return float64(counter.Load()-before) / time.Since(start).Seconds()
}

func (w workload) measure(operate func(client, *rand.Rand)) float64 {
	return w.rateOf(w.startClients(w.clients, operate))
}

// Returns the changes per second that all subscribers receive together. Every write uses a new key, because raftkv
// would merge several changes to one key into a single notification.
func (w workload) measureNotifications() float64 {
	prefix := fmt.Sprintf("watched%d:", time.Now().UnixNano())
	var received, written atomic.Int64
	var ready sync.WaitGroup
	ready.Add(w.clients)
	for i := 0; i < w.clients; i++ {
		go w.connect(notifyingWriters+i).(subscriber).subscribe(prefix, ready.Done, func() { received.Add(1) })
	}
	ready.Wait()
	w.startClients(notifyingWriters, func(c client, _ *rand.Rand) {
		c.put([]string{fmt.Sprint(prefix, written.Add(1))}, w.value)
	})
	return w.rateOf(&received)
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
