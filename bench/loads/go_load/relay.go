package main

import (
	"bytes"
	"net"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"
)

const (
	chunkBytes     = 64 << 10
	chunksInFlight = 4096
)

type chunk struct {
	data []byte
	due  time.Time
}

// relay forwards each `address=target` route with a delay in both directions. It never returns.
func relay(routes []string, delay time.Duration) {
	runtime.GOMAXPROCS(64) // each delayed chunk blocks a thread
	for _, route := range routes {
		address, target, _ := strings.Cut(route, "=")
		listener, err := net.Listen("tcp", address)
		check(err)
		go accept(listener, target, delay)
	}
	os.Stdin.Read(make([]byte, 1)) // returns when the benchmark has ended
	os.Exit(0)
}

func accept(listener net.Listener, target string, delay time.Duration) {
	for {
		near, err := listener.Accept()
		check(err)
		far, err := net.Dial("tcp", target)
		if err != nil {
			near.Close()
			continue
		}
		go forward(near, far, delay)
		go forward(far, near, delay)
	}
}

func forward(from, to net.Conn, delay time.Duration) {
	chunks := make(chan chunk, chunksInFlight)
	defer close(chunks)
	go deliver(chunks, to)
	buffer := make([]byte, chunkBytes)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		chunks <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
	}
}

func deliver(chunks <-chan chunk, to net.Conn) {
	defer to.Close()
	for next := range chunks {
		// time.Sleep would add up to a millisecond.
		for left := time.Until(next.due); left > 0; left = time.Until(next.due) {
			timeout := syscall.NsecToTimeval(left.Nanoseconds())
			syscall.Select(0, nil, nil, nil, &timeout)
		}
		to.Write(next.data)
	}
}
