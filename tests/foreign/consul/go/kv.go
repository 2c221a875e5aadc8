package main

import (
	"math"

	"github.com/hashicorp/consul/api"
)

func keys(client *api.Client) {
	kv := client.KV()
	pair, meta, err := kv.Get("go/a", nil)
	check(err)
	equal(pair, nil)
	equal(meta.KnownLeader && meta.LastIndex > 0, true)

	must(kv.Put(&api.KVPair{Key: "go/a", Value: []byte{0, 255}, Flags: math.MaxUint64}, nil))
	must(kv.Put(&api.KVPair{Key: "go/d/é ?"}, nil))
	pair = result(kv.Get("go/a", &api.QueryOptions{RequireConsistent: true}))
	equal(pair.Value, []byte{0, 255})
	equal(pair.Flags, math.MaxUint64)
	equal(result(kv.Keys("go/", "/", nil)), []string{"go/a", "go/d/"})
	equal(result(kv.List("go/d", nil))[0].Key, "go/d/é ?")

	pair.Value = []byte("new")
	equal(result(kv.CAS(pair, nil)), true)
	equal(result(kv.CAS(pair, nil)), false)
	equal(result(kv.DeleteCAS(pair, nil)), false)
	newer := result(kv.Get("go/a", &api.QueryOptions{AllowStale: true, WaitIndex: pair.ModifyIndex}))
	equal(string(newer.Value), "new")
	equal(result(kv.DeleteCAS(newer, nil)), true)
	must(kv.DeleteTree("go/", nil))
	equal(len(result(kv.List("go/", nil))), 0)
}

func transactions(client *api.Client) {
	session := result(client.Session().Create(&api.SessionEntry{Name: "txn"}, nil))
	ok, response, _, err := client.KV().Txn(api.KVTxnOps{
		{Verb: api.KVCheckNotExists, Key: "txn/a"},
		{Verb: api.KVSet, Key: "txn/a", Value: []byte("1")},
		{Verb: api.KVLock, Key: "txn/b", Value: []byte("2"), Session: session},
		{Verb: api.KVGet, Key: "txn/a"},
	}, nil)
	equal(must(ok, err), true)
	equal(len(response.Results), 3)
	equal(response.Results[0].ModifyIndex, result(client.KV().Get("txn/a", nil)).ModifyIndex)
	equal(response.Results[1].Session, session)
	equal(string(response.Results[2].Value), "1")

	ok, response, _, err = client.KV().Txn(api.KVTxnOps{
		{Verb: api.KVDeleteTree, Key: "txn/b"},
		{Verb: api.KVCAS, Key: "txn/a", Index: 0},
	}, nil)
	equal(must(ok, err), false)
	equal(response.Errors[0].OpIndex, 1)
	equal(result(client.KV().Keys("txn/", "", nil)), []string{"txn/a", "txn/b"})
	must(client.Session().Destroy(session, nil))
}
