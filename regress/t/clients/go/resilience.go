// CHECKS=resilience: the Go applications of regress/trials/resilience, whose clients have default options.
// The program prints "ready", runs until its input is closed, and then prints its tallies as JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	shortTTL     = 10
	sessionTTL   = 60              // the default of the library
	callDeadline = 5 * time.Second // the default of etcdctl
	betweenCalls = 200 * time.Millisecond
	// A read that begins with a pause of 3 s has one second after it.
	followerDeadline = 4 * time.Second
	followerLeases   = 30
	callKey          = "app/go/calls/key"
	// Watches expect an event for this key when the trial is over.
	lastKey = "app/go/calls/last"
)

type resilienceTrial struct {
	ctx       context.Context // never canceled
	endpoints []string        // the leader is first
	over      chan struct{}   // closed at the end of the trial
	surviving map[string]bool // the keys that exist at the end; set before over is closed
	pending   sync.WaitGroup  // the outcomes that have not been counted yet

	mutex   sync.Mutex
	tallies map[string][2]int // failures and attempts
}

// Runs f in the background, and counts its outcome.
func (t *resilienceTrial) count(measure string, f func() error) {
	t.pending.Add(1)
	go func() {
		defer t.pending.Done()
		err := f()
		t.mutex.Lock()
		defer t.mutex.Unlock()
		tally := t.tallies[measure]
		if err != nil {
			log.Printf("%s: %v", measure, err)
			tally[0]++
		}
		tally[1]++
		t.tallies[measure] = tally
	}()
}

// Returns a new client that knows one member.  Odd numbers log in with a password.
func (t *resilienceTrial) connect(number int) *clientv3.Client {
	c, name := config("", ""), "/app"
	if number%2 == 1 {
		c, name = config("app", os.Getenv("CLIENT_PASSWORD")), "/nameless"
	}
	dir := os.Getenv("CERTIFICATES")
	info := transport.TLSInfo{TrustedCAFile: dir + "/ca.crt", CertFile: dir + name + ".crt", KeyFile: dir + name + ".key"}
	var err error
	c.TLS, err = info.ClientConfig()
	must(err)
	c.Endpoints = []string{t.endpoints[number%len(t.endpoints)]}
	return connect(c)
}

// Starts an application on a new client.  The client learns the other endpoints only afterward, so
// that a fault hits the same streams in every run.
func (t *resilienceTrial) start(number int, application func(*clientv3.Client)) {
	made := t.connect(number)
	application(made)
	// the library opens its keepalive stream in the background
	time.AfterFunc(2*time.Second, func() { made.SetEndpoints(t.endpoints...) })
}

// Counts a loss if the client gives up the session, or if the server deletes its key.
func (t *resilienceTrial) hold(measure string, session *concurrency.Session, key string) {
	t.count(measure, func() error {
		select {
		case <-session.Done():
			return errors.New("the session has ended")
		case <-t.over:
		}
		if !t.surviving[key] {
			return errors.New("the key has been deleted")
		}
		return nil
	})
}

// Returns a lease that the client keeps alive, and an unused key.
func newKeyedSession(c *clientv3.Client, ttl int) (*concurrency.Session, string) {
	session, err := concurrency.NewSession(c, concurrency.WithTTL(ttl))
	must(err)
	return session, fmt.Sprint("app/go/held/", session.Lease())
}

// Keeps a key alive, as a service does to register itself.
func (t *resilienceTrial) register(c *clientv3.Client, measure string) {
	session, key := newKeyedSession(c, shortTTL)
	// a failure shows as a missing key
	_, _ = c.Put(t.ctx, key, "", clientv3.WithLease(session.Lease()))
	t.hold(measure, session, key)
}

// Holds a lock with a short TTL, and leads an election with the default TTL.
func (t *resilienceTrial) lead(c *clientv3.Client) {
	session, name := newKeyedSession(c, shortTTL)
	mutex := concurrency.NewMutex(session, name)
	// a failure shows as a missing key
	_ = mutex.Lock(t.ctx)
	t.hold("Go: locks lost", session, mutex.Key())

	session, name = newKeyedSession(c, sessionTTL)
	election := concurrency.NewElection(session, name)
	must(election.Campaign(t.ctx, ""))
	t.hold("Go: leaderships lost", session, election.Key())
}

