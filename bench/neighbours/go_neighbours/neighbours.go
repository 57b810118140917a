package main

import (
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

// A neighbour is a heavy client, identified by its name. Its errors do not fail a run.
type neighbour string

// Each function connects, writes the keys that it needs, and schedules its calls with `repeat`.
// The impaired neighbours each demand more memory than petcd's default budget has for them.
var neighbours = map[string]func(neighbour){
	"batch-writer": batchWriter, "cleanup": cleanup,
	"put-flood": putFlood, "large-put-flood": largePutFlood, "page-flood": pageFlood,
	"large-readers": largeReaders, "many-reads": manyReads, "watchers": watchers, "uploaders": uploaders,
}

var largeValue = strings.Repeat("v", 200_000)

func (n neighbour) prefix() string { return "neighbour/" + string(n) + "/" }

// repeat runs the operation in each caller, from the start of the run until the program exits.
func (n neighbour) repeat(callers int, operation func() error) {
	for range callers {
		go func() {
			<-started
			for {
				err := operation()
				count(result.Neighbours, string(n), err)
				if err != nil {
					time.Sleep(retryPause + time.Duration(callers)*time.Millisecond)
				}
			}
		}()
	}
}

func batchWriter(n neighbour) {
	client, ops := must(connect("neighbour")), puts(n.prefix(), 0, 60, "v")
	isAbsent := clientv3.Compare(clientv3.Version(n.prefix()), "=", 0)
	n.repeat(1, func() error { return errorOf(client.Txn(background).If(isAbsent).Then(ops...).Commit()) })
}

func cleanup(n neighbour) {
	const keys = 5_000
	client := must(connect("root"))
	check(load(client, n.prefix(), keys, "v"))
	n.repeat(1, func() error {
		if _, err := client.Delete(background, n.prefix(), clientv3.WithPrefix()); err != nil {
			return err
		}
		put, err := client.Put(background, n.prefix(), "v")
		if err != nil {
			return err
		}
		if _, err := client.Compact(background, put.Header.Revision); err != nil {
			return err
		}
		return load(client, n.prefix(), keys, "v")
	})
}

func putFlood(n neighbour) {
	client := must(connect("neighbour"))
	n.repeat(1_000, func() error { return errorOf(client.Put(background, n.prefix(), smallValue)) })
}

func largePutFlood(n neighbour) {
	client := must(connect("neighbour"))
	n.repeat(32, func() error { return errorOf(client.Put(background, n.prefix(), largeValue)) })
}

func (n neighbour) list(client *clientv3.Client) func() error {
	return func() error { return errorOf(client.Get(background, n.prefix(), clientv3.WithPrefix())) }
}

func pageFlood(n neighbour) {
	client := must(connect("neighbour"))
	check(load(client, n.prefix(), pageKeys, smallValue))
	n.repeat(200, n.list(client))
}

// largeReaders read the same 4 MB many times, because storing 72 MB would take longer than the run.
func largeReaders(n neighbour) {
	const copies = 18
	client := connectImpaired(nil)
	check(load(client, n.prefix(), 20, largeValue))
	n.repeat(copies, n.list(client))
	ranges := slices.Repeat([]clientv3.Op{clientv3.OpGet(n.prefix(), clientv3.WithPrefix())}, copies)
	for range 2 {
		client := connectImpaired(nil)
		n.repeat(1, func() error { return errorOf(client.Txn(background).Then(ranges...).Commit()) })
	}
}

func manyReads(n neighbour) {
	client := connectImpaired(nil)
	check(load(client, n.prefix(), 1, largeValue))
	n.repeat(600, n.list(client))
}

func watchers(n neighbour) {
	var created sync.WaitGroup
	for range 8 {
		client := connectImpaired(nil)
		for number := range 20 {
			created.Add(1)
			go func() {
				// The Go client opens a separate stream for each set of metadata.
				ctx := metadata.AppendToOutgoingContext(background, "stream", key("", number))
				events := client.Watch(ctx, n.prefix(), clientv3.WithPrevKV())
				created.Done()
				for response := range events {
					count(result.Neighbours, string(n)+" (events)", response.Err())
				}
			}()
		}
		created.Wait()
	}
	writer, ticks := must(connect("neighbour")), time.Tick(100*time.Millisecond)
	n.repeat(4, func() error {
		<-ticks
		return errorOf(writer.Put(background, n.prefix(), largeValue))
	})
}

// churn opens connections at the rate of the -churn flag. Each logs in, reads 200 kB and closes.
func churn(n neighbour) {
	check(load(must(connect("neighbour")), n.prefix(), 1, largeValue))
	ticks := time.Tick(time.Second / time.Duration(*churnRate))
	n.repeat(*churnRate, func() error {
		<-ticks
		client, err := connect("neighbour")
		if err != nil {
			return err
		}
		defer client.Close()
		return n.list(client)()
	})
}
