"""A clock that was wrong does no lasting harm."""

import json

import harness
import pytest
from harness import eventually

from operations.join.joining import add_host, add_member, create, shifted_clock


def restart(shift, *hosts):
    for host in hosts:
        host.variables = shifted_clock(shift) if shift else {}
        host.restart()


def check_joins(world, a):
    add_member(a, world.store()).ctl("put", "/a", "1")
    add_host(a, world.store()).ctl("put", "/a", "2")
    # Other programs check the dates of the CA too.
    folder = a.dir / "cluster"
    harness.run("openssl", "verify", "-CAfile", folder / "ca.crt", folder / "node.crt")


@pytest.mark.parametrize("shift", ["+2h", *(pytest.param(it, marks=pytest.mark.long) for it in ("+9y", "-2h", "-55y"))])
def test_during_create(world, shift):
    restart(shift, a := world.store())
    restart(None, create(a))
    check_joins(world, a)


def test_a_ca_that_an_earlier_version_dated_in_the_future(world):
    a, key, dated = create(world.store()), world.dir / "ca.key", world.dir / "ca.crt"
    folder, fast = a.dir / "cluster", harness.environment(**shifted_clock("+9d"))
    key.write_text(*json.loads((folder / "keychain.json").read_text())["keys"].values())
    harness.run("openssl", "x509", "-in", folder / "ca.crt", "-signkey", key, "-out", dated, env=fast)
    assert "not yet valid" in harness.run("openssl", "verify", "-CAfile", dated, dated, check=False).stderr
    tls = f"--cacert={dated}", f"--cert={folder}/node.crt", f"--key={folder}/node.key", "--timeout=60"
    harness.run(harness.BUILD / "cfgctl", f"--endpoints=https://127.0.0.1:{a.ports[0]}", *tls, "put", "/a", "1")


@pytest.mark.long
@pytest.mark.parametrize("shift", ["+400d", "-400d"])
@pytest.mark.parametrize("step", ["rotation", "renewal", "restore"])
def test_during_a_later_step(world, step, shift):
    a = create(world.store(f"--backup-dir={world.dir}/backups"))
    web = add_host(a, world.store())
    a.ctl("backup", "create")
    web.stop()
    restart(shift, a)
    if step == "renewal":
        restart(shift, web)
        eventually(lambda: web.ctl("put", "/a", "0"))
    else:
        a.ctl(*{"rotation": ["cluster", "rotate-ca"], "restore": ["backup", "restore", "--yes"]}[step])
    restart(None, a, web)
    eventually(lambda: web.ctl("put", "/a", "0"))
    check_joins(world, a)
    eventually(lambda: "certificate" not in a.ctl("cluster", "status"))
