// CHECKS=holder: one client that keeps leases of 15 s alive, and watches /app/, until its
// input is closed.  It prints a line for each event, and for whatever it loses.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func runHolder() {
	c := config(os.Getenv("CLIENT_USER"), os.Getenv("CLIENT_PASSWORD"))
	c.Endpoints = strings.Split(os.Getenv("URL"), ",")
	ctx, holder := clientv3.WithRequireLeader(context.Background()), connect(c)
	watch := holder.Watch(ctx, "/app/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	must(nextOf(watch))
	go func() {
		for response := range watch {
			for _, event := range response.Events {
				fmt.Println(event.Type, string(event.Kv.Key), event.Kv.ModRevision)
			}
			if response.Err() != nil {
				fmt.Println("LOST the watch:", response.Err())
			}
		}
	}()
	for i := 0; i < 10; i++ {
		lease, err := holder.Grant(ctx, 15)
		must(err)
		must(errorOf(holder.Put(ctx, fmt.Sprint("/app/leased/", i), "", clientv3.WithLease(lease.ID))))
		renewals, err := holder.KeepAlive(ctx, lease.ID)
		must(err)
		go func() {
			for range renewals {
			}
			fmt.Println("LOST a lease")
		}()
	}
	_, _ = stdin.ReadBytes('\n')
}
