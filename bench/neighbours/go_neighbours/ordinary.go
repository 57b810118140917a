package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	callTimeout    = 10 * time.Second // longer than the servers' request timeout of 7 s
	concurrentPuts = 64
	pageKeys       = 500
	items          = "ordinary/items/"
	watchedKey     = "ordinary/watched"
	leasedKey      = "ordinary/leased"
)

// ordinary is the well-behaved client. All of its calls share one unimpaired connection.
type ordinary struct {
	client     *clientv3.Client
	session    *concurrency.Session
	written    atomic.Int64 // the revision of the last acknowledged put of watchedKey
	watched    atomic.Int64 // the revision of the last event
	watchEnded atomic.Bool
}

func prepareOrdinary() *ordinary {
	o := &ordinary{client: must(connect("ordinary"))}
	check(load(o.client, items, 2*pageKeys, smallValue))
	events := o.client.Watch(background, watchedKey, clientv3.WithCreatedNotify())
	<-events
	go func() {
		count(result.Errors, "watch", o.follow(events))
		o.watchEnded.Store(true)
	}()
	// The TTL is shorter than the run, so the lease survives only if it is renewed.
	ttl := max(3, int(duration.Seconds()*3/4))
	o.session = must(concurrency.NewSession(o.client, concurrency.WithTTL(ttl)))
	must(o.client.Put(background, leasedKey, "", clientv3.WithLease(o.session.Lease())))
	return o
}

func (o *ordinary) run(span time.Duration) {
	var group sync.WaitGroup
	group.Go(func() {
		measure("put", 1, span, o.putWatched)
		call("watch", o.awaitEvents)
	})
	group.Go(func() {
		measure("get", 1, span, o.get)
		call("lease", o.checkLease)
	})
	group.Go(func() { measure("concurrent-put", concurrentPuts, span, o.put) })
	group.Go(func() { measure("page", 1, span, o.page) })
	group.Go(func() { measure("lock", 1, span, o.lock) })
	group.Wait()
}

// call runs an operation once, records any error, and returns whether the operation succeeded.
func call(name string, operation func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(background, callTimeout)
	defer cancel()
	err := operation(ctx)
	if err != nil {
		count(result.Errors, name, err)
	}
	return err == nil
}

// measure repeats an operation for the span, and records the sum of the callers' rates.
func measure(name string, callers int, span time.Duration, operation func(context.Context) error) {
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			began, successes := time.Now(), 0.0
			for time.Since(began) < span {
				if call(name, operation) {
					successes++
				} else {
					time.Sleep(retryPause)
				}
			}
			result.Lock()
			defer result.Unlock()
			result.Rates[name] += successes / time.Since(began).Seconds()
		})
	}
	group.Wait()
}

func (o *ordinary) putWatched(ctx context.Context) error {
	response, err := o.client.Put(ctx, watchedKey, smallValue)
	if err == nil {
		o.written.Store(response.Header.Revision)
	}
	return err
}

func (o *ordinary) put(ctx context.Context) error {
	return errorOf(o.client.Put(ctx, key(items, rand.N(2*pageKeys)), smallValue))
}

func (o *ordinary) read(ctx context.Context, first string, keys int, options ...clientv3.OpOption) error {
	response, err := o.client.Get(ctx, first, options...)
	if err == nil && len(response.Kvs) != keys {
		return errors.New("keys are missing")
	}
	return err
}

func (o *ordinary) get(ctx context.Context) error {
	return o.read(ctx, key(items, rand.N(2*pageKeys)), 1)
}

func (o *ordinary) page(ctx context.Context) error {
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(items))
	return o.read(ctx, key(items, rand.N(pageKeys)), pageKeys, end, clientv3.WithLimit(pageKeys))
}

func (o *ordinary) lock(ctx context.Context) error {
	mutex := concurrency.NewMutex(o.session, "ordinary/lock")
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	return mutex.Unlock(ctx)
}

func (o *ordinary) checkLease(ctx context.Context) error {
	response, err := o.client.Get(ctx, leasedKey)
	if o.session.Ctx().Err() != nil || err == nil && len(response.Kvs) == 0 {
		return errors.New("lost")
	}
	return err
}

// follow checks that the watch delivers every version of its key. It returns only on a failure.
func (o *ordinary) follow(events clientv3.WatchChan) error {
	var version int64
	for response := range events {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			if version++; event.Kv.Version != version {
				return errors.New("an event is missing or repeated")
			}
			o.watched.Store(event.Kv.ModRevision)
		}
	}
	return errors.New("closed")
}

// awaitEvents waits for the event of the last acknowledged put.
func (o *ordinary) awaitEvents(ctx context.Context) error {
	for o.watched.Load() < o.written.Load() && !o.watchEnded.Load() && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	return ctx.Err()
}
