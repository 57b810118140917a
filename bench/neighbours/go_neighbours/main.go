// Command go_neighbours runs an ordinary client and the neighbours that its arguments name, against
// a new cluster. It prints "prepared" when the run begins, and then the result as JSON.
// See bench/neighbours/__init__.py.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const (
	password    = "benchmark"
	headStart   = 500 * time.Millisecond // the neighbours start this long before the ordinary client
	retryPause  = 100 * time.Millisecond
	dialTimeout = 30 * time.Second
	txnPutsMax  = 125
	txnBytesMax = 1_000_000
)

var (
	endpoint  = flag.String("endpoint", "", "the client URL")
	duration  = flag.Duration("duration", 4*time.Second, "the length of the run")
	linkState = flag.String("link", "slow", "impaired links are slow, paused or half-closed")
	linkRate  = flag.Int("link-rate", 600_000, "bytes per second of a slow link")
	churnRate = flag.Int("churn", 0, "short connections per second")

	background  = context.Background()
	connected   = make(chan struct{}) // closed when all clients have logged in and written their keys
	beforeStart sync.WaitGroup        // the work between `connected` and `started`
	started     = make(chan struct{}) // closed when the run begins
	numbers     = regexp.MustCompile(`\b\d[\d.,]*`)
	smallValue  = strings.Repeat("v", 256)

	result = struct {
		sync.Mutex
		Rates      map[string]float64 `json:"rates"`
		Errors     map[string]int     `json:"errors"`
		Neighbours map[string]int     `json:"neighbours"`
	}{Rates: map[string]float64{}, Errors: map[string]int{}, Neighbours: map[string]int{}}
)

// count adds an outcome to one of the result's maps. Errors that differ only in numbers count as
// the same, and so do all timeouts.
func count(outcomes map[string]int, name string, err error) {
	text := "ok"
	if err != nil {
		text = numbers.ReplaceAllString(err.Error(), "N")
	}
	if strings.Contains(strings.ToLower(text), "deadline") || strings.Contains(text, "timed out") {
		text = "timeout"
	}
	result.Lock()
	defer result.Unlock()
	outcomes[name+": "+text]++
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func errorOf(_ any, err error) error { return err }

// connect opens one connection, and logs in unless the user is empty.
func connect(user string, options ...grpc.DialOption) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints: []string{*endpoint}, Username: user, Password: password,
		DialTimeout: dialTimeout, DialOptions: options, Logger: zap.NewNop(),
		TLS: &tls.Config{InsecureSkipVerify: true}, // the certificates are self-signed
	})
}

// enableAuth creates the users. Each may read and write the keys that start with its name.
func enableAuth() {
	client := must(connect(""))
	defer client.Close()
	for _, name := range []string{"root", "ordinary", "neighbour"} {
		must(client.RoleAdd(background, name))
		must(client.UserAdd(background, name, password))
		must(client.UserGrantRole(background, name, name))
		end, access := clientv3.GetPrefixRangeEnd(name), clientv3.PermissionType(clientv3.PermReadWrite)
		must(client.RoleGrantPermission(background, name, name, end, access))
	}
	must(client.AuthEnable(background))
}

func key(prefix string, number int) string { return fmt.Sprintf("%s%06d", prefix, number) }

func puts(prefix string, first, end int, value string) (ops []clientv3.Op) {
	for number := first; number < end; number++ {
		ops = append(ops, clientv3.OpPut(key(prefix, number), value))
	}
	return ops
}

// load writes keys in concurrent transactions, and returns one of their errors.
func load(client *clientv3.Client, prefix string, keys int, value string) (err error) {
	var group sync.WaitGroup
	var once sync.Once
	each := min(txnPutsMax, txnBytesMax/len(value))
	for first := 0; first < keys; first += each {
		group.Go(func() {
			txn := client.Txn(background).Then(puts(prefix, first, min(first+each, keys), value)...)
			if _, failed := txn.Commit(); failed != nil {
				once.Do(func() { err = failed })
			}
		})
	}
	group.Wait()
	return err
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *endpoint == "" {
		log.Fatal("-endpoint is required")
	}
	enableAuth()
	for _, name := range flag.Args() {
		prepare, ok := neighbours[name]
		if !ok {
			log.Fatalf("unknown neighbour %q", name)
		}
		prepare(neighbour(name))
	}
	if *churnRate > 0 {
		churn("churn")
	}
	client := prepareOrdinary()
	close(connected)
	beforeStart.Wait()
	fmt.Println("prepared")
	close(started)
	time.Sleep(headStart)
	client.run(*duration - headStart) // the neighbours continue until its last call has returned
	result.Lock()
	check(json.NewEncoder(os.Stdout).Encode(&result))
}
