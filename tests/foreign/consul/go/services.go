package main

import (
	"os"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/api/watch"
)

func services(client *api.Client) {
	agent, health, catalog := client.Agent(), client.Health(), client.Catalog()
	check(agent.ServiceRegister(&api.AgentServiceRegistration{
		Name: "pay", ID: "pay1", Address: "127.0.0.2", Port: 8080, Tags: []string{"v2", "eu"},
		Meta: map[string]string{"zone": "a"}, Weights: &api.AgentWeights{Passing: 5, Warning: 2},
		Check: &api.AgentServiceCheck{TTL: "1h"},
	}))
	status := func() string {
		return result(health.Service("pay", "", false, nil))[0].Checks.AggregatedStatus()
	}
	equal(status(), api.HealthCritical)
	check(agent.UpdateTTL("service:pay1", "fine", api.HealthPassing))
	entry := result(health.ServiceMultipleTags("pay", []string{"eu", "v2"}, true, nil))[0]
	equal(entry.Node.Node, must(agent.NodeName()))
	equal(entry.Service.Address, "127.0.0.2")
	equal(entry.Service.Weights, api.AgentWeights{Passing: 5, Warning: 2})
	equal(result(catalog.Service("pay", "v2", nil))[0].ServiceMeta, map[string]string{"zone": "a"})
	equal(result(catalog.Node(entry.Node.Node, nil)).Services["pay1"].Port, 8080)
	equal(result(agent.Service("pay1", nil)).Tags, []string{"v2", "eu"})
	equal(must(agent.Checks())["service:pay1"].Output, "fine")

	check(agent.CheckRegister(&api.AgentCheckRegistration{
		Name: "disk", ServiceID: "pay1", AgentServiceCheck: api.AgentServiceCheck{TTL: "1h", Status: api.HealthWarning},
	}))
	equal(status(), api.HealthWarning)
	equal(result(health.State(api.HealthWarning, nil))[0].CheckID, "disk")
	check(agent.CheckDeregister("disk"))
	check(agent.EnableServiceMaintenance("pay1", "upgrade"))
	equal(status(), api.HealthMaint)
	check(agent.DisableServiceMaintenance("pay1"))
	equal(status(), api.HealthPassing)
	check(agent.ServiceDeregister("pay1"))
	equal(len(result(health.Checks("pay", nil))), 0)
	equal(must(catalog.Datacenters()), []string{"dc1"})
}

// follow starts a watch, and returns a function that waits until a result meets the expectation.
func follow[T any](parameters map[string]any, holds func(T) bool) func(expected bool) {
	plan, results := must(watch.Parse(parameters)), make(chan bool, 100)
	plan.Handler = func(_ uint64, value any) {
		typed, _ := value.(T)
		results <- holds(typed)
	}
	go func() { check(plan.Run(os.Args[1])) }()
	return func(expected bool) {
		for <-results != expected {
		}
	}
}

func watches(client *api.Client) {
	type with = map[string]any
	follow(with{"type": "nodes"}, func(nodes []*api.Node) bool { return len(nodes) == 1 })(true)
	all := []func(bool){
		follow(with{"type": "key", "key": "watch/a"}, func(pair *api.KVPair) bool { return pair != nil }),
		follow(with{"type": "keyprefix", "prefix": "watch/"}, func(pairs api.KVPairs) bool { return len(pairs) > 0 }),
		follow(with{"type": "services"}, func(tags map[string][]string) bool { return len(tags["seen"]) > 0 }),
		follow(with{"type": "service", "service": "seen"}, func(all []*api.ServiceEntry) bool { return len(all) > 0 }),
		follow(with{"type": "checks", "state": "warning"}, func(all []*api.HealthCheck) bool { return len(all) > 0 }),
	}
	expect := func(exists bool) {
		for _, wait := range all {
			wait(exists)
		}
	}
	expect(false)
	must(client.KV().Put(&api.KVPair{Key: "watch/a"}, nil))
	check(client.Agent().ServiceRegister(&api.AgentServiceRegistration{
		Name: "seen", Tags: []string{"v1"}, Check: &api.AgentServiceCheck{TTL: "1h", Status: api.HealthWarning},
	}))
	expect(true)
	must(client.KV().Delete("watch/a", nil))
	check(client.Agent().ServiceDeregister("seen"))
	expect(false)
}
