package main

import (
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

const (
	uploadBytes = 90_000_000             // per connection; a quarter of what its calls have to send
	uploadQuiet = 300 * time.Millisecond // without progress for this long, an upload counts as blocked
)

// upload is the part of a connection's puts that is sent at full speed, just before the run.
type upload struct {
	queueing sync.Mutex // blocks writes until all calls are queued, so that their frames interleave
	sent     atomic.Int64
}

func (u *upload) admit(bytes int) {
	u.queueing.Lock()
	defer u.queueing.Unlock()
	if u.sent.Add(int64(bytes)) > uploadBytes {
		<-started
	}
}

// send starts the puts, and returns when they make no more progress or the time is up.
func (u *upload) send(put func()) {
	u.queueing.Lock()
	for range 1_900 {
		go put()
	}
	time.Sleep(uploadQuiet)
	u.queueing.Unlock()
	for began, before := time.Now(), int64(0); u.sent.Load() > before && time.Since(began) < *duration; {
		before = u.sent.Load()
		time.Sleep(uploadQuiet)
	}
}

// encoded is a codec that sends the same bytes in every call, so that calls share one buffer.
type encoded []byte

func (e encoded) Marshal(any) ([]byte, error) { return e, nil }
func (encoded) Unmarshal([]byte, any) error   { return nil }
func (encoded) Name() string                  { return "proto" }

func uploaders(n neighbour) {
	request := &etcdserverpb.PutRequest{Key: []byte(n.prefix()), Value: []byte(largeValue)}
	codec := grpc.ForceCodec(encoded(must(proto.Marshal(request))))
	for range 4 {
		u := new(upload)
		kv := etcdserverpb.NewKVClient(connectImpaired(u).ActiveConnection())
		put := func() { count(result.Neighbours, string(n), errorOf(kv.Put(background, request, codec))) }
		beforeStart.Go(func() {
			<-connected
			u.send(put)
		})
	}
}
