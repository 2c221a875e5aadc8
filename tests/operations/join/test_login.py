"""`cfgctl login`, contexts and CFGSTORE_TOKEN. The console's sso.test.ts has the login of a person with SSO."""

import json
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import unquote

import pytest
from harness import BUILD, Host, World, environment, eventually, run

from operations.join.joining import add_member, create, token


class Machine:
    """A laptop or a CI runner, whose own store is never started."""

    def __init__(self, world: World, **variables: str) -> None:
        self.home = world.dir / f"home{next(world.numbers)}"
        self.home.mkdir()
        self.contexts = self.home / ".config/cfgstore/contexts"
        own = {"HOME": str(self.home), "TMPDIR": str(self.home), "XDG_CONFIG_HOME": "", "XDG_DATA_HOME": ""}
        self.env = environment(**own | variables)

    def ctl(self, *arguments: str, code: int = 0, stdin: str = "", **variables: str) -> str:
        command = BUILD / "cfgctl", "--timeout=60", "--no-start", *arguments
        done = run(*command, check=False, stdin=stdin, env=self.env | variables)
        assert done.returncode == code, done.stdout + done.stderr
        return (done.stdout + done.stderr).strip()

    def files(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in self.home.rglob("*") if path.is_file()}

    def age(self) -> None:
        """Makes the last contact with the cluster seem long ago."""
        for stamp in self.home.rglob(".checked"):
            os.utime(stamp, (0, 0))


def cluster(world: World, name: str, *options: str) -> Host:
    member = create(world.store("--bcrypt-cost=4", name=name), *options)
    member.ctl("put", "/shop/where", json.dumps(name))
    return member


def user_token(member: Host, name: str = "alice", *options: str) -> str:
    return token(member, "user", name, "--prefix=/shop/", *options)


WHERE = "get", "/shop/where", "--raw"


@pytest.fixture(scope="module")
def staging(shared_world: World) -> Host:
    return cluster(shared_world, "staging")


@pytest.fixture(scope="module")
def production(shared_world: World) -> Host:
    return cluster(shared_world, "production")


@pytest.fixture
def laptop(world: World, staging: Host, production: Host) -> Machine:
    machine = Machine(world)
    machine.ctl("login", "-", "--name=staging", stdin=user_token(staging))
    (world.dir / "token").write_text(user_token(production) + "\r\n")
    assert "current context is staging" in machine.ctl("login", f"@{world.dir}/token", "--name=production")
    return machine


def test_only_the_user_switches_contexts(laptop: Machine) -> None:
    assert laptop.ctl(*WHERE, CFGSTORE_USER="other:secret", CFGSTORE_CACERT="/missing") == "staging"
    assert laptop.ctl(*WHERE, "--context=production", CFGSTORE_CONTEXT="staging") == "production"
    assert laptop.ctl(*WHERE, CFGSTORE_CONTEXT="production") == "production"
    assert "overrides" in laptop.ctl("context", "use", "production", CFGSTORE_CONTEXT="staging")
    assert laptop.ctl(*WHERE) == "production"
    assert not any(path.stat().st_mode & 0o077 for path in (laptop.contexts, *laptop.contexts.rglob("node.key")))
    for name in ("", "typo", "../contexts/staging"):
        laptop.ctl(*WHERE, f"--context={name}", code=2)
        laptop.ctl("context", "remove", name, code=2)
    laptop.ctl("context", "remove", "production")
    assert "no login is saved" in laptop.ctl(*WHERE, code=2)
    listed = json.loads(laptop.ctl("context", "use", "local", "--json"))["contexts"]
    assert [(each["name"], each["current"]) for each in listed] == [("local", True), ("staging", False)]


def test_a_named_store_beats_the_current_context_and_conflicts_with_a_named_one(laptop: Machine, world: World) -> None:
    own = world.store()
    own.ctl("put", "/shop/where", '"own"')
    for option, value in (("endpoints", own.socket), ("data-dir", str(own.dir))):
        variable = {f"CFGSTORE_{option.upper().replace('-', '_')}": value}
        assert laptop.ctl(*WHERE, f"--{option}={value}") == laptop.ctl(*WHERE, **variable) == "own"
        assert "two stores" in laptop.ctl(*WHERE, "--context=staging", code=2, **variable)
        assert "two stores" in laptop.ctl(*WHERE, f"--{option}={value}", code=2, CFGSTORE_TOKEN="x")
    (world.dir / "client.conf").write_text(f"data_dir = {own.dir}")
    laptop.env["CFGSTORE_CONFIG"] = str(world.dir / "client.conf")
    assert laptop.ctl(*WHERE, "--context=local", CFGSTORE_CONTEXT="staging") == "own"
    assert "only on this host" in laptop.ctl("stop", "--context=staging", code=2)
    assert "only on this host" in laptop.ctl("mirror", "save", str(world.dir / "seed"), code=2, CFGSTORE_TOKEN="x")


