"""A script cannot make a harmful write unless it insists, and what a command prints or starts gets no secret."""

import json
import time

import harness
import pytest

ENV = "shop/prod"


@pytest.fixture
def host(world):
    host = world.store("--bcrypt-cost=4")
    host.ctl("env", "import", ENV, "-", stdin="APP_DEBUG=false\nAPP_KEY=base64:b2xk\nPORT=80\nAPP_VERSION=1.9\n")
    return host


def needs_yes(host, *command, cause):
    before = host.ctl("get", "--prefix", "")
    for options in [], ["--json"], ["--strict", "--yes"]:
        done = host.try_ctl(*command, *options)
        assert done.returncode == 2 and cause in done.stderr, (command, options, done.stderr)
    assert host.ctl("get", "--prefix", "") == before
    host.ctl(*command, "--yes")
    assert host.ctl("get", "--prefix", "") != before


def test_a_harmful_variable_needs_yes(host):
    assert "--yes" in host.try_ctl("env", "set", ENV, "APP_DEBUG=flase", "--dry-run").stderr
    needs_yes(host, "put", f"/{ENV}/env/APP_DEBUG", '"off"', cause="true or false")
    host.ctl("env", "set", ENV, "APP_DEBUG=null")
    needs_yes(host, "env", "set", ENV, "APP_DEBUG=flase", cause="true or false")
    needs_yes(host, "env", "set", ENV, "PORT=8O", cause="from a number")
    needs_yes(host, "env", "set", ENV, "APP_KEY=base64:bmV3", cause="APP_PREVIOUS_KEYS")
    needs_yes(host, "env", "unset", ENV, "APP_KEY", cause="APP_PREVIOUS_KEYS")


def test_what_is_usually_right_needs_no_option(host):
    host.ctl("env", "set", ENV, "APP_VERSION=1.9.1", "PORT=null", "--strict")
    for limit in "512", "1G":
        host.ctl("env", "set", ENV, f"MEMORY_LIMIT={limit}")
    host.ctl("env", "set", ENV, "APP_PREVIOUS_KEYS=base64:b2xk,base64:bmV3")
    host.ctl("env", "set", ENV, "APP_KEY=base64:bmV3")
    # That list is older than the present key.
    assert host.try_ctl("env", "set", ENV, "APP_KEY=base64:bmV4dA==").returncode == 2


def test_a_copy_that_hides_a_field_needs_yes(host):
    host.ctl("put", "/new/db", '{"port":1}')
    host.ctl("put", "/old/db.port", "2")
    needs_yes(host, "cp", "--prefix", "/old/", "/new/", cause="hides it")


def test_opening_a_flag_to_everybody_needs_yes(host):
    host.ctl("flag", "init", "/flags/pay", "--when=country = DE")
    needs_yes(host, "flag", "set", "/flags/pay", "--remove-when=country", cause="Before:")


def test_a_first_user_of_a_flag_that_is_off_needs_no_option(host):
    host.ctl("flag", "init", "/flags/pay")
    host.ctl("flag", "set", "/flags/pay", "--add-user=7", "--on")


def test_making_a_scheduled_change_fail_needs_yes(host):
    tomorrow = time.strftime("--at=%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 86400))
    for value in "123":
        host.ctl("put", "/fee", value, "--propose", "--comment=x")
    host.ctl("change", "schedule", 1, tomorrow)
    for command in ("schedule", 2, tomorrow), ("publish", 3):
        done = host.try_ctl("change", *command)
        assert done.returncode == 2 and "--yes" in done.stderr, done.stderr
        host.ctl("change", *command, "--yes")


def test_a_false_condition_is_reported_before_a_type(host):
    host.ctl("put", "/k", '{"a":1}')
    for value in "1", '{"a":true}':
        assert host.try_ctl("put", "/k", value, "--if-absent").returncode == 4


def test_a_name_that_does_not_exist_fails(host):
    assert host.try_ctl("env", "allow", ENV, "--remove", "HTTP_TIMEOUT").returncode == 1
    assert host.try_ctl("env", "unset", ENV, "PORT", "PROT").returncode == 1
    assert host.ctl("env", "get", ENV, "PORT") == "80\n"


def test_json_withholds_likely_secrets(host):
    revision = host.ctl("put", "/staging/db", '{"password":"hunter1"}').split()[-1]
    number = host.ctl("set", "/staging/db.password", "hunter2", "--propose", "--comment=x").split()[-1]
    host.ctl("change", "publish", number)
    host.ctl("put", "/prod/db", '{"password":"hunter3"}')
    for command in (
        "promote /staging/ /prod/ --comment=x",
        f"change revert {number} --dry-run",
        f"rollback /staging/db.password --to={revision} --dry-run",
        f"rollback /staging/db --to={revision}",
    ):
        printed = host.try_ctl("--json", *command.split()).stdout
        assert json.loads(printed)["changes"] and "hunter" not in printed, (command, printed)


@pytest.mark.parametrize("command", ["exec --prefix=/app/", f"env run {ENV}"])
def test_a_program_gets_no_credential(world, host, command):
    host.ctl("put", "/app/a", "1")
    host.ctl(f"--keyring={world.dir}/hunter.json", "keys", "new")
    host.enable_auth()
    password = "root-password"
    for secrets in {"CFGSTORE_USER": "root", "CFGSTORE_PASSWORD": password}, {"CFGSTORE_USER": f"root:{password}"}:
        env = host.env(CFGSTORE_KEYRING=f"{world.dir}/hunter.json", **secrets)
        words = f"--endpoints={host.socket}", *command.split(), "--", "env"
        lines = harness.run(harness.BUILD / "cfgctl", *words, env=env).stdout.splitlines()
        assert "CFGSTORE_USER=root" in lines
        assert not [line for line in lines if line.startswith(("CFGSTORE_PASSWORD", "CFGSTORE_KEYRING"))]

    env = host.env(CFGSTORE_USER=f"root:{password}", RING=(world.dir / "hunter.json").read_text())
    assert "RING=" not in harness.run(harness.BUILD / "cfgctl", "--keyring=env:RING", *words, env=env).stdout
