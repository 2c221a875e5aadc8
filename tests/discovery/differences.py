"""The known differences from Consul. docs/consul.md has each one with its reason.

calls.py avoids the others, which would change all later answers.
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
