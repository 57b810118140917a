// Command go_requests sends requests through etcd's Go client, with TLS and the default settings.
//
//	go_requests PREFIX ENDPOINTS...
//
// Each ENDPOINTS is a comma-separated list of URLs, and starts one writer with its own client and a
// session. Writer N, counted from 0, puts the keys PREFIX/N/0, PREFIX/N/1 and so on, and never
// repeats a put. Each put is followed by a request of another kind.
//
// The program prints "ready" when all writers have connected. When standard input is closed, it
// waits for the requests in flight, and prints a JSON array with the outcomes of each writer.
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
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const (
	deadline = 30 * time.Second      // far above the 7 s after which a member gives up on a write
	pauseMax = 40 * time.Millisecond // between two puts of one writer
	ttl      = 5                     // of a session, in seconds
)

type outcomes struct {
	Acknowledged []string `json:"acknowledged"` // the keys
	Requests     int      `json:"requests"`
	Errors       []string `json:"errors"` // the kind and the message of each failed request
	LostSession  bool     `json:"lost_session"`
}

func main() {
	prefix := os.Args[1]
	var sessions []*concurrency.Session
	for _, endpoints := range os.Args[2:] {
		sessions = append(sessions, connect(strings.Split(endpoints, ",")))
	}
	running, stop := context.WithCancel(context.Background())
	results := make([]outcomes, len(sessions))
	var writers sync.WaitGroup
	for number, session := range sessions {
		writers.Go(func() { results[number] = write(running, session, fmt.Sprint(prefix, "/", number)) })
	}
	fmt.Println("ready")
	io.Copy(io.Discard, os.Stdin)
	stop()
	writers.Wait()
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatal(err)
	}
}

// connect returns the session of a new client.
func connect(endpoints []string) *concurrency.Session {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints,
		TLS:       &tls.Config{InsecureSkipVerify: true}, // the certificates are self-signed
		Logger:    zap.NewNop(),
	})
	if err != nil {
		log.Fatal(err)
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(ttl))
	if err != nil {
		log.Fatal(err)
	}
	return session
}

// write sends requests until running is canceled, which does not interrupt a request.
func write(running context.Context, session *concurrency.Session, prefix string) outcomes {
	result := outcomes{Acknowledged: []string{}, Errors: []string{}}
	note := func(kind string, err error) bool {
		result.Requests++
		if err != nil {
			result.Errors = append(result.Errors, kind+": "+err.Error())
		}
		return err == nil
	}
	for number := 0; running.Err() == nil; number++ {
		key := fmt.Sprint(prefix, "/", number)
		ctx, cancel := context.WithTimeout(context.Background(), deadline)
		if _, err := session.Client().Put(ctx, key, "value"); note("put", err) {
			result.Acknowledged = append(result.Acknowledged, key)
		}
		note(otherRequest(ctx, session, "other/"+prefix))
		cancel()
		time.Sleep(rand.N(pauseMax))
	}
	select {
	case <-session.Done():
		result.LostSession = true
	default:
	}
	return result
}

// otherRequest sends a request of a random kind, and returns the kind and the outcome.
func otherRequest(ctx context.Context, session *concurrency.Session, key string) (string, error) {
	client := session.Client()
	switch rand.N(7) {
	case 0:
		_, err := client.Get(ctx, key)
		return "get", err
	case 1:
		_, err := client.Txn(ctx).Then(clientv3.OpPut(key, "value")).Commit()
		return "txn", err
	case 2:
		_, err := client.Delete(ctx, key)
		return "delete", err
	case 3:
		lease, err := client.Grant(ctx, 60)
		if err == nil {
			_, err = client.Revoke(ctx, lease.ID)
		}
		return "grant and revoke", err
	case 4:
		_, err := client.TimeToLive(ctx, session.Lease())
		return "TTL query", err
	case 5:
		_, err := client.MemberList(ctx)
		return "member list", err
	default:
		created := <-client.Watch(ctx, key, clientv3.WithCreatedNotify())
		return "watch", created.Err()
	}
}
