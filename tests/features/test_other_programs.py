"""What cfgstore offers to programs that do not know it: imports, `exec --watch`, .env files and hooks."""

import json
import os
import shutil
import signal
from pathlib import Path

import pytest
from harness import BUILD, PATIENCE_SECS, eventually

# It prints its variable, its id and that of a child, which the trap of TERM applies to as well.
PROGRAM = """
    trap "$0" TERM; trap 'echo reloaded' HUP; trap 'exit 7' USR1
    sleep 600 & echo "run $A $$ $!"
    while kill -0 $!; do wait; done
"""


def has_ended(pid):
    try:
        return ") Z " in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return True


class Watched:
    def __init__(self, world, host, *options, on_term="exit 3", before=(), source="--prefix=/app/"):
        cfgctl = *before, BUILD / "cfgctl", f"--endpoints={host.socket}", "exec", "--watch", source, *options
        self.process = world.spawn(*cfgctl, "--", "sh", "-c", PROGRAM, on_term, env=host.env())
        world.callback(self.end)

    def runs(self):
        return [line.split()[1:] for line in self.process.log().splitlines() if line.startswith("run ")]

    def expect(self, *values):
        eventually(lambda: len(self.runs()) >= len(values))
        assert tuple(run[0] for run in self.runs()) == values

    def says(self, text):
        eventually(lambda: text in self.process.log(), text)

    def end(self, number=signal.SIGTERM):
        self.process.send_signal(number)
        return self.process.wait(PATIENCE_SECS)


@pytest.fixture
def host(world):
    host = world.store()
    host.ctl("put", "/app/env", '{"A": "1"}')
    return host


def test_only_a_valid_change_of_the_variables_restarts(world, host):
    watched = Watched(world, host, "--timeout=60", "--prefix=/base/")
    watched.expect("1")
    for key, value in ("/other/a", "5"), ("/app/env", '{"A":  1}'), ("/base/env", '{"A": "hidden"}'):
        host.ctl("put", key, value)
    host.ctl("put", "/app/env", '{"A": "bad", "LD_PRELOAD": "x"}', "--yes")
    watched.says("LD_PRELOAD")
    host.ctl("put", "/app/env", '{"A": "2"}')
    watched.expect("1", "2")
    assert all(map(has_ended, watched.runs()[0][1:]))
    host.ctl("put", "/base/env", '{"B": "1"}')
    watched.expect("1", "2", "2")


def test_the_program_outlasts_an_outage_and_the_loss_of_its_keys(world, host):
    watched = Watched(world, host, "--timeout=60")
    watched.expect("1")
    host.kill()
    late = Watched(world, host, "--timeout=1")
    late.expect("1")
    host.start().ctl("del", "/app/env")
    watched.says("no key is left")
    host.ctl("put", "/app/a", "2")
    watched.expect("1", "2")
    late.expect("1", "2")


def test_an_environment_that_the_kernel_refuses_is_not_used(world, host):
    watched = Watched(world, host, "--timeout=60", before=["prlimit", f"--stack={4 << 20}"])
    watched.expect("1")
    host.ctl("put", "/app/env", "-", "--yes", stdin=json.dumps(dict.fromkeys("ABCDEFGHIJ", "x" * 120_000)))
    watched.expect("1", "1")
    watched.says("previous variables")


def test_a_program_that_ignores_sigterm_is_killed(world, host):
    watched = Watched(world, host, "--timeout=60", "--stop-timeout=100ms", on_term="")
    watched.expect("1")
    host.ctl("set", "/app/env.A", '"2"')
    watched.expect("1", "2")
    assert watched.end() == 128 + signal.SIGKILL
    eventually(lambda: all(has_ended(pid) for run in watched.runs() for pid in run[1:]))


def test_sigterm_during_a_restart_ends_cfgctl(world, host):
    watched = Watched(world, host, "--timeout=60", "--stop-timeout=60s", on_term="")
    watched.expect("1")
    host.ctl("set", "/app/env.A", '"2"')
    watched.says("restarting")
    watched.process.terminate()
    os.killpg(int(watched.runs()[0][1]), signal.SIGKILL)
    assert watched.process.wait(PATIENCE_SECS) == 128 + signal.SIGKILL


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 3), (signal.SIGUSR1, 7)])
def test_signals_and_the_exit_code_are_passed_on(world, host, number, code):
    watched = Watched(world, host, "--timeout=60")
    watched.expect("1")
    watched.process.send_signal(signal.SIGHUP)
    watched.says("reloaded")
    assert watched.end(number) == code
    eventually(lambda: has_ended(watched.runs()[0][2]))
    assert host.try_ctl("exec", "--watch", "--prefix=/app/", "--", "/missing").returncode == 127


def test_a_hook_writes_a_dotenv_file_at_each_start(world, host):
    file = world.dir / "site/.env"
    host.ctl("put", "/app/envelope", "[1]")
    export = f"{BUILD}/cfgctl --endpoints={host.socket} export --prefix /app --dotenv --force -o {file.parent}"
    host.flags += [f"--on-change=/app/={export}", "--on-change-at-start"]
    for _ in range(2):
        host.restart()
        eventually(lambda: os.listdir(file.parent) == [".env"])
        host.ctl("apply", "-f", file, "--prefix=/app/", "--dry-run")
        file.unlink()
    host.ctl("set", "/app/env.A", '"2"')
    eventually(lambda: "2" in file.read_text())


