"""The known differences from Consul. The last section of docs/consul.md has each one with its reason."""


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
            # Consul lists its own servers as a service.
            drop(entry, "consul")
            if "Datacenter" in entry:
                drop(entry, "ID")
    return answer