def test_a_failed_login_changes_nothing(laptop: Machine, staging: Host, production: Host) -> None:
    before, other, revoked = laptop.files(), user_token(production), user_token(staging)
    staging.ctl("token", "revoke", revoked)
    for text, code in ((other, 4), (revoked, 5), (other[:-3], 2), (token(staging, "host"), 2)):
        assert text not in laptop.ctl("login", text, "--name=staging", code=code)
    laptop.ctl("login", other, "--name=local", code=4)
    assert laptop.files() == before
    laptop.ctl("login", other, "--name=production")


def test_an_interrupted_login_is_repeated_with_its_used_token(world: World, staging: Host) -> None:
    machine, once = Machine(world), user_token(staging)
    machine.contexts.mkdir(parents=True)
    (machine.contexts / "default").touch()
    assert "cannot write" in machine.ctl("login", once, code=10)
    (machine.contexts / "default").unlink()
    assert machine.ctl("login", once) == machine.ctl("login", once)
    assert machine.ctl(*WHERE) == "staging"


def test_other_commands_use_contexts(laptop: Machine, world: World) -> None:
    both = "/shop/", "/shop/", "--only=where", "--from-context=staging", "--context=production"
    assert "staging" in laptop.ctl("compare", *both, code=1)
    laptop.ctl("promote", *both, "--comment=Move")
    assert "Move" in laptop.ctl("change", "list", "--context=production")
    laptop.ctl("flag", "init", "/shop/flags/new", "--share=10%", "--context=production")
    evaluate = "flag", "eval", "/shop/flags/new", "--context", '{"targetingKey": "7"}'
    laptop.ctl("--context=production", *evaluate)
    laptop.ctl(*evaluate, code=1)
    for line, expected in (("--context pro", "production"), ("--context production get /shop/fl", "/shop/flags/")):
        complete = BUILD / "cfgctl", "--complete", "fish", f"cfgctl {line}", ""
        eventually(lambda complete=complete, expected=expected: expected in run(*complete, env=laptop.env).stdout)
    ui = world.spawn(BUILD / "cfgctl", "ui", "--no-open", "--no-start", "--timeout=60", env=laptop.env)
    eventually(lambda: "The console is at" in ui.log())


def test_etcdctl_uses_the_files(laptop: Machine, staging: Host) -> None:
    options = f"--endpoints=https://127.0.0.1:{staging.ports[0]}", "--dial-timeout=60s", "--command-timeout=60s"
    files = "--cacert=ca.crt", "--cert=node.crt", "--key=node.key"
    assert "staging" in run("etcdctl", *options, *files, "get", "/shop/where", cwd=laptop.contexts / "staging").stdout


def watch(world: World, machine: Machine) -> subprocess.Popen:
    process = world.spawn(BUILD / "cfgctl", "watch", "/shop/tick", "--no-start", "--timeout=60", env=machine.env)
    eventually(lambda: machine.ctl("put", "/shop/tick", "1") and "tick" in process.log())
    return process


def test_a_login_ends_for_good_and_says_so(world: World, staging: Host) -> None:
    machine, first = Machine(world), user_token(staging, "bob")
    machine.ctl("login", first)
    watcher = watch(world, machine)
    staging.ctl("token", "revoke", first)
    assert "cfgctl login --name default" in machine.ctl(*WHERE, code=5)
    eventually(lambda: watcher.poll() == 5 and "has ended" in watcher.log())
    for add in (("user", "add", "bob:secret"), ("token", "create", "user", "bob", "--prefix=/shop/")):
        machine.ctl("login", user_token(staging, "bob"))
        machine.ctl(*WHERE)
        staging.ctl("user", "delete", "bob")
        staging.ctl(*add)
        assert "has ended" in machine.ctl(*WHERE, code=5)
        staging.ctl("user", "grant-role", "bob", "prefix:/shop/")


