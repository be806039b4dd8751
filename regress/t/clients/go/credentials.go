// CHECKS=credentials: applications that hold requests while something happens to their
// credentials.  go_credentials.t has the cases.
//
// The first line of the input is a JSON array of applications, and the second says that
// the event is over.  Each line of the output is a JSON array with the index of an
// application, a subject and a text.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
)

type application struct {
	URL, User, Password, Certificate, Prefix string

	index int
}

func (a *application) say(subject, text string) {
	line, err := json.Marshal([]interface{}{a.index, subject, text})
	must(err)
	fmt.Println(string(line))
}

func (a *application) report(request string, err error) {
	if err == nil {
		a.say(request, "served")
	} else {
		a.say(request, err.Error())
	}
}

// The client logs in for each stream, so it has several tokens.
func (a *application) reportTokens(ctx context.Context, method string, request, response interface{},
	conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
	err := next(ctx, method, request, response, conn, options...)
	if login, ok := response.(*etcdserverpb.AuthenticateResponse); ok && err == nil {
		a.say("token", login.Token)
	}
	return err
}

func (a *application) connect() *clientv3.Client {
	tls, err := transport.TLSInfo{TrustedCAFile: os.Getenv("CA"), CertFile: a.Certificate, KeyFile: a.Certificate}.ClientConfig()
	must(err)
	c := config(a.User, a.Password)
	c.Endpoints, c.TLS = []string{a.URL}, tls
	c.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(a.reportTokens)}
	return connect(c)
}

func (a *application) run(eventIsOver <-chan struct{}) {
	ctx, own := context.Background(), a.connect()
	var leases [2]clientv3.LeaseID
	for i := range leases {
		lease, err := own.Grant(ctx, 3600)
		must(err)
		leases[i] = lease.ID
	}
	must(firstOf(own.KeepAlive(ctx, leases[0])))
	session, err := concurrency.NewSession(own, concurrency.WithLease(leases[0]))
	must(err)
	news := own.Watch(ctx, a.Prefix+"news", clientv3.WithCreatedNotify())
	must(nextOf(news))
	go func() { a.report("watch", nextOf(news)) }()
	go func() { a.report("lock", concurrency.NewMutex(session, a.Prefix+"lock").Lock(ctx)) }()
	a.say("ready", "")

	<-eventIsOver
	// The second lease is renewed at once, on the stream of the first.
	go func() { a.report("keepalive", firstOf(own.KeepAlive(ctx, leases[1]))) }()
	a.report("put", errorOf(own.Put(ctx, a.Prefix+"new", "v")))
}

func runApplications() {
	var applications []application
	line, err := stdin.ReadBytes('\n')
	must(err)
	must(json.Unmarshal(line, &applications))
	eventIsOver := make(chan struct{})
	for i := range applications {
		applications[i].index = i
		go applications[i].run(eventIsOver)
	}
	must(errorOf(stdin.ReadBytes('\n')))
	close(eventIsOver)
	_, _ = stdin.ReadBytes('\n') // until the input is closed
}
