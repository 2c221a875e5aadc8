// Puts the bursts of a large application on one connection of etcd's client: it keeps many leases alive, starts and
// ends many watches together, and cancels many calls at once. A writer on the same connection must see no error.
// usage: crowd NETWORK ADDRESS, where NETWORK is tcp or unix
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const (
	leases    = 20_000
	watches   = 10_000
	cancelled = 1_000
	// The client starts the watches of a stream one after the other. It opens a stream for each set of metadata.
	streams = 200
	// Only a failing run takes this long.
	patience = 10 * time.Minute
)

// link is a connection that can hold back its writes. The server then finds them all at once, as after a pause.
type link struct {
	net.Conn
	mutex sync.Mutex
	held  *bytes.Buffer
}

func (l *link) Write(data []byte) (int, error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.held != nil {
		return l.held.Write(data)
	}
	return l.Conn.Write(data)
}

func (l *link) hold() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.held = new(bytes.Buffer)
}

// await waits until the held bytes contain text this many times.
func (l *link) await(ctx context.Context, text string, count int) {
	for found := 0; found < count; time.Sleep(10 * time.Millisecond) {
		check("waiting for "+text, ctx.Err())
		l.mutex.Lock()
		found = bytes.Count(l.held.Bytes(), []byte(text))
		l.mutex.Unlock()
	}
}

func (l *link) release() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	_, err := l.held.WriteTo(l.Conn)
	check("sending the burst", err)
	l.held = nil
}

func check(what string, err error) {
	if err != nil {
		log.Fatalf("%s: %v", what, err)
	}
}

// resend repeats a call that an agent has not sent. An agent gives its member a second to respond to a new connection,
// which a busy machine can use up.
func resend(
	ctx context.Context, method string, request, reply any, connection *grpc.ClientConn, send grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	for {
		err := send(ctx, method, request, reply, connection, options...)
		if err == nil || !strings.Contains(err.Error(), "nothing was sent: cannot reach cfgstored") {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// each calls work for the numbers below count, on the given number of goroutines.
func each(count, goroutines int, work func(int)) {
	var group sync.WaitGroup
	for first := range goroutines {
		group.Go(func() {
			for n := first; n < count; n += goroutines {
				work(n)
			}
		})
	}
	group.Wait()
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	connection := new(link)
	var dialed atomic.Bool
	dial := func(context.Context, string) (_ net.Conn, err error) {
		if dialed.Swap(true) {
			log.Fatal("the server ended the connection")
		}
		connection.Conn, err = net.Dial(os.Args[1], os.Args[2])
		return connection, err
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"localhost"},
		// This also limits the wait for the first renewal of a lease.
		DialTimeout: patience,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial), grpc.WithChainUnaryInterceptor(resend)},
		Logger:      zap.NewNop(),
	})
	check("connecting", err)

	var isDone atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for ; !isDone.Load(); time.Sleep(10 * time.Millisecond) {
			_, err := client.Put(ctx, "writer", "v")
			check("the writer", err)
		}
	})
	keepAlive(ctx, client)
	watchTogether(ctx, client)
	cancelTogether(ctx, client, connection)
	isDone.Store(true)
	writer.Wait()

	alive, err := client.Leases(ctx)
	check("listing the leases", err)
	fmt.Println(len(alive.Leases), "leases are alive")
}

func keepAlive(ctx context.Context, client *clientv3.Client) {
	ids := make([]clientv3.LeaseID, leases)
	each(leases, 1_000, func(n int) {
		granted, err := client.Grant(ctx, int64(patience.Seconds()))
		check("granting a lease", err)
		ids[n] = granted.ID
	})
	renewals := make([]<-chan *clientv3.LeaseKeepAliveResponse, leases)
	for n, id := range ids {
		var err error
		renewals[n], err = client.KeepAlive(context.Background(), id)
		check("keeping a lease alive", err)
	}
	for _, renewed := range renewals {
		if <-renewed == nil {
			log.Fatal("a lease was lost")
		}
	}
	fmt.Println(leases, "leases were renewed")
}

func watchTogether(ctx context.Context, client *clientv3.Client) {
	together, cancel := context.WithCancel(ctx)
	remaining, channels := make([]clientv3.WatchChan, streams), make([]clientv3.WatchChan, watches)
	onStream := func(ctx context.Context, n int) context.Context {
		return metadata.AppendToOutgoingContext(ctx, "stream", strconv.Itoa(n%streams))
	}
	// These watches keep the streams open, so that the client cancels the others one by one.
	each(streams, streams, func(n int) { remaining[n] = client.Watch(onStream(ctx, n), "watched/last") })
	each(watches, streams, func(n int) { channels[n] = client.Watch(onStream(together, n), "watched/all") })
	notify := func(key string, channels ...clientv3.WatchChan) {
		_, err := client.Put(ctx, key, "v")
		check("writing "+key, err)
		for _, channel := range channels {
			if response := <-channel; len(response.Events) != 1 {
				log.Fatalf("a watch of %s got no event: %v", key, response.Err())
			}
		}
	}
	notify("watched/all", channels...)
	cancel()
	for _, channel := range channels {
		for range channel {
		}
	}
	notify("watched/last", remaining...)
	fmt.Println(watches, "watches got their event and ended")
}

func cancelTogether(ctx context.Context, client *clientv3.Client, connection *link) {
	together, cancel := context.WithCancel(ctx)
	var calls sync.WaitGroup
	connection.hold()
	for range cancelled {
		calls.Go(func() {
			if _, err := client.Get(together, "cancelled"); !errors.Is(err, context.Canceled) {
				log.Fatalf("a cancelled call ended with %v", err)
			}
		})
	}
	connection.await(ctx, "cancelled", cancelled)
	cancel()
	calls.Wait()
	// This call follows the cancellations on the connection.
	calls.Go(func() {
		_, err := client.Put(ctx, "afterwards", "v")
		check("writing after the cancellations", err)
	})
	connection.await(ctx, "afterwards", 1)
	connection.release()
	calls.Wait()
	fmt.Println(cancelled, "calls were cancelled")
}
