// A service that connects with newClient() of doc/applications/clients.md; run
// by go_token_file.t with a URL, a CA file and a token file as its arguments.
//
// It writes a key with a lease, and prints a line for each renewal.  It panics
// if a write fails, the lease is lost, or its watch misses or repeats an event.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The result of a call that must succeed.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func main() {
	ctx := context.Background()
	config := must(transport.TLSInfo{TrustedCAFile: os.Args[2]}.ClientConfig())
	client := must(newClient(os.Args[1:2], config, os.Args[3]))
	lease := must(client.Grant(ctx, 6)).ID
	renewals := must(client.KeepAlive(ctx, lease))
	watch := client.Watch(ctx, "a", clientv3.WithRev(1))
	for range time.Tick(20 * time.Millisecond) {
		revision := must(client.Put(ctx, "a", "", clientv3.WithLease(lease))).Header.Revision
		if got := <-watch; len(got.Events) != 1 || got.Events[0].Kv.ModRevision != revision {
			panic(fmt.Sprint("no event for revision ", revision, ": ", got.Events, got.Err()))
		}
		select {
		case renewal := <-renewals:
			if renewal == nil {
				panic("the lease is lost")
			}
			fmt.Println("renewed at revision", renewal.Revision)
		default:
		}
	}
}
