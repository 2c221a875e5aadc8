"""The rules of names that need more than the table has: many processes, logins, the environment and cfgctl."""

import dataclasses
import json
import os

import pytest
from conformance import table
from conformance.servers import Servers
from conformance.test_cases import Process, languages  # noqa: F401

REAL = ["php", "python", "c"]


@pytest.fixture
def start(languages):  # noqa: F811
    def start(name, servers, address=None, wrapper=()):
        language = next(language for language in languages if language.name == name)
        process = Process(dataclasses.replace(language, command=[*wrapper, *language.command]), servers)
        own = f"{servers.world.dir}/fake" if language.is_fake else servers.near
        process.send(["open", own if address is None else address, "/shop/", "60", "0"])
        process.opening = process.result()
        return process

    return start


def expect(process, expected, *words):
    if words:
        process.send(list(words))
    result = process.result()
    assert table.matches(expected, result, {}), f"{words}: {result}"


@pytest.mark.parametrize("setup, names", [("embedded", REAL), ("agent", REAL), ("embedded", ["fake"])], ids=str)
def test_twenty_processes_set_their_own_fields_of_one_document(start, world, setup, names):
    servers = Servers(world, setup, has_far_host=False, prefixes=[])
    processes = [start(names[number % len(names)], servers) for number in range(20)]
    expect(processes[0], "ok", "put", "d", "{}")
    for process in processes:
        expect(process, "true", "has", "d")
    rounds = range(3)
    for number, process in enumerate(processes):
        for turn in rounds:
            process.send(["set", f"d.f{number}_{turn}", str(number)])
    for process in processes:
        for _ in rounds:
            expect(process, "ok")
    fields = {f"f{number}_{turn}": number for number in range(20) for turn in rounds}
    expect(processes[0], json.dumps(fields), "get", "d")


@pytest.mark.parametrize("name", REAL)
def test_a_hundred_value_watches_share_their_descriptors(start, world, name):
    process = start(name, Servers(world, "embedded", has_far_host=False, prefixes=[]))
    expect(process, "ok", "put", "k", "0")
    expect(process, "0", "get", "k")
    before = len(os.listdir(f"/proc/{process.child.pid}/fd"))
    for number in range(100):
        expect(process, "ok", "watch_value", f"k{number}")
        expect(process, "!NotFound", "next_value", "0")
        expect(process, "null", "next_value", "0.001")
    expect(process, "ok", "put", "k42", "1")
    expect(process, "[1]", "next_value", "50", "k42")
    assert len(os.listdir(f"/proc/{process.child.pid}/fd")) - before < 20


@pytest.mark.root
@pytest.mark.parametrize("name", REAL)
def test_a_library_does_not_fall_back_to_another_store_than_cfgctl_uses(start, world, name):
    servers = Servers(world, "embedded", has_far_host=False, prefixes=[])
    named = servers.env | {"CFGSTORE_ENDPOINTS": servers.near}
    servers.env = named | {"CFGSTORE_CONFIG": "/dev/null", "CFGSTORE_CFGSTORED": "/bin/false"}
    del servers.env["CFGSTORE_DATA_DIR"]
    # Root's private store is in /var/lib. A library that falls back to it must not reach that of this machine.
    wrapper = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /var/lib && exec "$@"', "-"]
    process = start(name, servers, address="", wrapper=wrapper)
    result = process.opening
    if result.startswith("ok"):
        process.send(["has", "k"])
        result = process.result()
    assert result.startswith("error") and "CFGSTORE_ENDPOINTS" in result and "CFGSTORE_DATA_DIR" in result, result

    # Either cure works: the address, or a data directory.
    expect(start(name, servers), "false", "has", "k")
    servers.env = named
    expect(start(name, servers, address=""), "false", "has", "k")


def test_what_a_process_may_not_read_is_neither_hidden_nor_a_default(start, world):
    servers = Servers(world, "autostart", has_far_host=False, prefixes=[])
    member = world.store("--bcrypt-cost", "4", "--listen-client-urls", "http://127.0.0.1:0")
    member.ctl("put", "/shop/flags/f", "true")
    member.ctl("put", "/shop/db", '{"host":"a"}')
    member.enable_auth({"shop": {"/shop/db.": "readwrite"}})
    servers.near = world.agent(member.url, *world.login("shop")).socket
    for name in REAL:
        process = start(name, servers)
        expect(process, '{"value":true,"variant":null,"reason":"ERROR","error":"GENERAL"}', "flag", "f", "true")
        if name != "c":
            expect(process, "!Denied", "is_on", "f")
        expect(process, "!Denied", "put", "db.host", '"b"')
        expect(process, "ok", "put", f"db.{name}", "1")
        expect(process, "1", "get", f"db.{name}")


def test_cfgctl_follows_the_same_rules(world):
    store = world.store()

    def get(*arguments):
        return json.loads(store.ctl("get", *arguments))

    def refusal(*arguments):
        done = store.try_ctl(*arguments)
        assert done.returncode, arguments
        return done.stderr

    store.ctl("put", "/prod/db", '{"port":1,"user":2,"a.b":3}')
    first = store.call("maintenance/status")["header"]["revision"]
    store.ctl("put", "/prod/db.port", "4")
    store.ctl("put", "/prod/db.a.b", "5")
    store.ctl("del", "/prod/db.user")
    assert "slash" in refusal("put", "/prod/db.timeout", "6")
    assert "time to live" in refusal("put", "/prod/db.port", "6", "--ttl", "60")
    assert get("/prod/db") == {"port": 4, "a.b": 5}
    store.ctl("rollback", "/prod/db.port", "--to", first)
    assert get("/prod/db") == {"port": 1, "a.b": 5}

    store.ctl("put", "/base/db.port", "7")
    store.ctl("put", "/base/db.pool", "8")
    assert [get(name, "--layers", "/prod/,/base/") for name in ("db.port", "db.pool")] == [1, 8]
    refusal("get", "db.port", "--layers", "/prod,/base/")

    store.ctl("env", "create", "prod")
    store.ctl("env", "set", "prod", "PASSWORD=hunter2", "--secret")
    shown = store.try_ctl("get", "/prod/env/PASSWORD")
    assert "$sealed" not in shown.stdout
    assert "--plain" in refusal("put", "/prod/env/PASSWORD", '"plain"')