def test_logins_outlast_their_certificate_the_ca_and_the_members(world: World) -> None:
    old, busy, idle = cluster(world, "old", "--certificate-ttl=10s"), Machine(world), Machine(world)
    for machine in (busy, idle):
        machine.ctl("login", user_token(old))
    watcher, folder = watch(world, busy), idle.contexts / "default"
    new, authority = add_member(old, world.store()), (folder / "ca.crt").read_text()
    old.ctl("cluster", "rotate-ca")
    eventually(lambda: run("openssl", "x509", "-checkend", 0, "-in", folder / "node.crt", check=False).returncode == 1)
    assert idle.ctl(*WHERE) == "old"
    assert (folder / "ca.crt").read_text() != authority
    eventually(lambda: f":{new.ports[0]}" in busy.ctl("context", "list"))
    new.ctl("cluster", "remove", old.name)
    old.kill()
    eventually(lambda: idle.ctl("put", "/shop/tick", "424242"))
    eventually(lambda: "424242" in watcher.log())


def test_the_commands_of_a_job_share_one_use_of_a_token(world: World, staging: Host, production: Host) -> None:
    once = token(staging, "user", "job", "--prefix=/job/")
    job = Machine(world, HOME="/dev/null", CFGSTORE_TOKEN=once)
    with ThreadPoolExecutor(12) as pool:
        list(pool.map(lambda number: job.ctl("put", f"/job/n{number}", "1"), range(12)))
    variables = job.ctl("exec", "--prefix=/job/", "--", "env")
    assert "N11=1" in variables
    assert once not in variables + str(job.files())
    (cache,) = job.home.iterdir()
    assert "used up" in Machine(world).ctl(*WHERE, code=5, CFGSTORE_TOKEN=once)
    for wrong in (once[:-2], ""):
        assert "CFGSTORE_TOKEN" in job.ctl("get", "/job/n1", code=2, CFGSTORE_TOKEN=wrong)
    assert job.ctl(*WHERE, CFGSTORE_TOKEN=user_token(production)) == "production"
    (cache / "ca.crt").unlink()
    job.ctl("get", "/job/n1")
    cache.chmod(0o777)
    assert "TMPDIR" in job.ctl("get", "/job/n1", code=5)
    cache.chmod(0o700)
    cache.symlink_to(cache.rename(job.home / "elsewhere"))
    assert "TMPDIR" in job.ctl("get", "/job/n1", code=5)


def test_a_job_with_an_unknown_key_logs_in_again(world: World, staging: Host, laptop: Machine) -> None:
    reusable = user_token(staging, "deploy", "--reusable", "--ttl=1h")
    job = Machine(world, CFGSTORE_TOKEN=reusable)
    job.ctl(*WHERE)
    # To staging, a key from another cluster is like one that it has forgotten.
    shutil.copy(laptop.contexts / "production/node.key", next(job.home.iterdir()))
    job.age()
    assert job.ctl(*WHERE) == "staging"
    staging.ctl("token", "revoke", reusable)
    assert "CFGSTORE_TOKEN has expired, is used up or was revoked" in job.ctl(*WHERE, code=5)


def test_a_person_with_a_password_gets_a_login_of_their_own(world: World, staging: Host) -> None:
    user_token(staging)
    staging.ctl("user", "add", "carol:secret")
    staging.ctl("user", "grant-role", "carol", "prefix:/shop/")
    session = staging.call("auth/authenticate", {"name": "carol", "password": "secret"})["token"]
    machine, own = Machine(world), staging.call("enrollment/owntoken", headers={"Authorization": session})["token"]
    assert "as carol until" in machine.ctl("login", own)
    machine.ctl("put", "/shop/own", "1")
    assert "carol" in staging.ctl("history", "/shop/own")
    machine.ctl("put", "/other", "1", code=5)
    machine.ctl("token", "create", "user", "carol", code=5)
    url = f"https://127.0.0.1:{staging.ports[0]}/cfgstore.v1.Enrollment/OwnToken"
    files = "--cacert", "ca.crt", "--cert", "node.crt", "--key", "node.key"
    ask = "curl", "-si", "--http2", "-HContent-Type: application/grpc", "--data-binary", "@-", *files, url
    answer = run(*ask, stdin="\0" * 5, check=False, cwd=machine.contexts / "default").stdout
    assert "sign in with a password" in unquote(answer)
    staging.ctl("user", "passwd", "carol", stdin="another\n")
    assert "has ended" in machine.ctl(*WHERE, code=5)


def test_a_login_ends_at_its_set_time(world: World, staging: Host) -> None:
    machine = Machine(world)
    eventually(lambda: machine.ctl("login", user_token(staging, "dave", "--reusable", "--ttl=3s")))
    eventually(lambda: "has ended" in machine.ctl(*WHERE, code=5))
