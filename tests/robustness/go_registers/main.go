// Command go_registers reads and writes keys through etcd's Go client until its standard input is
// closed, and then checks the history with Porcupine.
//
//	go_registers CA CERT KEY USER PASSWORD PREFIX ENDPOINT...
//
// Each endpoint has its own clients. All clients send at the same instants, as they do after a
// watch event. The key changes every second, which keeps each search short. The program prints
// "VERDICT ACKNOWLEDGED UNKNOWN", where VERDICT is Ok, Illegal or Unknown.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"math"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	clientsPerEndpoint = 2
	interval           = 60 * time.Millisecond
	timeout            = 2 * time.Second
)

// A request is a get, a put, or a swap that requires the value `expected`. "" means no key.
type request struct{ kind, key, expected, value string }

type response struct {
	value              string
	succeeded, unknown bool
}

var register = porcupine.Model{
	Partition: func(history []porcupine.Operation) (parts [][]porcupine.Operation) {
		byKey := map[string][]porcupine.Operation{}
		for _, operation := range history {
			key := operation.Input.(request).key
			byKey[key] = append(byKey[key], operation)
		}
		for _, part := range byKey {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		in, out := input.(request), output.(response)
		switch {
		case in.kind == "get":
			return out.value == state, state
		case in.kind == "put":
			return out.unknown || out.value == state, in.value
		case in.expected == state:
			return out.unknown || out.succeeded, in.value
		default:
			return out.unknown || !out.succeeded, state
		}
	},
}

func send(client *clientv3.Client, in request) (out response, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	switch in.kind {
	case "get":
		got, err := client.Get(ctx, in.key)
		if err == nil && len(got.Kvs) > 0 {
			out.value = string(got.Kvs[0].Value)
		}
		return out, err
	case "put":
		put, err := client.Put(ctx, in.key, in.value, clientv3.WithPrevKV())
		if err == nil && put.PrevKv != nil {
			out.value = string(put.PrevKv.Value)
		}
		return out, err
	}
	condition := clientv3.Compare(clientv3.Value(in.key), "=", in.expected)
	if in.expected == "" {
		condition = clientv3.Compare(clientv3.CreateRevision(in.key), "=", 0)
	}
	txn, err := client.Txn(ctx).If(condition).Then(clientv3.OpPut(in.key, in.value)).Commit()
	return response{succeeded: err == nil && txn.Succeeded}, err
}

func run(ctx context.Context, config clientv3.Config, number int, prefix string, start time.Time) (history []porcupine.Operation) {
	client, err := clientv3.New(config)
	if err != nil {
		log.Print(err) // The member was down until the end.
		return nil
	}
	defer client.Close()
	lastKey, lastValue := "", ""
	for count := 0; ctx.Err() == nil; count++ {
		time.Sleep(interval - time.Since(start)%interval)
		key := fmt.Sprint(prefix, int(time.Since(start).Seconds()))
		if key != lastKey {
			lastKey, lastValue = key, ""
		}
		kind := []string{"get", "put", "swap", "swap"}[rand.IntN(4)]
		in := request{kind, key, lastValue, fmt.Sprint(number, "/", count)}
		called := int64(time.Since(start))
		out, err := send(client, in)
		returned := int64(time.Since(start))
		if err != nil && kind == "get" {
			continue
		} else if err != nil {
			out, returned = response{unknown: true}, math.MaxInt64
		} else if kind == "get" {
			lastValue = out.value
		}
		history = append(history, porcupine.Operation{ClientId: number, Input: in, Call: called, Output: out, Return: returned})
	}
	return history
}

func main() {
	tls, err := transport.TLSInfo{TrustedCAFile: os.Args[1], CertFile: os.Args[2], KeyFile: os.Args[3]}.ClientConfig()
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	start, endpoints := time.Now(), os.Args[7:]
	histories := make([][]porcupine.Operation, clientsPerEndpoint*len(endpoints))
	var clients sync.WaitGroup
	for number := range histories {
		config := clientv3.Config{
			Endpoints: []string{endpoints[number%len(endpoints)]}, TLS: tls,
			Username: os.Args[4], Password: os.Args[5], Logger: zap.NewNop(), Context: ctx,
		}
		clients.Go(func() { histories[number] = run(ctx, config, number, os.Args[6], start) })
	}
	io.Copy(io.Discard, os.Stdin)
	stop()
	clients.Wait()

	var history []porcupine.Operation
	unknown := 0
	for _, operations := range histories {
		for _, operation := range operations {
			history = append(history, operation)
			if operation.Output.(response).unknown {
				unknown++
			}
		}
	}
	fmt.Println(porcupine.CheckOperationsTimeout(register, history, time.Minute), len(history)-unknown, unknown)
}
