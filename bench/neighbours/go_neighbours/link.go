package main

import (
	"context"
	"net"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	receiveBufferBytes = 128 << 10 // keeps the kernel from absorbing megabytes of responses
	halfCloseAfter     = 1500 * time.Millisecond
)

// link is a connection that the -link flag impairs from the start of the run.
//
// A slow link is limited in both directions. The other links stop reading, and an uploader's link
// also stops writing.
type link struct {
	net.Conn
	upload *upload // nil unless the client is an uploader
}

func connectImpaired(upload *upload) *clientv3.Client {
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		tcp := conn.(*net.TCPConn)
		if *linkState == "half-closed" {
			go func() {
				<-started
				time.Sleep(halfCloseAfter)
				tcp.CloseWrite()
			}()
		}
		return &link{conn, upload}, tcp.SetReadBuffer(receiveBufferBytes)
	}
	return must(connect("neighbour", grpc.WithContextDialer(dial)))
}

func hasStarted() bool {
	select {
	case <-started:
		return true
	default:
		return false
	}
}

// impair waits for as long as the link needs to transfer the bytes.
func impair(bytes int) {
	if *linkState != "slow" {
		select {}
	}
	time.Sleep(time.Duration(bytes) * time.Second / time.Duration(*linkRate))
}

func (l *link) Read(buffer []byte) (int, error) {
	n, err := l.Conn.Read(buffer)
	if hasStarted() {
		impair(n)
	}
	return n, err
}

func (l *link) Write(data []byte) (int, error) {
	if l.upload != nil {
		l.upload.admit(len(data))
	}
	if hasStarted() && (l.upload != nil || *linkState == "slow") {
		impair(len(data))
	}
	return l.Conn.Write(data)
}
