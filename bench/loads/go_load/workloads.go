package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	prefix           = "/app/"
	user, password   = "app", "benchmark"
	keysPerDirectory = 200
	putsPerTxn       = 100
	lockCount        = 20
)

var (
	keyCount int
	value    = strings.Repeat("v", 256)
)

// An operation is one unit of a workload. It may consist of several requests.
type operation func(context.Context) error

var workloads = map[string]func(*clientv3.Client) operation{
	"put": put, "get": get, "mixed": mixed, "swap": swap, "lease": lease, "lock": lock, "list": list,
	"watch": watch, "fixed-lock": fixedLock,
}

func directory(number int) string {
	return fmt.Sprintf("%s%04d/", prefix, number/keysPerDirectory)
}

func key(number int) string { return fmt.Sprintf("%sitem-%07d", directory(number), number) }

// prepare writes the keys, and optionally enables authentication with a user who is not root.
func prepare(client *clientv3.Client, auth bool) {
	ctx, done := context.Background(), func(_ any, err error) { check(err) }
	inParallel((keyCount+putsPerTxn-1)/putsPerTxn, func(txn int) {
		first := txn * putsPerTxn
		var puts []clientv3.Op
		for number := first; number < min(first+putsPerTxn, keyCount); number++ {
			puts = append(puts, clientv3.OpPut(key(number), value))
		}
		done(client.Txn(ctx).Then(puts...).Commit())
	})
	if !auth {
		return
	}
	for _, name := range []string{"root", user} {
		done(client.RoleAdd(ctx, name))
		done(client.UserAdd(ctx, name, password))
		done(client.UserGrantRole(ctx, name, name))
	}
	end, readWrite := clientv3.GetPrefixRangeEnd(prefix), clientv3.PermissionType(clientv3.PermReadWrite)
	done(client.RoleGrantPermission(ctx, user, prefix, end, readWrite))
	done(client.AuthEnable(ctx))
}

// modRevision reads a key that must exist.
func modRevision(ctx context.Context, client *clientv3.Client, name string) (int64, error) {
	response, err := client.Get(ctx, name)
	if err != nil {
		return 0, err
	}
	if len(response.Kvs) == 0 {
		return 0, errors.New("missing key")
	}
	return response.Kvs[0].ModRevision, nil
}

func put(client *clientv3.Client) operation {
	return func(ctx context.Context) error {
		_, err := client.Put(ctx, key(rand.N(keyCount)), value)
		return err
	}
}

func get(client *clientv3.Client) operation {
	return func(ctx context.Context) error {
		_, err := modRevision(ctx, client, key(rand.N(keyCount)))
		return err
	}
}

func mixed(client *clientv3.Client) operation {
	read := get(client)
	choices := []operation{put(client), read, read, read, read}
	return func(ctx context.Context) error { return choices[rand.N(len(choices))](ctx) }
}

// swap updates a key as the Kubernetes API server does.
func swap(client *clientv3.Client) operation {
	return func(ctx context.Context) error {
		name := key(rand.N(keyCount))
		revision, err := modRevision(ctx, client, name)
		if err == nil {
			unchanged := clientv3.Compare(clientv3.ModRevision(name), "=", revision)
			txn := client.Txn(ctx).If(unchanged)
			_, err = txn.Then(clientv3.OpPut(name, value)).Else(clientv3.OpGet(name)).Commit()
		}
		return err
	}
}

// lease registers a service instance, renews the registration once and removes it.
func lease(client *clientv3.Client) operation {
	return func(ctx context.Context) error {
		granted, err := client.Grant(ctx, 60)
		if err != nil {
			return err
		}
		name := fmt.Sprintf("%sservices/%d", prefix, granted.ID)
		_, putErr := client.Put(ctx, name, value, clientv3.WithLease(granted.ID))
		_, renewErr := client.KeepAliveOnce(ctx, granted.ID)
		_, revokeErr := client.Revoke(ctx, granted.ID)
		return errors.Join(putErr, renewErr, revokeErr)
	}
}

// lock picks a random lock each time. The queues then differ widely in length, and the longest
// queue of a run determines its p99.
func lock(client *clientv3.Client) operation {
	return lockAndUnlock(client, func() int { return rand.N(lockCount) })
}

var lockCallers atomic.Int64

// fixedLock gives every lock equally many callers, so its p99 shows how evenly they are served.
func fixedLock(client *clientv3.Client) operation {
	number := int(lockCallers.Add(1)) % lockCount
	return lockAndUnlock(client, func() int { return number })
}

func lockAndUnlock(client *clientv3.Client, choose func() int) operation {
	session, err := concurrency.NewSession(client)
	check(err)
	return func(ctx context.Context) error {
		mutex := concurrency.NewMutex(session, fmt.Sprintf("%slocks/%d", prefix, choose()))
		err := mutex.Lock(ctx)
		if err == nil {
			err = mutex.Unlock(ctx)
		}
		return err
	}
}

func list(client *clientv3.Client) operation {
	return func(ctx context.Context) error {
		response, err := client.Get(ctx, directory(rand.N(keyCount)), clientv3.WithPrefix())
		if err == nil && len(response.Kvs) != keysPerDirectory {
			err = errors.New("incomplete list")
		}
		return err
	}
}

var writer sync.Once

// watch receives one event. All callers watch the same key, which one client keeps writing.
func watch(client *clientv3.Client) operation {
	const name = prefix + "watched"
	changes, unread := client.Watch(context.Background(), name), 0
	write := func() {
		for {
			_, err := client.Put(context.Background(), name, value)
			check(err)
		}
	}
	return func(context.Context) error {
		writer.Do(func() { go write() })
		for unread == 0 {
			response, isOpen := <-changes
			if !isOpen {
				return errors.New("the watch has ended")
			}
			unread = len(response.Events)
		}
		unread--
		return nil
	}
}
