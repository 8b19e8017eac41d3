package main

import (
	"context"
	"log"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	// Clients share connections, as in etcd's own benchmarks, so that gRPC can batch their requests.
	etcdClientsPerConnection = 10
	// Below the default of etcd's --max-txn-ops.
	etcdPutsPerTransaction = 100
)

// A wrapper around etcd's official gRPC client.
type etcdClient struct{ api *clientv3.Client }

var (
	etcdConnections = map[int]*clientv3.Client{}
	background      = context.Background()
)

func connectEtcd(addresses []string, index int) client {
	number := index / etcdClientsPerConnection
	if etcdConnections[number] == nil {
		endpoints := []string{addresses[number%len(addresses)]}
		api, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 10 * time.Second})
		must(err)
		etcdConnections[number] = api
	}
	return etcdClient{etcdConnections[number]}
}

// Uses transactions, because sequential puts would take seconds.
func (c etcdClient) create(keys []string, value string) {
	var puts []clientv3.Op
	for i, key := range keys {
		puts = append(puts, clientv3.OpPut(key, value))
		if len(puts) == etcdPutsPerTransaction || i == len(keys)-1 {
			_, err := c.api.Txn(background).Then(puts...).Commit()
			must(err)
			puts = nil
		}
	}
}

func (c etcdClient) put(keys []string, value string) {
	for _, key := range keys {
		_, err := c.api.Put(background, key, value)
		must(err)
	}
}

func (c etcdClient) get(key string) {
	response, err := c.api.Get(background, key)
	must(err)
	if len(response.Kvs) != 1 {
		log.Fatalf("%s was not found", key)
	}
}

func (c etcdClient) transact(first, second, value string) {
	guard := clientv3.Compare(clientv3.Value(guardKey), "=", value)
	puts := []clientv3.Op{clientv3.OpPut(first, value), clientv3.OpPut(second, value)}
	response, err := c.api.Txn(background).If(guard).Then(puts...).Commit()
	must(err)
	if !response.Succeeded {
		log.Fatal("a transaction failed its comparison")
	}
}

func (c etcdClient) subscribe(prefix string, onReady, onChange func()) {
	for response := range c.api.Watch(background, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify()) {
		must(response.Err())
		if response.Created {
			onReady()
		}
		for range response.Events {
			onChange()
		}
	}
	log.Fatal("etcd closed a watch")
}