def test_a_dotenv_file_needs_a_readable_key(world, host):
    keyring = f"--keyring={world.dir}/keys.json"
    export = "export", "--prefix=/secret/", "--dotenv", "-o", world.dir / "site"
    assert host.try_ctl(*export).returncode == 1
    host.ctl(keyring, "keys", "new", "--pattern=/secret/*")
    host.ctl(keyring, "put", "/secret/env", '{"A": "1"}')
    assert "--keyring" in host.try_ctl(*export).stderr
    host.ctl(keyring, *export)
    assert (world.dir / "site/.env").stat().st_mode & 0o777 == 0o600


def test_apply_lists_the_code_that_it_skips(world, host):
    (world.dir / "files").mkdir()
    (world.dir / "files/site.php").write_text("<?php\ndefine('A', 1);\ndefine('B', decode('hunter2'));\n")
    for path in "files", "files/site.php":
        apply = "apply", "-f", world.dir / path, "--prefix=/app/"
        refused = host.try_ctl(*apply)
        assert refused.returncode == 2 and "define('B', decode('***'));" in refused.stderr
        assert "--skip-code" in refused.stderr.splitlines()[0]
        said = host.try_ctl(*apply, "--skip-code").stderr
        assert "skipped line 3: the call of decode() needs execution\n" in said and "left out B\n" in said
        assert json.loads(host.ctl("get", "/app/site")) == {"A": 1}
    [report] = json.loads(host.ctl("--json", *apply, "--skip-code"))["skipped_code"]
    assert (report["lines"][0]["first"], report["left_out"]) == (3, ["B"])
    keyring = f"--keyring={world.dir}/keys.json"
    host.ctl(keyring, "keys", "new", "--pattern=/app/*")
    said = host.try_ctl(keyring, *apply, "--skip-code").stderr
    assert "skipped line 3" in said and "decode" not in said
    assert "/app/site is still stored in plaintext" in said
    host.ctl(keyring, "keys", "reseal")
    assert "plaintext" not in host.try_ctl(keyring, *apply, "--skip-code").stderr
    assert "is sealed" in host.try_ctl(*apply, "--skip-code").stderr


def test_a_partial_file_removes_nothing_silently(world, host):
    (world.dir / "site.php").write_text("<?php return ['db' => ['host' => f(), 'port' => 2]];")
    host.ctl("put", "/app/site", '{"db": {"host": "a", "port": 1}}')
    apply = "apply", "--prefix=/app/", "--overwrite", "-f"
    assert "keeps 1 " in host.try_ctl(*apply, world.dir / "site.php", "--skip-code").stderr
    assert host.ctl("get", "/app/site").strip() == '{"db":{"host":"a","port":2}}'
    (world.dir / ".env.local").write_text("B=1")
    assert "removes 1 " in host.try_ctl(*apply, world.dir / ".env.local").stderr
    assert json.loads(host.ctl("get", "/app/env")) == {"B": "1"}


def test_only_a_new_reserved_variable_gets_a_warning(world, host):
    (world.dir / ".env").write_text("HTTP_TIMEOUT=5")
    apply = "apply", "-f", world.dir / ".env", "--prefix=/app/", "--overwrite", "--dry-run"
    assert "gives HTTP_TIMEOUT" in host.try_ctl(*apply).stderr
    added, changed = (host.try_ctl("set", "/app/env.HTTP_TIMEOUT", value, "--yes") for value in "56")
    assert added.returncode == 0 and "gives HTTP_TIMEOUT" in added.stderr and not changed.stderr


def test_a_dotenv_file_can_be_named_and_holds_scalars(world, host):
    host.ctl("put", "/app/env", '{"A": 5, "B": false}')
    export = "export", "--prefix=/app/", "--dotenv", "-o", ".env"
    host.ctl(*export, cwd=world.dir)
    assert (world.dir / ".env").read_text() == "A='5'\nB='false'\n"
    assert (world.dir / ".env").stat().st_mode & 0o777 == 0o600
    assert "--force" in host.try_ctl(*export, cwd=world.dir).stderr


def test_exec_follows_a_list_of_keys_into_a_replaced_store(world, host):
    keyring, source = f"--keyring={world.dir}/keys.json", "--env=/app/secret/env,/app/env"
    assert "does not exist" in host.try_ctl("exec", source, "--dry-run").stderr
    host.ctl(keyring, "keys", "new", "--pattern=/app/secret/*")
    host.ctl(keyring, "put", "/app/secret/env", '{"A": "secret"}')
    watched = Watched(world, host, keyring, "--timeout=60", source=source)
    watched.expect("secret")
    host.ctl("put", "/app/envelope", '{"B": "1"}')
    host.ctl(keyring, "put", "/app/secret/env", "{}")
    watched.expect("secret", "1")
    host.kill()
    assert host.ctl(keyring, "exec", source, "--timeout=1", "--dry-run").split() == ["A"]
    host.remove()
    shutil.rmtree(host.dir)
    host.start().ctl("put", "/app/secret/env", "{}")
    host.ctl("put", "/app/env", '{"A": "2"}')
    watched.expect("secret", "1", "2")
    assert "cannot continue" not in watched.process.log()
