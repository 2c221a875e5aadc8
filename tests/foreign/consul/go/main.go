// Command consul-api runs one scenario with Consul's Go client, and prints "ok" or panics.
//
// usage: consul-api ADDRESS SCENARIO
package main

import (
	"fmt"
	"os"
	"reflect"

	"github.com/hashicorp/consul/api"
)

var scenarios = map[string]func(*api.Client){
	"kv":           keys,
	"transactions": transactions,
	"lock":         lock,
	"semaphore":    semaphore,
	"services":     services,
	"watches":      watches,
}

func main() {
	if len(os.Args) != 3 || scenarios[os.Args[2]] == nil {
		fmt.Fprintln(os.Stderr, "usage: consul-api ADDRESS SCENARIO")
		os.Exit(2)
	}
	scenarios[os.Args[2]](must(api.NewClient(&api.Config{Address: os.Args[1]})))
	fmt.Println("ok")
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// result drops the meta data of a call.
func result[T, M any](value T, _ M, err error) T {
	return must(value, err)
}

func equal[T any](found, expected T) {
	if !reflect.DeepEqual(found, expected) {
		panic(fmt.Sprintf("found %#v, expected %#v", found, expected))
	}
}
