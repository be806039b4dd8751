// CHECKS=soak: the applications of regress/trials/soak/soak.t.  Each line of input is a soakCommand, and is
// answered with a soakReport.  URL lists the endpoints, and CERT and KEY are those of root.
//
// A resident is an application that runs until it is restarted with a new credential.  A visitor is
// a user with a new name, who is created, works for a moment, and is deleted.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	soakDeadline = 10 * time.Second
	// the average time between two rounds of a resident, and between two visitors
	soakInterval = 16 * time.Second
)

// With a User, the resident of that name is started or restarted.  It has a Password, or else the
// files Certificate.crt and Certificate.key.  It begins with so many Reads at each member.  Visitors
// makes the visitors begin to arrive.
type soakCommand struct {
	User, Prefix, Password, Certificate string
	Reads                               int
	Visitors                            bool
}

// What has happened since the previous report.
type soakReport struct {
	Microseconds map[string][]int64 // of each call, by its kind
	Failures     []string
}

var soak struct {
	sync.Mutex
	soakReport
}

// Runs f and records how long it took, or its failure.  Returns whether it succeeded.
func timed(kind, user string, f func(ctx context.Context)) (succeeded bool) {
	ctx, cancel := within(soakDeadline)
	defer cancel()
	began := time.Now()
	defer func() {
		what := recover()
		soak.Lock()
		defer soak.Unlock()
		if succeeded = what == nil; succeeded {
			soak.Microseconds[kind] = append(soak.Microseconds[kind], time.Since(began).Microseconds())
		} else {
			soak.Failures = append(soak.Failures, fmt.Sprintf("%s of %s: %v", kind, user, what))
		}
	}()
	f(ctx)
	return
}

// The configuration of a client with all endpoints, and with the credential in the command.
func soakConfig(who soakCommand) clientv3.Config {
	c := config("", "")
	c.Endpoints, c.DialTimeout = strings.Split(os.Getenv("URL"), ","), soakDeadline
	info := transport.TLSInfo{TrustedCAFile: os.Getenv("CA")}
	if who.Password != "" {
		c.Username, c.Password = who.User, who.Password
	} else {
		info.CertFile, info.KeyFile = who.Certificate+".crt", who.Certificate+".key"
	}
	var err error
	c.TLS, err = info.ClientConfig()
	must(err)
	return c
}

// Calls f with 0, 1, 2 and so on, at random intervals, until stop is closed.
func repeat(stop <-chan struct{}, f func(n int)) {
	for n := 0; ; n++ {
		select {
		case <-stop:
			return
		case <-time.After(soakInterval/2 + time.Duration(rand.Int63n(int64(soakInterval)))):
			f(n)
		}
	}
}

type resident struct {
	soakCommand
	*clientv3.Client
	session *concurrency.Session
	// of the key "counter", whose value is its version
	version int64
	events  clientv3.WatchChan

	stop, stopped chan struct{}
}

// Connects, creates a session and the resident's keys, and begins to watch the counter.
func (r *resident) start(ctx context.Context) {
	var err error
	r.Client = connect(soakConfig(r.soakCommand))
	r.session, err = concurrency.NewSession(r.Client)
	must(err)
	operations := []clientv3.Op{clientv3.OpGet(r.Prefix + "counter")}
	for i := 0; i < 50; i++ {
		operations = append(operations, clientv3.OpPut(r.Prefix+"config/"+strconv.Itoa(i), strings.Repeat("c", 1000)))
	}
	answer, err := r.Txn(ctx).Then(operations...).Commit()
	must(err)
	for _, kv := range answer.Responses[0].GetResponseRange().Kvs {
		r.version = kv.Version
	}
	r.events = r.Watch(context.Background(), r.Prefix+"counter", clientv3.WithRev(answer.Header.Revision+1))
}

// Makes the first reads, a few at a time.  The client sends them to the members in rotation.
func (r *resident) warmUp() {
	const nreaders = 12
	var readers sync.WaitGroup
	for i := 0; i < nreaders && r.Reads > 0; i++ {
		readers.Add(1)
		go func() {
			defer readers.Done()
			timed("first reads", r.User, func(ctx context.Context) {
				for n := 0; n < r.Reads*len(r.Endpoints())/nreaders; n++ {
					must(errorOf(r.Get(ctx, r.Prefix+"counter")))
				}
			})
		}()
	}
	readers.Wait()
}

// Raises the counter.  The response, a read and the watch must show the write exactly once.
func (r *resident) count() {
	key, value := r.Prefix+"counter", strconv.FormatInt(r.version+1, 10)
	if !timed("put", r.User, func(ctx context.Context) { must(errorOf(r.Put(ctx, key, value))) }) {
		return
	}
	r.version++
	timed("event", r.User, func(context.Context) {
		answer := receive(r.events, "event")
		must(answer.Err())
		equal(len(answer.Events), 1)
		equal(string(answer.Events[0].Kv.Value), value)
	})
	timed("get", r.User, func(ctx context.Context) {
		answer, err := r.Get(ctx, key)
		must(err)
		equal(string(answer.Kvs[0].Value), value)
		equal(answer.Kvs[0].Version, r.version)
	})
}

