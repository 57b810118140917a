// Command go_load runs one workload through etcd's Go client, and prints the result as JSON.
// See bench/loads/__init__.py.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const callTimeout = 30 * time.Second

var lastError atomic.Value

var pause = flag.Duration("pause", 0, "the average random pause before each operation")

// result is the output. Latencies are in seconds, and cover successful operations only.
type result struct {
	Operations int     `json:"operations"`
	Failures   int     `json:"failures"`
	Seconds    float64 `json:"seconds"`
	Median     float64 `json:"median"`
	P99        float64 `json:"p99"`
	LastError  any     `json:"last_error"`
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

// inParallel calls work with each number below count. On a slow network, a loop would take minutes.
func inParallel(count int, work func(int)) {
	const workers = 50
	var group sync.WaitGroup
	for first := range workers {
		group.Go(func() {
			for number := first; number < count; number += workers {
				work(number)
			}
		})
	}
	group.Wait()
}

func configuration(endpoint string, logIn bool, timeout time.Duration) clientv3.Config {
	config := clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: timeout, Logger: zap.NewNop()}
	if strings.HasPrefix(endpoint, "https://") {
		config.TLS = &tls.Config{InsecureSkipVerify: true} // the certificates are self-signed
	}
	if logIn {
		config.Username, config.Password = user, password
	}
	return config
}

// connect returns a client whose connection is established.
func connect(endpoint string, logIn bool) *clientv3.Client {
	client, err := clientv3.New(configuration(endpoint, logIn, callTimeout))
	check(err)
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	_, err = client.Get(ctx, prefix)
	check(err)
	return client
}

// repeat runs the operation until the deadline.
func repeat(run operation, deadline time.Time) (measured tally) {
	for time.Now().Before(deadline) {
		time.Sleep(rand.N(2**pause + 1))
		began := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		if err := run(ctx); err == nil {
			measured.latencies = append(measured.latencies, time.Since(began))
		} else {
			measured.failures++
			lastError.Store(err.Error())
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
	median, p99 := total.latencies[count/2], total.latencies[count*99/100]
	return result{count, total.failures, seconds, median.Seconds(), p99.Seconds(), lastError.Load()}
}

// announce prints a line, at which the benchmark reads the servers' CPU time.
func announce(line string) {
	_, err := os.Stdout.WriteString(line + "\n")
	check(err)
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
	delay := flag.Duration("relay", 0, "instead of a workload, relay ADDRESS=TARGET arguments with this delay")
	victim := flag.Int("kill", 0, "instead of a workload, run a storm; the process ID of the first endpoint's member")
	flag.Parse()
	if *delay > 0 {
		relay(flag.Args(), *delay)
	}

	urls := strings.Split(*endpoints, ",")
	if *name == "prepare" {
		prepare(connect(urls[0], false), *auth)
		return
	}
	if *victim > 0 {
		check(json.NewEncoder(os.Stdout).Encode(storm(urls, *connections, *victim)))
		return
	}
	create, ok := workloads[*name]
	if !ok {
		log.Fatalf("unknown workload %q", *name)
	}
	clients := make([]*clientv3.Client, *connections)
	inParallel(len(clients), func(i int) { clients[i] = connect(urls[i%len(urls)], *auth) })
	operations := make([]operation, *callers)
	inParallel(len(operations), func(i int) { operations[i] = create(clients[i%len(clients)]) })
	if strings.HasSuffix(*name, "lock") {
		// All new sessions renew their leases at once, for which the members open connections.
		time.Sleep(min(*duration, 1500*time.Millisecond))
	}
	announce("connected")
	_, err := io.Copy(io.Discard, os.Stdin) // The benchmark closes the input to start the load.
	check(err)
	check(json.NewEncoder(os.Stdout).Encode(measure(operations, *duration)))
}
