"""The rights of a token, passing it to `join` and `login`, and extending it."""

import json
import os
import pty
import re
import subprocess
import termios

import harness
from harness import BUILD

from operations.join.joining import create, placement, shifted_clock, token


def test_an_extended_token_keeps_its_logins(world):
    a = create(world.store())
    kept, lapsed = (token(a, "user", "ci", "--prefix=/shop/", "--reusable", "--ttl=1d") for _ in range(2))

    def deploy(secret):
        env = harness.environment(CFGSTORE_TOKEN=secret, TMPDIR=str(world.dir), **a.variables)
        return harness.run(BUILD / "cfgctl", "--timeout=60", "put", "/shop/a", "1", env=env, check=False).returncode

    def extend(which, ttl):
        return json.loads(a.ctl("token", "extend", which, f"--ttl={ttl}", "--json"))

    assert deploy(kept) == deploy(lapsed) == 0
    extended = extend(kept, "365d")
    a.variables = shifted_clock("+5d")
    a.restart()
    assert (deploy(kept), deploy(lapsed)) == (0, 5)
    assert extend(extended["id"], "1h") == extended
    extend(lapsed, "1d")
    assert deploy(lapsed) == 0

    assert deploy(used := token(a, "user", "ci")) == 0
    for which, ttl, cause in (used, "1d", "used up"), ("0", "1d", "token list"), (kept, "3651d", "3650d"):
        assert cause in a.try_ctl("token", "extend", which, f"--ttl={ttl}").stderr


def test_a_token_has_a_ready_made_role_or_a_subtree(world):
    a = create(world.store())
    keys = "/shop/prod", "/shop/prod/limit", "/shop/prod-eu/limit"
    for key in keys:
        a.ctl("put", key, "1")

    def allowed(secret, command, *value):
        env = harness.environment(CFGSTORE_TOKEN=secret, TMPDIR=str(world.dir), **a.variables)
        lines = {key: [BUILD / "cfgctl", "--timeout=60", command, key, *value] for key in keys}
        return [key for key, line in lines.items() if harness.run(*line, env=env, check=False).returncode == 0]

    viewer = token(a, "user", "checks", "--role=cfgstore:viewer:shop/prod", "--reusable", "--ttl=1d")
    assert (allowed(viewer, "get"), allowed(viewer, "put", "2")) == (["/shop/prod/limit"], [])
    tenant = token(a, "user", "tenant", "--prefix=/shop/prod", "--reusable", "--ttl=1d")
    assert allowed(tenant, "put", "2") == ["/shop/prod", "/shop/prod/limit"]


def test_no_command_needs_a_token_as_its_argument(world):
    a, web = world.store(), world.store()
    printed = a.ctl("cluster", "create", f"--name={a.name}", *placement(a))
    for kind in ["member"], ["host"], ["user", "ci", "--prefix=/shop/"]:
        printed += a.try_ctl("token", "create", *kind).stderr
    assert "cfgctl join" in printed and not re.search(r"(join|login) +(cfg1_|TOKEN)", printed)
    assert "no token was given" in web.try_ctl("join").stderr

    secret = token(a)
    outer, inner = pty.openpty()
    world.callback(os.close, outer)
    command = BUILD / "cfgctl", f"--endpoints={web.socket}", "--timeout=60", "join", "--name=web"
    with subprocess.Popen(command, stdin=inner, stderr=subprocess.PIPE, env=web.env()) as join:
        assert join.stderr.read(len("Token: ")) == b"Token: "
        assert not termios.tcgetattr(inner)[3] & termios.ECHO
        os.write(outer, f"{secret}\n".encode())
        assert join.wait() == 0, join.stderr.read()
    assert termios.tcgetattr(inner)[3] & termios.ECHO
    os.close(inner)

    (world.dir / "token").write_text(token(a, "--prefix=/shop/"))
    web.variables["CFGSTORE_JOIN_TOKEN_FILE"] = str(world.dir / "token")
    joined = web.try_ctl("join", stdin="the rest of a script")
    assert "granted: prefix:/shop/" in joined.stdout and "`cfgctl join -`" in joined.stderr
    assert "granted: prefix:/piped/" in web.ctl("join", "-", stdin=token(a, "--prefix=/piped/"))
    env = harness.environment(XDG_CONFIG_HOME=str(world.dir / "config"))
    harness.run(BUILD / "cfgctl", "--timeout=60", "login", env=env, stdin=token(a, "user", "ci"))
