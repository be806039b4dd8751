// CHECKS=continuity: an application of regress/packaging/package/upgrade.t.  The first line of its
// input is a soakCommand with its credential and prefix.  Until the input is closed, it puts new keys
// below PREFIXn/, watches them, and holds a lock for which a second session waits.
//
// It prints "put KEY REVISION" and "event KEY REVISION", "failed ..." for a put without an
// acknowledgment, "lost ..." for a watch, lease or lock, "compacted" if the second session has to
// queue again, and finally "end".
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func reportingSession(own *clientv3.Client) *concurrency.Session {
	session, err := concurrency.NewSession(own, concurrency.WithTTL(int(patience.Seconds())))
	must(err)
	go func() {
		<-session.Done()
		fmt.Println("lost a lease")
	}()
	return session
}

// The channel is closed when the watch has ended, or has delivered the key `last`.
func printEvents(watch clientv3.WatchChan, last string) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		var err error
		for response := range watch {
			err = response.Err()
			for _, event := range response.Events {
				fmt.Println("event", string(event.Kv.Key), event.Kv.ModRevision)
				if string(event.Kv.Key) == last {
					return
				}
			}
		}
		fmt.Println("lost the watch:", err)
	}()
	return done
}

// A waiting Mutex has a watch without events, which cannot resume after a compaction, as with etcd.
func waitForLock(ctx context.Context, mutex *concurrency.Mutex) error {
	for {
		if err := mutex.Lock(ctx); err != rpctypes.ErrCompacted {
			return err
		}
		fmt.Println("compacted")
	}
}

func putAndPrint(own *clientv3.Client, key string) {
	ctx, cancel := within(limit)
	defer cancel()
	if answer, err := own.Put(ctx, key, ""); err != nil {
		fmt.Println("failed", key, err)
	} else {
		fmt.Println("put", key, answer.Header.Revision)
	}
}

func runContinuity() {
	var who soakCommand
	line, err := stdin.ReadBytes('\n')
	must(err)
	must(json.Unmarshal(line, &who))
	ctx, own := context.Background(), connect(soakConfig(who))
	keys, lock := who.Prefix+"n/", who.Prefix+"lock"

	held := concurrency.NewMutex(reportingSession(own), lock)
	must(held.Lock(ctx))
	wanted, waited := concurrency.NewMutex(reportingSession(own), lock), make(chan error, 1)
	go func() { waited <- waitForLock(ctx, wanted) }()
	watch := own.Watch(ctx, keys, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	must(nextOf(watch))
	watched := printEvents(watch, keys+"last")

	input, stop := context.WithCancel(ctx)
	go func() {
		_, _ = stdin.ReadBytes('\n')
		stop()
	}()
	for n := 0; input.Err() == nil; n++ {
		putAndPrint(own, fmt.Sprint(keys, n))
		time.Sleep(100 * time.Millisecond)
	}
	putAndPrint(own, keys+"last")
	closed(watched, "the watch")

	owner, err := own.Txn(ctx).If(held.IsOwner()).Commit()
	must(err)
	if !owner.Succeeded {
		fmt.Println("lost the lock")
	}
	if len(waited) > 0 {
		fmt.Println("lost the place in the lock's queue:", <-waited)
	} else {
		must(held.Unlock(ctx))
		must(receive(waited, "lock for the second session"))
	}
	fmt.Println("end")
}
