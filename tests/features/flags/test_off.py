"""A flag that is off is off for every caller, and `flag()` does not hide a mistake behind its default."""

import json
import sys

import harness
import pytest

KEY = "/shop/flags/checkout"
BOOLEAN = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
DISABLED = json.dumps(BOOLEAN | {"state": "DISABLED"})


@pytest.fixture
def host(world):
    return world.store("--bcrypt-cost=4")


def python(host, code, options=""):
    opening = f"import cfgstore\nconfig = cfgstore.open({host.socket!r}, prefix='/shop/', {options})\n"
    return harness.run(sys.executable, "-c", opening + code, env=host.env(), check=False)


def is_on(host):
    """Asks for Alice, with the default true."""
    in_php = host.php("echo json_encode((new Cfgstore\\Client('/shop/'))->flag('checkout', true, 'alice'));")
    assert python(host, "print(config.flag('checkout', True, 'alice'))").stdout.strip().lower() == in_php
    return json.loads(in_php)


def quietly(host, *arguments, **options):
    done = host.try_ctl(*arguments, **options)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@pytest.mark.parametrize("command", ["kill", "disable"])
def test_a_flag_is_false_until_its_rule_returns(host, command):
    host.ctl("flag", "init", KEY, "--add-user=alice", "--percentage=10%")
    before = host.ctl("get", KEY)
    assert "default" not in quietly(host, "flag", command, KEY)
    assert not is_on(host)
    assert host.ctl("flag", "list", "/shop/").startswith("checkout  off  when on, for the user alice")
    quietly(host, "flag", "enable", KEY, "--yes")
    assert is_on(host) and host.ctl("get", KEY) == before


def test_no_edit_turns_a_flag_on_or_loses_its_rule(host):
    host.ctl("flag", "init", KEY)
    assert not is_on(host)
    for edit in (
        ("flag", "set", KEY, "--add-user=alice"),
        ("flag", "set", KEY, "--percentage=20%", "--variant=on=true"),
        ("set", f"{KEY}.metadata", '{"description": "Pay"}'),
        ("set", f"{KEY}.state", "DISABLED"),
    ):
        host.ctl(*edit)
        assert not is_on(host), edit
    assert host.ctl("flag", "enable", KEY).endswith("on for the user alice, and for 20% of all users\n")
    assert json.loads(host.ctl("get", KEY))["metadata"] == {"description": "Pay"}

    host.ctl("flag", "kill", KEY)
    host.ctl("flag", "set", KEY, "--file=-", stdin=DISABLED)
    assert not is_on(host)


def test_callers_of_any_other_flag_get_their_default(host):
    host.ctl("flag", "init", KEY, "--variant=on=Buy", "--variant=off=Order", "--on")
    assert "callers get their default" in host.ctl("flag", "kill", KEY)
    assert "callers get their default" in host.ctl("flag", "list", "/shop/")
    assert python(host, "print(config.flag('checkout', 'mine'))").stdout == "mine\n"


def test_doctor_lists_the_boolean_flags_that_are_only_disabled(host):
    def commands():
        findings = json.loads(host.try_ctl("--json", "doctor").stdout)["findings"]
        return [command for found in findings if "DISABLED" in found["message"] for command in found["commands"]]

    host.ctl("put", KEY, DISABLED)
    host.ctl("put", "/shop/noflags/a", DISABLED)
    host.ctl("flag", "init", "/shop/flags/label", "--variant=on=Buy", "--variant=off=Order")
    host.ctl("flag", "init", "/shop/flags/new")
    host.ctl("flag", "set", KEY, "--percentage=5%")
    assert is_on(host) and commands() == [f"cfgctl flag kill {KEY}"]
    host.ctl(*commands()[0].split()[1:])
    assert not is_on(host) and commands() == []


def test_a_document_that_only_disables_a_flag_gets_advice(host):
    host.ctl("put", KEY, json.dumps(BOOLEAN | {"state": "ENABLED"}))
    assert "whose default is true" in host.try_ctl("put", KEY, DISABLED).stderr


def test_a_stored_boolean_is_a_flag(host):
    host.php("(new Cfgstore\\Client('/shop/'))->put('flags/checkout', true);")
    assert host.ctl("flag", "list", "/shop/") == "checkout  on  for everybody\n"
    assert json.loads(host.ctl("flag", "export", "/shop/")) == {"flags": {"checkout": BOOLEAN}}
    for command, value in ("kill", False), ("enable", True), ("disable", False):
        host.ctl("flag", command, KEY)
        assert [is_on(host), json.loads(host.ctl("get", KEY))] == [value, value]
    host.ctl("flag", "set", KEY, "--add-user=alice")
    assert not is_on(host)
    assert host.ctl("flag", "enable", KEY).endswith("on for the user alice\n")


@pytest.mark.parametrize(
    ("option", "is_source_off", "expected"),
    [
        ("--except=flags/checkout.state", False, "off  when on, for 50%"),
        ("--only=flags/checkout.state", False, "on  for 10%"),
        ("--except=flags/checkout.state", True, "on  for 50%"),
        ("--only=flags/checkout.state", True, "off  when on, for 10%"),
    ],
)
def test_a_promotion_moves_the_state_and_the_rule_separately(host, option, is_source_off, expected):
    source = "/test/flags/checkout"
    host.ctl("flag", "init", source, "--percentage=50%")
    host.ctl("flag", "init", KEY, "--percentage=10%")
    host.ctl("flag", "kill", source if is_source_off else KEY)
    host.ctl("promote", "/test/", "/shop/", option, "--comment=More")
    host.ctl("change", "publish", 1)
    assert host.ctl("flag", "list", "/shop/") == f"checkout  {expected} of all users\n"


def test_python_refuses_the_user_in_place_of_the_default(host):
    for value in "true", DISABLED:
        host.ctl("put", KEY, value)
        for call in "config.flag('checkout', 42)", "config.view().flag('checkout', default='alice')":
            error = python(host, call).stderr
            assert "InvalidArgument" in error and "third argument" in error
        allowed = "config.flag('checkout', 7, None), config.flag_details('checkout', 7).value, config.flag('no', 7)"
        assert python(host, f"print({allowed})").stdout == "7 7 7\n"


def test_a_flag_that_the_process_may_not_read_throws(host, world):
    host.ctl("flag", "init", KEY, "--on")
    host.enable_auth({"blog": {"/blog/": "read"}})
    password_file = world.login("blog")[-1]
    code = "print(config.flag_details('checkout').error); config.flag('checkout')"
    done = python(host, code, f"user='blog', password_file={str(password_file)!r}")
    assert done.stdout == "GENERAL\n" and "Denied" in done.stderr

    code = """$config = new Cfgstore\\Client('/shop/');
        echo $config->flagDetails('checkout')->error;
        foreach (['flag', 'flag', 'get'] as $call) {
            try { $config->$call('checkout'); } catch (Exception $error) { echo ' ', $error::class; }
        }"""
    settings = "cfgstore.user=blog", f"cfgstore.password_file={password_file}", "cfgstore.autostart=1"
    error, *thrown = host.php(code, *settings, f"cfgstore.cfgstored={host.build}/cfgstored").split()
    assert (error, len(thrown), len(set(thrown))) == ("GENERAL", 3, 1)
