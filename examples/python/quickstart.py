#!/usr/bin/env python3
"""cfgstore from Python: write a value, read it, watch it change, hold a lock.

    python3 quickstart.py                            the embedded store of this host, started on demand
    python3 quickstart.py embedded:/tmp/quickstart   a store inside this process
    python3 quickstart.py http://127.0.0.1:2379      a cluster, of cfgstore or of etcd
"""

import sys

import cfgstore

address = sys.argv[1] if len(sys.argv) > 1 else ""

# Every key of this program is below one prefix.
with cfgstore.open(address, prefix="/quickstart/") as config:
    # Values are JSON, so that every language reads them.
    revision = config.put("database", {"host": "db1"})
    print("got", config.get("database"))
    print("got", config.get("theme", "light"), "by default")

    # Reads come from shared memory. A frozen value is read-only, so it is not even copied.
    print("host:", config.get("database", frozen=True)["host"])

    # A pinned client reads all keys at one revision.
    with config.pinned() as view:
        print("at revision", view.revision(), view["database"], view.has("theme"))

    # A conditional write fails if the key is at another revision.
    try:
        config.put("database", {"host": "db2"}, if_revision=revision - 1)
    except cfgstore.Conflict as conflict:
        print("refused:", conflict)

    # A watch yields the present value, and then each new one. The loop stops after five seconds without one.
    for host in config.watch_value("database.host", timeout=5.0):
        print("watched:", host)
        if host == "db2":
            break
        config.set("database.host", "db2")

    # A lock has one holder at a time. Its increasing token lets the protected resource reject earlier holders.
    with config.lock("nightly", wait=5.0) as lock:
        print("holding the lock:", lock.is_held(), "with a token:", lock.token > 0)

print("done")
