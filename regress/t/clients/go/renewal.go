// CHECKS=renewal: the client's certificate expires after its file was replaced.  Run by
// certificate_renewal.t.
package main

import (
	"context"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

var renewalChecks = []check{{"no call fails when a renewed certificate expires", func(ctx context.Context) {
	holder, err := concurrency.NewSession(client)
	must(err)
	waiter, err := concurrency.NewSession(client)
	must(err)
	held := concurrency.NewMutex(holder, "lock")
	must(held.Lock(ctx))
	queue := client.Watch(ctx, "lock", clientv3.WithPrefix(), clientv3.WithRev(held.Header().Revision+1))
	locked := make(chan error, 1)
	go func() { locked <- concurrency.NewMutex(waiter, "lock").Lock(ctx) }()
	receive(queue, "waiter")
	lease, err := client.Grant(ctx, int64(patience.Seconds())/2)
	must(err)
	renewals, err := client.KeepAlive(ctx, lease.ID)
	must(err)

	// Each writer must see each of its puts exactly once.
	writing, stop := context.WithCancel(ctx)
	together(5, func(i int) {
		if i == 0 {
			defer stop()
			restartServer("expire")
			return
		}
		key := strconv.Itoa(i)
		events := client.Watch(ctx, key, clientv3.WithRev(1))
		for version := int64(1); writing.Err() == nil; version++ {
			_, err := client.Put(ctx, key, "")
			must(err)
			response := receive(events, "event")
			must(response.Err())
			equal(response.Events[0].Kv.Version, version)
		}
	})
	for len(renewals) > 0 {
		<-renewals
	}
	receive(renewals, "renewal")
	equal(len(locked), 0)
	must(held.Unlock(ctx))
	must(receive(locked, "lock"))
}}}
