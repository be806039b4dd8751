// CHECKS=traffic: one client that makes calls of several kinds at a steady rate, whether or not
// earlier ones have returned, until its input is closed.  It prints a JSON line for each round.
//
// A round has as many calls of each kind as there are endpoints.  The client uses its connections
// in turn, so a member that fails one kind of call causes a failure in nearly every round.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const betweenKinds = 100 * time.Millisecond

var deadline = slow(3 * time.Second)

type callResult struct {
	Kind, Key, Error string
}

type roundResult struct {
	Began float64 // seconds since 1970
	Calls []callResult
}

type traffic struct {
	*clientv3.Client
	lease clientv3.LeaseID

	// the newest acknowledged put
	mutex    sync.Mutex
	key      string
	revision int64
}

// Connects, and creates the lease and the key that the first round needs.
func (t *traffic) start(c clientv3.Config) (err error) {
	if t.Client == nil {
		if t.Client, err = clientv3.New(c); err != nil {
			return err
		}
	}
	ctx, cancel := within(deadline)
	defer cancel()
	lease, err := t.Grant(ctx, 1800)
	if err != nil {
		return err
	}
	t.lease = lease.ID
	return t.call(ctx, "put", os.Getenv("PREFIX"))
}

func (t *traffic) newest() (string, int64) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	return t.key, t.revision
}

// Only a put uses newKey.
func (t *traffic) call(ctx context.Context, kind, newKey string) error {
	key, revision := t.newest()
	switch kind {
	case "put":
		answer, err := t.Put(ctx, newKey, "")
		t.mutex.Lock()
		defer t.mutex.Unlock()
		if err == nil && answer.Header.Revision > t.revision {
			t.key, t.revision = newKey, answer.Header.Revision
		}
		return err
	case "get":
		answer, err := t.Get(ctx, key)
		if err == nil && answer.Count == 0 {
			return errors.New("an acknowledged write is missing")
		}
		return err
	case "watch":
		watcher := clientv3.NewWatcher(t.Client)
		defer watcher.Close()
		if answer, ok := <-watcher.Watch(clientv3.WithRequireLeader(ctx), key, clientv3.WithRev(revision)); ok {
			return answer.Err()
		}
		return context.DeadlineExceeded
	case "renew":
		return errorOf(t.KeepAliveOnce(ctx, t.lease))
	default:
		return errorOf(t.Authenticate(ctx, t.Username, t.Password))
	}
}

// Returns when all calls have begun, with a function that waits for their results.
func (t *traffic) beginRound(number int) func() roundResult {
	kinds, each := []string{"put", "get", "watch", "renew", "login"}, len(t.Endpoints())
	calls := make([]callResult, len(kinds)*each)
	began := float64(time.Now().UnixMicro()) / 1e6
	var running sync.WaitGroup
	for i := range calls {
		calls[i] = callResult{Kind: kinds[i/each], Key: fmt.Sprintf("%s%d/%d", os.Getenv("PREFIX"), number, i)}
		running.Add(1)
		go func(call *callResult) {
			defer running.Done()
			ctx, cancel := within(deadline)
			defer cancel()
			if err := t.call(ctx, call.Kind, call.Key); err != nil {
				call.Error = err.Error()
			}
		}(&calls[i])
		if (i+1)%each == 0 {
			time.Sleep(betweenKinds)
		}
	}
	return func() roundResult {
		running.Wait()
		return roundResult{began, calls}
	}
}

func runTraffic() {
	c := config(os.Getenv("CLIENT_USER"), os.Getenv("CLIENT_PASSWORD"))
	c.Endpoints = strings.Split(os.Getenv("URL"), ",")
	c.DialTimeout = deadline
	// gRPC allows no shorter interval
	c.DialKeepAliveTime, c.DialKeepAliveTimeout = 10*time.Second, deadline
	input, end := context.WithCancel(context.Background())
	go func() {
		_, _ = stdin.ReadBytes('\n')
		end()
	}()
	var t traffic
	for t.start(c) != nil {
		if input.Err() != nil {
			return
		}
		time.Sleep(betweenKinds)
	}
	rounds := make(chan func() roundResult, 1000)
	go func() {
		for number := 0; input.Err() == nil; number++ {
			rounds <- t.beginRound(number)
		}
		close(rounds)
	}()
	for wait := range rounds {
		must(json.NewEncoder(os.Stdout).Encode(wait()))
	}
}
