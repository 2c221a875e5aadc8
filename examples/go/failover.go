package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// surviveMemberFailure increments one key while you kill a member. It stops 100 increments after its input closes.
//
// The client fails over automatically, but it does not retry a write whose response was lost, because that write may
// have been applied. Each write here is conditional on the previous revision, which makes retries safe.
func surviveMemberFailure(client *clientv3.Client, input io.Reader) error {
	key := prefix + "failover"
	ended := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, input)
		close(ended)
	}()

	var count, revision int64
	if err := retry(func(ctx context.Context) error {
		_, err := client.Delete(ctx, key)
		return err
	}); err != nil {
		return err
	}
	fmt.Println("writing; kill a member, then close standard input")
	for rest := 100; rest > 0; {
		next := strconv.FormatInt(count+1, 10)
		err := retry(func(ctx context.Context) error {
			response, err := client.Txn(ctx).
				If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).
				Then(clientv3.OpPut(key, next)).
				Else(clientv3.OpGet(key)).
				Commit()
			if err != nil {
				return err
			}
			revision = response.Header.Revision
			if !response.Succeeded {
				// The previous attempt was applied, but its response was lost.
				found := response.Responses[0].GetResponseRange().Kvs
				if len(found) != 1 || string(found[0].Value) != next {
					return fmt.Errorf("an acknowledged write was lost: found %v after %d", found, count)
				}
				revision = found[0].ModRevision
			}
			return nil
		})
		if err != nil {
			return err
		}
		count++
		select {
		case <-ended:
			rest--
		case <-time.After(5 * time.Millisecond):
		}
	}

	var found string
	if err := retry(func(ctx context.Context) error {
		response, err := client.Get(ctx, key)
		if err == nil && len(response.Kvs) == 1 {
			found = string(response.Kvs[0].Value)
		}
		return err
	}); err != nil {
		return err
	}
	if found != strconv.FormatInt(count, 10) {
		return fmt.Errorf("%d writes were acknowledged, and %q is there", count, found)
	}
	fmt.Println("every acknowledged write is there")
	return nil
}

// retry repeats an idempotent call for up to 30 seconds while no member responds.
func retry(call func(context.Context) error) error {
	deadline := time.Now().Add(30 * time.Second)
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		err := call(ctx)
		cancel()
		if err == nil {
			return nil
		}
		if !isUnavailable(err) || time.Now().After(deadline) {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// isUnavailable reports whether the call failed because no member responded, as opposed to being rejected.
func isUnavailable(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded:
		return true
	}
	return errors.Is(err, context.DeadlineExceeded)
}
