// Command go_service uses etcd's Go client as a service framework does: it sets RejectOldCluster,
// holds a watch, and adds a second watch to the same stream after an idle period.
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

func connect(endpoints ...string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{
		Endpoints: endpoints, Username: os.Args[1], Password: os.Args[2],
		TLS: &tls.Config{InsecureSkipVerify: true}, RejectOldCluster: true,
	}))
}

func main() {
	// The watcher uses only the first endpoint. The client logs in before each attempt to open a
	// stream, so with two endpoints every attempt could reach the same one, which may be a learner.
	watcher, client := connect(os.Args[4]), connect(os.Args[4:]...)
	ctx := context.Background()
	watchAndPut := func(key string) {
		watch := watcher.Watch(ctx, key, clientv3.WithRev(1))
		for range 2 * len(client.Endpoints()) { // The client uses its endpoints in turn.
			must(client.Put(ctx, key, "value"))
		}
		if response := <-watch; len(response.Events) == 0 {
			log.Fatalf("watch of %s: %v", key, response.Err())
		}
	}
	watchAndPut("first")
	time.Sleep(must(time.ParseDuration(os.Args[3])))
	watchAndPut("second")
}
