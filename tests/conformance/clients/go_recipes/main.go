// Command go_recipes uses the recipes of etcd's Go client, beside programs in Python.
//
//	go_recipes ENDPOINT lock|election|read_and_write NAME ROUNDS   appends "g" to a key so often
//	go_recipes ENDPOINT keep NAME TTL                              holds a lock until it is lost
//	go_recipes ENDPOINT hold|release NAME                          closes and opens a barrier
//	go_recipes ENDPOINT services NAME ADDRESS                      registers one, and lists all
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sort"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func read(client *clientv3.Client) string {
	found, err := client.Get(ctx, "log")
	check(err)
	if len(found.Kvs) == 0 {
		return ""
	}
	return string(found.Kvs[0].Value)
}

// write loses what others write meanwhile.
func write(client *clientv3.Client) {
	text := read(client)
	time.Sleep(5 * time.Millisecond)
	_, err := client.Put(ctx, "log", text+"g")
	check(err)
}

func look(client *clientv3.Client) {
	if before, after := read(client), read(client); before != after {
		log.Fatalf("somebody wrote while it was read: %s, then %s", before, after)
	}
}

func takeTurns(client *clientv3.Client, kind, name string, rounds int) {
	session, err := concurrency.NewSession(client)
	check(err)
	defer session.Close()
	mutex := concurrency.NewMutex(session, name)
	election := concurrency.NewElection(session, name)
	both := recipe.NewRWMutex(session, name)
	if kind == "election" {
		leader, err := election.Leader(ctx)
		check(err)
		fmt.Println(string(leader.Kvs[0].Value))
	}
	for ; rounds > 0; rounds-- {
		switch kind {
		case "lock":
			check(mutex.Lock(ctx))
			write(client)
			check(mutex.Unlock(ctx))
		case "election":
			check(election.Campaign(ctx, "go"))
			write(client)
			check(election.Resign(ctx))
		case "read_and_write":
			check(both.Lock())
			write(client)
			check(both.Unlock())
			check(both.RLock())
			look(client)
			check(both.RUnlock())
		}
	}
}

func register(client *clientv3.Client, name, address string) {
	target := "services/" + name
	manager, err := endpoints.NewManager(client, target)
	check(err)
	endpoint := endpoints.Endpoint{Addr: address, Metadata: map[string]int{"weight": 2}}
	check(manager.AddEndpoint(ctx, target+"/"+address, endpoint))
	all, err := manager.List(ctx)
	check(err)
	var lines []string
	for _, each := range all {
		lines = append(lines, fmt.Sprint(each.Addr, " ", each.Metadata))
	}
	sort.Strings(lines)
	for _, line := range lines {
		fmt.Println(line)
	}
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}})
	check(err)
	defer client.Close()
	switch kind, name := os.Args[2], os.Args[3]; kind {
	case "hold":
		check(recipe.NewBarrier(client, name).Hold())
	case "release":
		check(recipe.NewBarrier(client, name).Release())
	case "together":
		session, err := concurrency.NewSession(client)
		check(err)
		defer session.Close()
		both := recipe.NewDoubleBarrier(session, name, 2)
		check(both.Enter())
		fmt.Println("in")
		check(both.Leave())
		fmt.Println("out")
	case "keep":
		ttl, err := strconv.Atoi(os.Args[4])
		check(err)
		session, err := concurrency.NewSession(client, concurrency.WithTTL(ttl))
		check(err)
		check(concurrency.NewMutex(session, name).Lock(ctx))
		fmt.Println("held")
		<-session.Done()
	case "services":
		register(client, name, os.Args[4])
	default:
		rounds, err := strconv.Atoi(os.Args[4])
		check(err)
		takeTurns(client, kind, name, rounds)
	}
}
