// Command go_load runs one workload through etcd's Go client, and prints the result as JSON.
// See bench/loads/__init__.py.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const callTimeout = 30 * time.Second

// result is the output. Latencies are in seconds, and cover successful operations only.
type result struct {
	Operations int     `json:"operations"`
	Failures   int     `json:"failures"`
	Seconds    float64 `json:"seconds"`
	P99        float64 `json:"p99"`
}

// tally is what one caller has measured.
type tally struct {
	latencies []time.Duration
	failures  int
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// connect returns a client whose connection is established.
func connect(endpoint string, logIn bool) *clientv3.Client {
	config := clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: callTimeout, Logger: zap.NewNop()}
	if strings.HasPrefix(endpoint, "https://") {
		config.TLS = &tls.Config{InsecureSkipVerify: true} // the certificates are self-signed
	}
	if logIn {
		config.Username, config.Password = user, password
	}
	client, err := clientv3.New(config)
	check(err)
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	_, err = client.Get(ctx, prefix)
	check(err)
	return client
}

// repeat runs the operation back to back until the deadline.
func repeat(run operation, deadline time.Time) (measured tally) {
	for began := time.Now(); began.Before(deadline); began = time.Now() {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		if run(ctx) == nil {
			measured.latencies = append(measured.latencies, time.Since(began))
		} else {
			measured.failures++
		}
		cancel()
	}
	return measured
}

func measure(operations []operation, duration time.Duration) result {
	began, tallies := time.Now(), make(chan tally)
	for _, run := range operations {
		go func() { tallies <- repeat(run, began.Add(duration)) }()
	}
	var total tally
	for range operations {
		next := <-tallies
		total.latencies = append(total.latencies, next.latencies...)
		total.failures += next.failures
	}
	seconds, count := time.Since(began).Seconds(), len(total.latencies)
	if count == 0 {
		log.Fatal("every operation failed")
	}
	slices.Sort(total.latencies)
	return result{count, total.failures, seconds, total.latencies[count*99/100].Seconds()}
}

func main() {
	log.SetFlags(0)
	endpoints := flag.String("endpoints", "", "client URLs, separated by commas")
	name := flag.String("workload", "", "the workload, or `prepare` to write the keys")
	connections := flag.Int("connections", 1, "connections, spread over the endpoints")
	callers := flag.Int("callers", 1, "concurrent callers, spread over the connections")
	duration := flag.Duration("duration", time.Second, "how long to run")
	auth := flag.Bool("auth", false, "log in; with `prepare`, enable authentication")
	flag.IntVar(&keyCount, "keys", 100_000, "the number of distinct keys")
	flag.Parse()

	urls := strings.Split(*endpoints, ",")
	if *name == "prepare" {
		prepare(connect(urls[0], false), *auth)
		return
	}
	create, ok := workloads[*name]
	if !ok {
		log.Fatalf("unknown workload %q", *name)
	}
	clients := make([]*clientv3.Client, *connections)
	for i := range clients {
		clients[i] = connect(urls[i%len(urls)], *auth)
	}
	operations := make([]operation, *callers)
	for i := range operations {
		operations[i] = create(clients[i%len(clients)])
	}
	// The benchmark reads the servers' CPU time at this line, so that logins are not counted.
	_, err := os.Stdout.WriteString("connected\n")
	check(err)
	check(json.NewEncoder(os.Stdout).Encode(measure(operations, *duration)))
}