// Registers a key with a new name under a new lease.  Half of the leases are left to expire.
func (r *resident) register(ctx context.Context) {
	lease, err := r.Grant(ctx, 10)
	must(err)
	must(errorOf(r.Put(ctx, fmt.Sprintf("%spods/%016x", r.Prefix, lease.ID), "up", clientv3.WithLease(lease.ID))))
	if rand.Intn(2) == 0 {
		must(errorOf(r.Revoke(ctx, lease.ID)))
	}
}

// Fails if the session's lease has been lost.
func (r *resident) lock(ctx context.Context) {
	mutex := concurrency.NewMutex(r.session, r.Prefix+"lock")
	must(mutex.Lock(ctx))
	must(mutex.Unlock(ctx))
}

// Lists the resident's keys and watches them for a moment, as a controller does at startup.
func (r *resident) list(ctx context.Context) {
	answer, err := r.Get(ctx, r.Prefix+"config/", clientv3.WithPrefix())
	must(err)
	equal(len(answer.Kvs), 50)
	events := r.Watch(ctx, r.Prefix+"blob", clientv3.WithRev(answer.Header.Revision+1))
	must(errorOf(r.Put(ctx, r.Prefix+"blob", strings.Repeat("b", 1+rand.Intn(32<<10)))))
	event := receive(events, "event")
	must(event.Err())
}

func (r *resident) trespass(ctx context.Context) {
	mustBe(errorOf(r.Get(ctx, fmt.Sprintf("/elsewhere/%d", rand.Int63()))), rpctypes.ErrPermissionDenied)
}

// The tasks take turns.  If they were drawn at random, the watch stream's token would sometimes be
// idle until it expired, and the client does not renew that token (doc/applications/clients.md).
func (r *resident) run() {
	first := rand.Intn(4)
	repeat(r.stop, func(n int) {
		r.count()
		switch (first + n) % 4 {
		case 0:
			timed("lease", r.User, r.register)
		case 1:
			timed("lock", r.User, r.lock)
		case 2:
			timed("list", r.User, r.list)
		case 3:
			timed("denial", r.User, r.trespass)
		}
	})
	r.session.Close()
	r.Close()
	close(r.stopped)
}

// The whole life of a user and its role.  The user is deleted while its watch is open.
func visit(n int) {
	name := "visitor" + strconv.Itoa(n)
	key := "/visitors/" + name + "/key"
	var visitor *clientv3.Client
	var events clientv3.WatchChan
	_ = timed("add user", name, func(ctx context.Context) {
		must(errorOf(root.RoleAdd(ctx, name)))
		must(errorOf(root.RoleGrantPermission(ctx, name, key, "", clientv3.PermissionType(clientv3.PermReadWrite))))
		must(errorOf(root.UserAdd(ctx, name, name)))
		must(errorOf(root.UserGrantRole(ctx, name, name)))
	}) && timed("login", name, func(context.Context) {
		visitor = connect(soakConfig(soakCommand{User: name, Password: name}))
	}) && timed("visit", name, func(ctx context.Context) {
		lease, err := visitor.Grant(ctx, 20)
		must(err)
		answer, err := visitor.Put(ctx, key, "here", clientv3.WithLease(lease.ID))
		must(err)
		events = visitor.Watch(context.Background(), key, clientv3.WithRev(answer.Header.Revision))
		equal(len(receive(events, "event").Events), 1)
		mustBe(errorOf(visitor.Authenticate(ctx, "not-"+name, name)), rpctypes.ErrAuthFailed)
	}) && timed("delete user", name, func(ctx context.Context) {
		must(errorOf(root.UserDelete(ctx, name)))
		must(errorOf(root.RoleDelete(ctx, name)))
		mustBe(errorOf(visitor.Get(ctx, key)), rpctypes.ErrAuthFailed)
		end := receive(events, "end of the watch")
		need(end.Err() != nil, "the watch of a deleted user continues")
	})
	if visitor != nil {
		visitor.Close()
	}
}

func runSoak() {
	soak.Microseconds = map[string][]int64{}
	residents := map[string]*resident{}
	root = connect(soakConfig(soakCommand{Certificate: strings.TrimSuffix(os.Getenv("CERT"), ".crt")}))
	for commands := json.NewDecoder(stdin); ; {
		var command soakCommand
		if commands.Decode(&command) != nil {
			return
		}
		if old := residents[command.User]; old != nil {
			close(old.stop)
			<-old.stopped
			delete(residents, command.User)
		}
		r := &resident{soakCommand: command, stop: make(chan struct{}), stopped: make(chan struct{})}
		if r.User != "" && timed("start", r.User, r.start) {
			residents[r.User] = r
			r.warmUp()
			go r.run()
		}
		if command.Visitors {
			// The server closes a connection that has never been used, so each of root's gets a call.
			for range root.Endpoints() {
				timed("get", "root", func(ctx context.Context) { must(errorOf(root.Get(ctx, "/visitors/"))) })
			}
			go repeat(nil, visit)
		}
		soak.Lock()
		report := soak.soakReport
		soak.soakReport = soakReport{Microseconds: map[string][]int64{}}
		soak.Unlock()
		must(json.NewEncoder(os.Stdout).Encode(report))
	}
}
