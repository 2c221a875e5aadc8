"""Extending a token, and programs that cannot use one."""

import json
import sys

import harness
from harness import BUILD, ROOT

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


def test_programs_say_that_they_do_not_log_in(world):
    host, program = world.store(), world.dir / "quickstart"
    harness.run("cc", ROOT / "examples/c/quickstart.c", f"-I{BUILD}", f"-L{BUILD}", "-lcfgstore", "-o", program)
    php = host.php_command('cfgstore_get("/a", 0); (new Cfgstore\\Client)->put("/a", 1);')
    python = sys.executable, "-c", "import cfgstore; cfgstore.open(); cfgstore.open()"
    env = host.env(CFGSTORE_TOKEN="cfg1_secret", LD_LIBRARY_PATH=str(BUILD))
    for command in php, python, [program]:
        (line,) = harness.run(*command, env=env).stderr.splitlines()
        assert "CFGSTORE_JOIN_TOKEN" in line and "cfg1_" not in line
    assert not harness.run(*php, env=host.env()).stderr
    (runner := world.dir / "phpunit").write_text("<?php exit(proc_close(proc_open(array_slice($argv, 1), [], $_)));")
    assert not harness.run("php", runner, *php, env=env).stderr
