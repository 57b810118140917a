package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	leaseTTL       = 10 // seconds
	attemptTimeout = 5 * time.Second
	stormTimeout   = 2 * time.Minute
)

// stormResult is the output of `storm`. Times are in seconds.
type stormResult struct {
	Served     float64 `json:"served"`
	LeasesLost int64   `json:"leases_lost"`
	Worst      float64 `json:"worst"`
}

// An agent is a client that holds a lease, and watches one directory.
type agent struct {
	number int
	lease  clientv3.LeaseID
	client *clientv3.Client
}

// resume connects, logs in, renews the lease, lists the directory and watches from that revision.
func (a *agent) resume(endpoint string) (err error) {
	if a.client, err = clientv3.New(configuration(endpoint, true, attemptTimeout)); err != nil {
		return err
	}
	timer := time.AfterFunc(attemptTimeout, func() { a.client.Close() })
	defer timer.Stop()
	ctx, name := a.client.Ctx(), directory(a.number*keysPerDirectory%keyCount)
	if a.lease == 0 {
		granted, err := a.client.Grant(ctx, leaseTTL)
		if err != nil {
			return err
		}
		a.lease = granted.ID
	}
	renewals, err := a.client.KeepAlive(ctx, a.lease)
	if err != nil {
		return err
	}
	listed, err := a.client.Get(ctx, name, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	start := clientv3.WithRev(listed.Header.Revision + 1)
	events := a.client.Watch(ctx, name, clientv3.WithPrefix(), start, clientv3.WithCreatedNotify())
	if created := <-events; !created.Created || created.Err() != nil {
		return fmt.Errorf("no watch: %v", created.Err())
	}
	<-renewals // The channel is closed if the lease has expired, which `storm` counts later.
	return ctx.Err()
}

// worstLatency writes a key every 10 ms until `stop` is closed. A write's latency includes retries.
func worstLatency(client *clientv3.Client, stop <-chan struct{}) (worst time.Duration) {
	for began := time.Now(); ; {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_, err := client.Put(ctx, prefix+"bystander", value)
		cancel()
		worst = max(worst, time.Since(began))
		select {
		case <-stop:
			return worst
		case <-time.After(10 * time.Millisecond):
		}
		if err == nil {
			began = time.Now()
		}
	}
}

// storm connects agents to the first member, kills that member, and moves them to the others.
func storm(urls []string, count, pid int) stormResult {
	agents, survivors := make([]agent, count), urls[1:]
	inParallel(count, func(i int) {
		agents[i].number = i
		check(agents[i].resume(urls[0]))
	})
	bystander, stop, worst := connect(survivors[0], true), make(chan struct{}), make(chan time.Duration)
	go func() { worst <- worstLatency(bystander, stop) }()
	time.Sleep(time.Second)

	announce("connected")
	began := time.Now()
	check(syscall.Kill(pid, syscall.SIGKILL))
	var group sync.WaitGroup
	for i := range agents {
		group.Go(func() {
			for {
				if agents[i].client != nil {
					agents[i].client.Close()
				}
				err := agents[i].resume(survivors[i%len(survivors)])
				if err == nil {
					return
				} else if time.Since(began) > stormTimeout {
					check(err)
				}
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
	group.Wait()
	served := time.Since(began)
	announce("served")
	close(stop)
	latency := <-worst

	var lost atomic.Int64
	inParallel(count, func(i int) {
		left, err := bystander.TimeToLive(context.Background(), agents[i].lease)
		check(err)
		if left.TTL < 0 {
			lost.Add(1)
		}
	})
	return stormResult{served.Seconds(), lost.Load(), latency.Seconds()}
}
