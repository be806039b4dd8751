// CHECKS=storm: CLIENTS clients connect to URL at once, for resilience/storm.py.
// Each has its own connection, reads one key, and then stays connected.  For each
// client that is served within SECONDS, a line says after how many seconds.
package main

import (
	"context"
	"fmt"
	"net"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// A connection on which every round trip takes longer.
type distantConn struct {
	net.Conn
	latency time.Duration
}

func (c distantConn) Write(data []byte) (int, error) {
	time.Sleep(c.latency)
	return c.Conn.Write(data)
}

// The clients keep gRPC's connect timeout of 20 s, and its backoff.
func runStorm() {
	settings := config("", "")
	// only limits clientv3.New(), which does not wait for the connection
	settings.DialTimeout = 0
	if latency := time.Duration(intSetting("LATENCY_MS")) * time.Millisecond; latency > 0 {
		settings.DialOptions = append(settings.DialOptions, grpc.WithContextDialer(
			func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
				return distantConn{conn, latency}, err
			}))
	}
	clients := make([]*clientv3.Client, intSetting("CLIENTS"))
	began := time.Now()
	ctx, cancel := within(time.Duration(intSetting("SECONDS")) * time.Second)
	defer cancel()
	together(len(clients), func(i int) {
		clients[i] = connect(settings)
		for ctx.Err() == nil {
			if _, err := clients[i].Get(ctx, "key"); err == nil {
				fmt.Println(time.Since(began).Seconds())
				return
			}
			time.Sleep(time.Second)
		}
	})
}
