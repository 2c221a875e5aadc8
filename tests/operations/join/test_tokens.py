"""Extending a token."""

import json

import harness
from harness import BUILD

from operations.join.joining import create, shifted_clock, token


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
