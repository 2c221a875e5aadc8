"""The known differences from Consul 1.7.3. docs/other/consul.md repeats those that can break an application.

test_comparison.py sends the same generated calls to both, and compares the statuses and bodies. It compares neither the
numbers of indexes and ids nor the texts of errors, except for the words that Patroni reads. The functions below remove
some differences from the answers. calls.py avoids the others, which would change all later answers. Those of DNS are in
core/dns/src/lib.rs.

- The instances of a dead or stopped host disappear after `--service-host-ttl`. `serfHealth` always passes.
  Why: They live on the host's lease.
- The nodes are the asked host and those with an instance. There is no service `consul`.
  Why: Only instances have keys.
- A node has no `ID` and no meta data, so `node-meta` matches nothing. Its indexes are 1.
  Why: Only instances have keys.
- An instance and its checks have the same `CreateIndex` and `ModifyIndex`.
  Why: They are one key.
- `Output` is empty below `health/`, and never holds a response's body.
  Why: A new output alone causes no write, and a check must not reveal what it read.
- A check connects only to its instance's address or loopback, within `--service-check-networks`. A redirect is
  critical.
  Why: Otherwise any client could make the agent connect anywhere.
- A flapping instance recovers only every `--service-recovery-interval`.
  Why: Each change is a write that every host receives.
- `EnableTagOverride` is accepted, and reads as `false`.
  Why: It only lets `catalog/register` change tags, and that call is refused.
- `Address` must be an IP address or a host name.
  Why: DNS must be able to return it.
- The `Address` `0.0.0.0` or `::` stands for the host's. Consul refuses it.
  Why: Programs register the address on which they listen.
- Answers have no `Proxy` and `Connect`, no `TaggedAddresses` of an instance, and only `lan` and `wan` among those of a
  node.
  Why: There is no service mesh, and each has one address.
- An instance without meta data has `"Meta": {}`. Consul has `null` in some answers.
  Why: All answers have one shape.
- `agent/service/ID` does not block, and refuses `hash`. Its index is 1.
  Why: `health/service` has the same instance, and blocks.
- The checks of an answer may be in another order.
  Why: They are listed by instance, with maintenance last.
- After an instance registers with another name or other tags, all its checks show the new ones. In Consul, a check that
  is kept shows the old ones.
  Why: An instance and its checks are one key.
- `replace-existing-checks` does not end maintenance.
  Why: A program's restart must not put its instance back into service.
- A heartbeat for an unknown check, and a check for an unknown instance, are 404. Consul 1.7.3 gives 500.
  Why: It is the client's mistake, and tells it to register again.
- `consistent`, `stale` and `cached` do not change where `health` and `catalog` are read. `X-Consul-KnownLeader` is
  always `true`, and `X-Consul-LastContact` 0.
  Why: The host's copy follows the members, and clients should keep using it during an outage. `status/leader` tells of
  one.
- `near` does not sort, and `pretty` does not indent.
  Why: Distances are not measured. Neither changes the content.
- An index from the future blocks for 1 s, not for all of `wait`.
  Why: After a restore, the wait would hide changes.
- Two hosts may give different indexes for the same result.
  Why: No key records a removal, so a host that starts later uses a later revision.
- `catalog/datacenters` is in the order of the flags, with this one first.
  Why: It is the order of a fallback.
- `status/leader` of the embedded store is `127.0.0.1:0`.
  Why: It has no port for peers.
- Keys below `services/` and `_cfgstore/`, and those with `##consul/`, cannot be written.
  Why: Instances and cfgstore's records are there.
- A missing key or an empty prefix keeps its index when other keys change.
  Why: In Consul, every write wakes such a query.
- A key that one transaction deletes and sets again keeps its `CreateIndex`.
  Why: A revision writes a key only once.
- For a write that changes nothing, a transaction returns the key's `ModifyIndex`. Consul 1.7.3 may return a new one
  that the key does not get.
  Why: A later `cas` with that index would fail.
- A transaction has no `Node`, `Service` or `Check` operations.
  Why: Only an instance's host writes it.
- A transaction that lacks a permission is 403, and one with an unknown verb or an empty operation 400. Consul gives
  409, or skips the operation.
  Why: The whole request is checked before it runs.
- A `cas` or `flags` that is no number, and a negative `LockDelay`, are 400. Consul gives 500, or accepts the delay.
  Why: Clients retry status 500.
- A session id that is no UUID counts as an unknown session. Consul gives 500.
  Why: Clients retry status 500.
- A session's `Node` must be the asked host, and its only check can be `serfHealth`. With a `TTL`, it outlives its host
  until that is over.
  Why: A session is one lease.
- The keys of a session are released a moment after its end, each in its own revision. `session/destroy` waits for that.
  Why: A lease can only delete keys.
- `Behavior: delete` only releases a key that has become protected.
  Why: Only a change set deletes it.
- A `LockDelay` of 2 s or more is rounded up to whole seconds. A shorter one depends on the hosts' clocks.
  Why: It is a lease, and none is shorter.
"""


def objects(value):
    if isinstance(value, dict):
        yield value
    for item in value.values() if isinstance(value, dict) else value if isinstance(value, list) else []:
        yield from objects(item)


def drop(entry, *fields):
    for field in fields:
        entry.pop(field, None)


def without_differences(call, answer):
    if call.path.startswith(("agent/", "catalog/", "health/")):
        for entry in objects(answer.get("body")):
            level_catalogue(call, entry)
    # The order of checks is another.
    if call.path.startswith("health/checks/") and "body" in answer:
        answer["body"].sort(key=lambda check: check["CheckID"])
    # An unknown check or instance is 404.
    if call.path.startswith("agent/check/") and answer["status"] == 500:
        answer["status"] = 404
    # A malformed number and an unknown node are 400.
    if (call.path.endswith(("flags=-1", "cas=x")) or b'"Node": "none"' in call.body) and answer["status"] == 500:
        answer["status"] = 400
    # For a write that changes nothing, Consul reports a ModifyIndex that the key does not get.
    if call.path == "txn" and answer["status"] == 200:
        for result in answer["body"]["Results"] or []:
            if result["KV"]["Value"] is None:
                drop(result["KV"], "ModifyIndex")
    # Consul has no index here.
    if call.path.startswith("agent/service/"):
        drop(answer, "headers")
    return answer


def level_catalogue(call, entry):
    # Consul lists its own servers as a service.
    drop(entry, "consul")
    # An instance and its checks are one key, and a host has none.
    drop(entry, "CreateIndex", "ModifyIndex", "ContentHash")
    # Only an instance's own host can change its tags.
    drop(entry, "EnableTagOverride", "ServiceEnableTagOverride")
    # There is no service mesh.
    drop(entry, "Proxy", "Connect", "ServiceProxy")
    # A host has no id and no meta data, and each host or instance has one address.
    drop(entry, "lan_ipv4", "wan_ipv4", "consul-network-segment", "ServiceTaggedAddresses")
    drop(entry, "ID" if "Datacenter" in entry else "TaggedAddresses")
    # Consul has null or {}, depending on the call.
    if entry.get("Meta", {}) is None:
        entry["Meta"] = {}
    # The order of checks is another.
    entry.get("Checks", []).sort(key=lambda check: check["CheckID"])
    # A new output alone causes no write.
    if call.path.startswith("health/") and entry.get("Type") == "ttl":
        drop(entry, "Output")