// Watches a prefix of lastKey.
func (t *resilienceTrial) watch(c *clientv3.Client, prefix string) {
	ctx, cancel := context.WithCancel(t.ctx)
	responses := c.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	must(nextOf(responses))
	go func() {
		<-t.over
		time.AfterFunc(patience, cancel)
	}()
	t.count("Go: watches deaf or ended", func() error {
		for response := range responses {
			if response.Err() != nil {
				return response.Err()
			}
			for _, event := range response.Events {
				if string(event.Kv.Key) == lastKey {
					return nil
				}
			}
		}
		return errors.New("the last event has not arrived")
	})
}

// Performs the operations in turn, whether or not earlier calls have returned.
func (t *resilienceTrial) call(c *clientv3.Client, measure string, deadline time.Duration, operations ...clientv3.Op) {
	defer t.pending.Done()
	for i := 0; ; i++ {
		select {
		case <-t.over:
			return
		case <-time.After(betweenCalls):
		}
		operation := operations[i%len(operations)]
		t.count(measure, func() error {
			ctx, cancel := within(deadline)
			defer cancel()
			return errorOf(c.Do(ctx, operation))
		})
	}
}

// Keeps leases alive and reads, with a client that knows only the first follower and has a certificate.
func (t *resilienceTrial) stayOnFollower() {
	c := t.connect(1 + len(t.endpoints))
	for i := 0; i < followerLeases; i++ {
		t.register(c, "Go on the follower: leases lost")
	}
	t.pending.Add(1)
	go t.call(c, "Go on the follower: reads late", followerDeadline, clientv3.OpGet(callKey))
}

// Notes which keys have survived, and sends the watches their last event.
func (t *resilienceTrial) end(c *clientv3.Client) {
	found, err := c.Get(t.ctx, "app/go/held/", clientv3.WithPrefix())
	must(err)
	for _, kv := range found.Kvs {
		t.surviving[string(kv.Key)] = true
	}
	must(errorOf(c.Put(t.ctx, lastKey, "")))
	close(t.over)
}

// The value of an environment variable that must be an integer.
func intSetting(name string) int {
	value, err := strconv.Atoi(os.Getenv(name))
	must(err)
	return value
}

// Calls f as often as an environment variable says, with a limited number of calls at a time.
func repeatFor(variable string, atOnce int, f func(i int)) {
	n := intSetting(variable)
	together(atOnce, func(first int) {
		for i := first; i < n; i += atOnce {
			f(i)
		}
	})
}

// The main function of this mode.
func runResilience() {
	t := resilienceTrial{ctx: context.Background(), endpoints: strings.Split(os.Getenv("URL"), ","),
		over: make(chan struct{}), surviving: map[string]bool{}, tallies: map[string][2]int{}}
	register := func(c *clientv3.Client) { t.register(c, "Go: leases lost") }
	repeatFor("PASSWORD_CLIENTS", 3, func(i int) { t.start(2*i+1, register) })
	t.start(0, func(c *clientv3.Client) { repeatFor("LEASES", 50, func(int) { register(c) }) })
	repeatFor("FOLLOWER_CLIENTS", 1, func(int) { t.stayOnFollower() })
	together(2*len(t.endpoints), func(i int) {
		t.start(i, func(c *clientv3.Client) { t.watch(c, lastKey) })
		t.start(i, t.lead)
	})
	together(2, func(i int) {
		t.start(i, func(c *clientv3.Client) {
			t.watch(c, "app/go/calls/")
			t.pending.Add(1)
			go t.call(c, "Go: calls failed", callDeadline, clientv3.OpPut(callKey, ""), clientv3.OpGet(callKey))
		})
	})
	fmt.Println("ready")
	_, _ = stdin.ReadBytes('\n')
	t.start(2, t.end) // this member is never down at the end
	t.pending.Wait()
	must(json.NewEncoder(os.Stdout).Encode(t.tallies))
}
