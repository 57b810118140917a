// Command go_service uses etcd's Go client as a service framework does: it sets RejectOldCluster,
// renews a lease, holds a watch, and adds a second watch to the same stream after an idle period.
//
//	go_service USER PASSWORD IDLE ENDPOINT...
package main

import (
	"context"
	"crypto/tls"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	client := must(clientv3.New(clientv3.Config{
		Endpoints: os.Args[4:], Username: os.Args[1], Password: os.Args[2],
		TLS: &tls.Config{InsecureSkipVerify: true}, RejectOldCluster: true, DialTimeout: time.Minute,
	}))
	ctx := context.Background()
	// The client uses its endpoints in turn, and only a voter accepts a write. After a write and a
	// serializable read, the next stream's login reaches the voter, and the stream the learner.
	putAndRead := func(key string) {
		must(client.Put(ctx, key, "value"))
		must(client.Get(ctx, key, clientv3.WithSerializable()))
	}
	putAndWatch := func(key string) {
		putAndRead(key)
		if response := <-client.Watch(ctx, key, clientv3.WithRev(1)); len(response.Events) == 0 {
			log.Fatalf("watch of %s: %v", key, response.Err())
		}
	}
	lease := must(client.Grant(ctx, 600))
	putAndWatch("first")
	time.Sleep(must(time.ParseDuration(os.Args[3])))
	putAndWatch("second")
	putAndRead("third")
	if <-must(client.KeepAlive(ctx, lease.ID)) == nil {
		log.Fatal("the lease was not renewed")
	}
}
