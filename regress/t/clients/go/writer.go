// CHECKS=writer: one client with the endpoints of all members, which makes the puts that
// regress/trials/cluster/workload.py asks for, side by side.  Each line is a JSON object.
package main

import (
	"encoding/json"
	"errors"
	"os"
	"reflect"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/status"
)

type putRequest struct {
	Endpoints  []string
	Key, Value string
	Seconds    float64
}

// Code is that of gRPC; with 0, the other numbers are set.
type putResult struct {
	Value, Error, PrevValue     string
	Code, PrevVersion, Revision int64
}

func putOnce(writer *clientv3.Client, request putRequest) putResult {
	ctx, cancel := within(time.Duration(request.Seconds * float64(time.Second)))
	defer cancel()
	result := putResult{Value: request.Value}
	answer, err := writer.Put(ctx, request.Key, request.Value, clientv3.WithPrevKV())
	var etcdError rpctypes.EtcdError
	switch {
	case err == nil:
		result.Revision = answer.Header.Revision
		if answer.PrevKv != nil {
			result.PrevValue, result.PrevVersion = string(answer.PrevKv.Value), answer.PrevKv.Version
		}
		return result
	case errors.As(err, &etcdError):
		result.Code = int64(etcdError.Code())
	case err == ctx.Err():
		result.Code = int64(status.FromContextError(err).Code())
	default:
		result.Code = int64(status.Code(err))
	}
	result.Error = err.Error()
	return result
}

func runWriter() {
	var writer *clientv3.Client
	var printing sync.Mutex
	requests, results := json.NewDecoder(stdin), json.NewEncoder(os.Stdout)
	for {
		var request putRequest
		if requests.Decode(&request) != nil {
			return
		}
		if writer == nil {
			c := config("root", os.Getenv("ROOT_PASSWORD"))
			c.Endpoints = request.Endpoints
			writer = connect(c)
		} else if !reflect.DeepEqual(writer.Endpoints(), request.Endpoints) {
			writer.SetEndpoints(request.Endpoints...)
		}
		go func() {
			result := putOnce(writer, request)
			printing.Lock()
			defer printing.Unlock()
			must(results.Encode(result))
		}()
	}
}
