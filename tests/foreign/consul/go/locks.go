package main

import (
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
)

const workers = 4

func lock(client *api.Client) {
	kv := client.KV()
	first := must(client.LockKey("lock/leader"))
	lost := must(first.Lock(nil))
	impatient := &api.LockOptions{Key: "lock/leader", LockTryOnce: true, LockWaitTime: 20 * time.Millisecond}
	equal(must(must(client.LockOpts(impatient)).Lock(nil)), nil)
	equal(must(client.LockKey("lock/leader")).Destroy(), api.ErrLockInUse)
	must(client.Session().Destroy(result(kv.Get("lock/leader", nil)).Session, nil))
	<-lost

	// Only the lock keeps these increments from losing each other.
	must(kv.Put(&api.KVPair{Key: "lock/count", Value: []byte("0")}, nil))
	var group sync.WaitGroup
	for range workers {
		group.Go(func() {
			mutex := must(client.LockKey("lock/mutex"))
			must(mutex.Lock(nil))
			count := must(strconv.Atoi(string(result(kv.Get("lock/count", nil)).Value)))
			time.Sleep(50 * time.Millisecond)
			must(kv.Put(&api.KVPair{Key: "lock/count", Value: []byte(strconv.Itoa(count + 1))}, nil))
			check(mutex.Unlock())
		})
	}
	group.Wait()
	equal(string(result(kv.Get("lock/count", nil)).Value), strconv.Itoa(workers))
	equal(result(kv.Get("lock/mutex", nil)).LockIndex, workers)
	check(must(client.LockKey("lock/mutex")).Destroy())
	equal(result(kv.Get("lock/mutex", nil)), nil)
	equal(must(client.LockKey("lock/count")).Destroy(), api.ErrLockConflict)
}

func semaphore(client *api.Client) {
	const prefix, limit = "semaphore", 2
	session := result(client.Session().Create(nil, nil))
	doomed := must(client.SemaphoreOpts(&api.SemaphoreOptions{Prefix: prefix, Limit: limit, Session: session}))
	lost := must(doomed.Acquire(nil))
	kept := must(client.SemaphorePrefix(prefix, limit))
	must(kept.Acquire(nil))
	impatient := &api.SemaphoreOptions{
		Prefix: prefix, Limit: limit, SemaphoreTryOnce: true, SemaphoreWaitTime: 20 * time.Millisecond,
	}
	equal(must(must(client.SemaphoreOpts(impatient)).Acquire(nil)), nil)

	// The workers pass one by one through the slot that the end of the session frees.
	var inside atomic.Int32
	var group sync.WaitGroup
	for range workers {
		group.Go(func() {
			slot := must(client.SemaphorePrefix(prefix, limit))
			must(slot.Acquire(nil))
			equal(inside.Add(1), 1)
			equal(result(client.Session().Info(session, nil)), nil)
			inside.Add(-1)
			check(slot.Release())
		})
	}
	must(client.Session().Destroy(session, nil))
	<-lost
	group.Wait()
	check(kept.Release())
	check(kept.Destroy())
}
