// Command go_puts puts unique keys through etcd's Go client, with TLS and the default settings.
//
//	go_puts PREFIX ENDPOINTS...
//
// Each ENDPOINTS is a comma-separated list of URLs, and starts one writer with its own client.
// Writer N, counted from 0, puts the keys PREFIX/N/0, PREFIX/N/1 and so on, and never repeats a put.
//
// The program prints "ready" when all writers have connected. When standard input is closed, it
// waits for the puts in flight, and prints a JSON array with the outcomes of each writer.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	deadline = 30 * time.Second      // far above the 7 s after which a member gives up on a write
	pauseMax = 40 * time.Millisecond // between two puts of one writer
)

type outcomes struct {
	Acknowledged []string `json:"acknowledged"` // the keys
	Errors       []string `json:"errors"`       // one message for each failed put
}

func main() {
	prefix := os.Args[1]
	var clients []*clientv3.Client
	for _, endpoints := range os.Args[2:] {
		clients = append(clients, connect(strings.Split(endpoints, ",")))
	}
	running, stop := context.WithCancel(context.Background())
	results := make([]outcomes, len(clients))
	var writers sync.WaitGroup
	for number, client := range clients {
		writers.Go(func() { results[number] = write(running, client, fmt.Sprint(prefix, "/", number)) })
	}
	fmt.Println("ready")
	io.Copy(io.Discard, os.Stdin)
	stop()
	writers.Wait()
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatal(err)
	}
}

// connect returns a client that has completed a read.
func connect(endpoints []string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints,
		TLS:       &tls.Config{InsecureSkipVerify: true}, // the certificates are self-signed
		Logger:    zap.NewNop(),
	})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	if _, err := client.Get(ctx, "ready"); err != nil {
		log.Fatal(err)
	}
	return client
}

// write puts keys until running is canceled, which does not interrupt a put.
func write(running context.Context, client *clientv3.Client, prefix string) outcomes {
	result := outcomes{Acknowledged: []string{}, Errors: []string{}}
	for number := 0; running.Err() == nil; number++ {
		key := fmt.Sprint(prefix, "/", number)
		ctx, cancel := context.WithTimeout(context.Background(), deadline)
		_, err := client.Put(ctx, key, "value")
		cancel()
		if err == nil {
			result.Acknowledged = append(result.Acknowledged, key)
		} else {
			result.Errors = append(result.Errors, err.Error())
		}
		time.Sleep(rand.N(pauseMax))
	}
	return result
}
