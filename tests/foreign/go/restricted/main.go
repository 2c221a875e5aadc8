// Command restricted uses etcd's Go client as a user with rights on app/ only, and prints ../../restricted.txt.
// It takes the endpoints from ENDPOINTS, and the credentials from etcdctl's environment variables.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const key = "app/go"

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client := must(connect(os.Getenv("ETCDCTL_USER"), os.Getenv("ETCDCTL_PASSWORD")))
	defer client.Close()

	session := must(concurrency.NewSession(client, concurrency.WithTTL(60)))
	must(client.Put(ctx, key, "1", clientv3.WithLease(session.Lease())))
	fmt.Printf("get: %s\n", must(client.Get(ctx, key)).Kvs[0].Value)
	unchanged := clientv3.Compare(clientv3.Value(key), "=", "1")
	txn := must(client.Txn(ctx).If(unchanged).Then(clientv3.OpPut(key, "2")).Commit())
	fmt.Println("transaction:", txn.Succeeded)
	watched := <-client.Watch(ctx, key, clientv3.WithRev(txn.Header.Revision))
	check(watched.Err())
	fmt.Printf("watch: %s\n", watched.Events[0].Kv.Value)
	fmt.Println("keep-alive:", must(client.KeepAliveOnce(ctx, session.Lease())).TTL)
	mutex := concurrency.NewMutex(session, key)
	check(mutex.Lock(ctx))
	check(mutex.Unlock(ctx))
	check(session.Close())
	fmt.Println("lock: released")

	_, err := client.Get(ctx, "other")
	fmt.Println("forbidden get:", err)
	_, err = client.Put(ctx, "other", "1")
	fmt.Println("forbidden put:", err)
	_, err = connect("go", "wrong")
	fmt.Println("wrong password:", err)
}

func connect(user, password string) (*clientv3.Client, error) {
	config := clientv3.Config{
		Endpoints:   strings.Split(os.Getenv("ENDPOINTS"), ","),
		DialTimeout: 30 * time.Second,
		Username:    user,
		Password:    password,
		Logger:      zap.NewNop(),
	}
	if ca := os.Getenv("ETCDCTL_CACERT"); ca != "" {
		files := transport.TLSInfo{TrustedCAFile: ca, CertFile: os.Getenv("ETCDCTL_CERT"), KeyFile: os.Getenv("ETCDCTL_KEY")}
		config.TLS = must(files.ClientConfig())
	}
	return clientv3.New(config)
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
