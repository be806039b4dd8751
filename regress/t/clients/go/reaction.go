// CHECKS=reaction: makes one call, and reports how the client reacts to an error.
// go_errors.t has the cases.  The argument is a scenario in JSON.  The output is the
// line "running" if a watch has been created, and at the end a JSON array with the
// first error on the wire and the result that the application gets.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

type scenario struct {
	Call, Key             string
	Lease                 clientv3.LeaseID
	User, Password, Token string
	RequireLeader         bool
	// The client knows only First until the first error, so that it cannot avoid it.
	First string
	Then  []string
	// If set, the first unary call gets this status without reaching a server.
	FakeCode codes.Code
	FakeText string

	once       sync.Once
	firstError string
}

var errSilent = errors.New("closed without an error")

func errorOf[T any](_ T, err error) error { return err }

func firstOf[T any](channel <-chan T, err error) error {
	if err == nil {
		if _, ok := <-channel; !ok {
			return errSilent
		}
	}
	return err
}

// Waits for the creation of a watch, or for an event after that.
func nextOf(watch clientv3.WatchChan) error {
	if response, ok := <-watch; ok {
		return response.Err()
	}
	return errSilent
}

func (s *scenario) call(ctx context.Context) error {
	switch s.Call {
	case "get":
		return errorOf(client.Get(ctx, s.Key))
	case "serializable get":
		return errorOf(client.Get(ctx, s.Key, clientv3.WithSerializable()))
	case "put":
		return errorOf(client.Put(ctx, s.Key, "v"))
	case "grant":
		return errorOf(client.Grant(ctx, 600))
	case "keepalive":
		return firstOf(client.KeepAlive(ctx, s.Lease))
	case "single keepalive":
		return errorOf(client.KeepAliveOnce(ctx, s.Lease))
	case "observe":
		session, err := concurrency.NewSession(client, concurrency.WithLease(s.Lease))
		must(err)
		return firstOf(concurrency.NewElection(session, "election").Observe(ctx), nil)
	case "watch":
		return nextOf(client.Watch(ctx, s.Key, clientv3.WithRev(1)))
	case "running watch":
		// both share one stream
		must(nextOf(client.Watch(ctx, "revoked", clientv3.WithCreatedNotify())))
		watch := client.Watch(ctx, s.Key, clientv3.WithCreatedNotify())
		must(nextOf(watch))
		fmt.Println("running")
		return nextOf(watch)
	}
	panic("unknown call " + s.Call)
}

func (s *scenario) note(err error) error {
	if err != nil {
		s.once.Do(func() {
			s.firstError = status.Convert(err).Message()
			if len(s.Then) > 0 {
				client.SetEndpoints(s.Then...)
			}
		})
	}
	return err
}

// This release of the client has no Config.Token.
func (s *scenario) withToken(ctx context.Context) context.Context {
	if s.Token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "token", s.Token)
}

// The two interceptors run below the client's own, so they see each attempt.
func (s *scenario) onUnary(ctx context.Context, method string, request, response interface{}, conn *grpc.ClientConn,
	next grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if s.FakeText != "" && client != nil && s.firstError == "" {
		return s.note(status.Error(s.FakeCode, s.FakeText))
	}
	return s.note(next(s.withToken(ctx), method, request, response, conn, options...))
}

func (s *scenario) onStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := next(s.withToken(ctx), desc, conn, method, options...)
	return notedStream{stream, s}, s.note(err)
}

type notedStream struct {
	grpc.ClientStream
	scenario *scenario
}

func (n notedStream) RecvMsg(message interface{}) error {
	return n.scenario.note(n.ClientStream.RecvMsg(message))
}

func runReaction() {
	var s scenario
	must(json.Unmarshal([]byte(os.Args[1]), &s))
	c := config(s.User, s.Password)
	c.Endpoints = []string{s.First}
	c.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(s.onUnary), grpc.WithChainStreamInterceptor(s.onStream)}
	client = connect(c)
	ctx, cancel := within(limit)
	defer cancel()
	if s.RequireLeader {
		ctx = clientv3.WithRequireLeader(ctx)
	}
	result := "ok"
	if err := s.call(ctx); err != nil {
		result = err.Error()
	}
	s.once.Do(func() {}) // waits for a concurrent note()
	must(json.NewEncoder(os.Stdout).Encode([]string{s.firstError, result}))
}
