"""`cfgctl flag`, and what PHP makes of its flags."""

import json

import harness
import pytest

KEY = "/shop/flags/checkout"
OWN = '{"state": "ENABLED", "variants": {"on": true, "off": false}, '
OWN += '"targeting": {"if": [{"<": [1.10, {"var": "n"}]}, "on"]}}'


@pytest.fixture
def host(world):
    return world.store()


def refusal(host, *arguments, code=2, **options):
    done = host.try_ctl("flag", *arguments, **options)
    assert done.returncode == code, done
    return done.stderr


def test_a_flag_grows_from_one_user_to_everybody(host):
    def who(*arguments):
        said = host.ctl("flag", *arguments).split(" is ", 1)[1].strip()
        code = """$c = new Cfgstore\\Client(prefix: '/shop/');
            foreach ([42, ['targetingKey' => 'user-1', 'country' => 'DE'], 'user-1', null] as $user) {
                echo (int) $c->flag('checkout', false, $user);
            }"""
        return said, host.php(code)

    assert who("init", KEY) == ("off; --on turns it on for everybody", "0000")
    assert who("set", KEY, "--add-user", "42", "--on") == ("on for the user 42", "1000")
    assert who("set", KEY, "--when", "country in DE, AT") == (
        "on for the user 42, and for all with country in DE,AT",
        "1100",
    )
    assert who("set", KEY, "--share", "72.5%")[1] == "1000"
    assert who("set", KEY, "--share", "72.51%")[1] == "1100"
    explained = host.ctl("flag", "eval", KEY, "--for", "user-1", "country=DE")
    assert explained.startswith("true (variant on): the rule chose it\n")
    assert 'the user is at 72.5083%, and "on" has 0% to 72.51%' in explained
    assert who("set", KEY, "--remove-when", "country", "--remove-user", "42", "--share", "100%") == (
        "on for everybody",
        "1111",
    )
    assert who("set", KEY, "--off")[1] == "0000"
    assert host.ctl("flag", "list", "/shop") == "checkout  off  when on, for everybody\n"


def test_enable_and_disable_keep_the_rule(host):
    assert "cfgctl flag init" in refusal(host, "enable", KEY, code=1)
    host.ctl("flag", "init", KEY, "--percentage", "10%")
    before = host.ctl("get", KEY)
    assert host.ctl("flag", "disable", KEY).endswith("checkout is off (when on, for 10% of all users)\n")
    assert host.ctl("flag", "eval", KEY) == "false (variant cfgstore-off): the flag is off\n"
    assert host.ctl("flag", "enable", KEY, "--propose", "--comment", "Again") == "change set 1\n"
    host.ctl("flag", "enable", KEY)
    assert host.ctl("get", KEY) == before


def test_every_difference_of_a_flag_is_in_words(host, world):
    host.ctl("flag", "init", "/test/flags/checkout", "--add-user", "a,b,\x1bd", "--percentage", "50%")
    first = json.loads(host.ctl("--json", "flag", "init", KEY, "--add-user", "a,b,c"))["revision"]
    words = "checkout: on for 3 listed users → on for 3 listed users, and for 50% of all users\n"
    words += '    ~ users added: "\\u001bd"\n    ~ users removed: c\n'

    def shows(*arguments, text=words):
        said = host.try_ctl(*arguments).stdout
        assert text in said and "targeting" not in said, said

    shows("compare", "/test/flags/", "/shop/flags/")
    file = world.dir / "checkout.json"
    file.write_text(host.ctl("get", "/test/flags/checkout"))
    shows("apply", "-f", file, "--prefix", "/shop/flags/", "--overwrite", "--dry-run")
    shows("promote", "/test/", "/shop/", "--comment", "More")
    shows("change", "show", 1)
    host.ctl("change", "publish", 1)
    shows("history", KEY)
    shows("diff", KEY, first)
    shows("rollback", KEY, "--to", first, "--dry-run", text="→ on for 3 listed users\n    ~ users added: c\n")
    (change,) = json.loads(host.try_ctl("--json", "diff", KEY, first).stdout)["changes"]
    assert change["after"] == json.loads(file.read_text()) and "targeting.if.0.in.1.2" in change["paths"]

    host.ctl("put", KEY, OWN)
    host.ctl("put", KEY, OWN.replace("1.10", "2"), "--propose", "--comment", "Two")
    said = host.ctl("change", "show", 2)
    assert "the rule differs" in said and "targeting.if.0.<.0: 1.10 → 2" in said


def test_a_mistake_is_refused_with_its_place_and_writes_nothing(host):
    assert "cfgctl flag init" in refusal(host, "set", KEY, "--off", code=1)
    for key in "checkout", "/shop/myflags/a", "/flags/shop/flags/a":
        assert "PREFIX/flags/NAME" in refusal(host, "init", key)
    host.ctl("flag", "init", KEY, "--share", "1%")
    before = host.ctl("--json", "get", KEY)
    assert "exists" in refusal(host, "init", KEY, code=4)
    for arguments, cause in [
        ((), "name a change"),
        (("--share", "0.5"), "such as 10%"),
        (("--share", "101%"), "from 0% to 100%"),
        (("--when", "country=DE"), "with spaces between them"),
        (("--when", "app version> new"), "at targeting.if.0.and.0.sem_ver: expected two versions"),
        (("--when", "zip = 1", "--when", "zip in 2,3"), "both would have to hold"),
        (("--when", "app.version >= 2.10"), "write version>="),
        (("--remove-user", "bob"), "not in its list"),
        (("--variant", "onn=true"), "no variant onn"),
        (("--variant", "on=blue"), "true or false"),
        (("--variant", "on=blue", "--type=string"), "give all variants one type"),
        (("--add-user", ",".join(map(str, range(4000)))), "at most 16384 bytes"),
    ]:
        assert cause in refusal(host, "set", KEY, *arguments)
    wrong = OWN.replace('"on"]', '"\\u001bon"]')
    assert 'at targeting.if.1: "\\u001bon" is not a variant' in refusal(host, "set", KEY, "--file", "-", stdin=wrong)
    assert host.ctl("--json", "get", KEY) == before


def test_a_rule_of_its_own_is_never_rewritten(host):
    host.ctl("put", KEY, OWN, "--ttl", "3600")
    assert "change it with --file" in refusal(host, "set", KEY, "--share", "5%")
    host.ctl("flag", "set", KEY, "--off")
    host.ctl("flag", "set", KEY, "--on")
    assert host.ctl("get", KEY).strip() == OWN
    assert "[1.10," in host.ctl("flag", "export", "/shop/")
    assert json.loads(host.ctl("--json", "get", KEY))["lease"]


def test_each_write_can_be_proposed(host):
    host.ctl("protect", "set", "/shop/", "--approvals", "0")
    file = json.dumps({"flags": {"other": json.loads(OWN)}})
    for number, write in enumerate([("init", KEY), ("set", KEY, "--on"), ("import", "-", "/shop/")], 1):
        refusal(host, *write, code=9, stdin=file)
        assert host.ctl("flag", *write, "--propose", "--comment", "why", stdin=file) == f"change set {number}\n"
        host.ctl("change", "publish", number)
    assert (
        host.ctl("flag", "list", "/shop/flags/") == "checkout  on  for everybody\nother     on  by a rule of its own\n"
    )


def test_a_file_of_flagd_is_imported_whole_or_not_at_all(host, world):
    flag = {
        "state": "ENABLED",
        "variants": {"true": 1, "false": 0},
        "description": "für uns",
        "targeting": {"$ref": "staff"},
    }
    evaluators = {"staff": {"or": [{"$ref": "mail"}]}, "mail": {"ends_with": [{"var": "user.mail"}, "@shop"]}}
    content, file = (
        {"flags": {"a": flag}, "$evaluators": evaluators, "metadata": {"team": "x"}},
        world.dir / "flags.json",
    )
    for shared, cause in [
        ({"staff": {"$ref": "staff"}}, "a cycle"),
        ({"staff": {"or": [{"$ref": "staff"}] * 9}}, "a cycle"),
        ({"staff": {"$ref": "none"}}, 'has no "none"'),
        ({"staff": {"map": []}}, 'a: at targeting: "map" is a loop'),
    ]:
        file.write_text(json.dumps({"flags": {"good": json.loads(OWN), "a": flag}, "$evaluators": shared}))
        assert cause in refusal(host, "import", file, "/shop/")
    file.write_text(json.dumps(content, indent=1, ensure_ascii=False), encoding="utf-16", newline="\r\n")
    assert "1 of 1 flags changed below /shop/flags/" in host.ctl("flag", "import", file, "/shop/")
    assert json.loads(host.ctl("--json", "flag", "eval", "/shop/flags/a", "user.mail=a@shop"))["value"] == 1
    exported = host.ctl("flag", "export", "/shop/")
    expanded = {"targeting": {"or": [evaluators["mail"]]}, "metadata": {"team": "x"}}
    assert json.loads(exported) == {"flags": {"a": flag | expanded}}
    assert "0 of 1 flags changed" in host.ctl("flag", "import", "-", "/shop/", stdin=exported)


def test_an_invalid_flag_of_another_client_gives_the_default_a_reason_and_a_metric(host, world):
    host.ctl("put", KEY, OWN.replace('"<"', '"like"'), "--yes")
    assert 'checkout  invalid  at targeting.if.0: "like" is not' in host.ctl("flag", "list", "/shop/")
    page = world.dir / "page.php"
    page.write_text("""<?php $c = new Cfgstore\\Client(prefix: '/shop/');
        echo $c->flag('checkout', 'a'), $c->flag('none', 'b'), $c->flagDetails('checkout')->error;""")
    pool = harness.Fpm(world, f"cfgstore.data_dir={host.dir}", workers=1)
    assert [pool.respond(page)[1] for _ in range(2)] == ["abPARSE_ERROR"] * 2
    harness.eventually(lambda: 'cfgstore_php_flag_errors_total{pool="shop"} 4\n' in host.ctl("metrics"))


def warnings(host, *arguments, **options):
    return refusal(host, *arguments, code=0, **options)


def test_what_list_prints_is_read_back(host):
    typed = "country not in ('DE', 'a, b') AND 'first name' != 'x\u202e\t\\' && roles contains 7,staff and v = 2.10"
    host.ctl("flag", "init", KEY, "--when", typed)
    host.ctl("flag", "init", KEY + "2", "--when", host.ctl("flag", "list", "/shop/").split("for all with ")[1])
    assert host.ctl("get", KEY) == host.ctl("get", KEY + "2")
    assert "write version>= 17.10" in warnings(host, "set", KEY, "--when", "ios >= 17.10")


def test_ids_come_from_lines(host):
    host.ctl("flag", "init", KEY, "--on")
    assert warnings(host, "set", KEY, "--add-user", "\ufeff11\r\n12\n\n13,14\n") == ""
    assert warnings(host, "set", KEY, "--remove-user", "11\n12\n13") == ""
    assert '"1 2" is taken as one id' in warnings(host, "set", KEY, "--add-user", "1 2")


def test_eval_warns_of_a_list_that_is_compared_as_one_value(host):
    host.ctl("flag", "init", KEY, "--when", "roles != banned and teams in 1,2 and tags contains a and app.v = 2")
    said = warnings(host, "eval", KEY, 'roles=["user","banned"]', "teams=[1,2]", 'tags=["a"]')
    assert [f'"{name}" is a list' in said for name in ("roles", "teams", "tags")] == [True, True, False]
    assert "not valid JSON" in host.try_ctl("flag", "eval", KEY, "roles=[user,banned]").stderr
    assert host.ctl("flag", "eval", KEY, "teams=1", 'tags=["a"]', "app.v=2", "app=shop").startswith("true")


def test_a_list_of_flags_is_imported_with_warnings_about_splits(host):
    def imported(*flags, code=0):
        return refusal(host, "import", "-", "/shop/", stdin=json.dumps({"flags": flags}), code=code)

    flag = json.loads(OWN) | {"key": "checkout"}
    assert "the same key" in imported(flag, flag, code=2)
    assert "at flags.1: expected" in imported(flag, json.loads(OWN), code=2)
    assert imported(flag) == ""
    assert json.loads(host.ctl("get", KEY)) == json.loads(OWN)
    for by, depends_on_type in ({"var": "account"}, True), ({"cat": [{"var": "account"}]}, False):
        said = imported(flag | {"targeting": {"fractional": [by, ["on"], ["off"]]}})
        assert "before October 2026" in said
        assert ('7 and "7"' in said) == depends_on_type


def test_a_condition_that_an_earlier_release_stored_stays_until_it_is_replaced(host):
    rules = [{"==": [{"var": "api_version"}, 2.0]}, {"in": [{"var": "rate"}, ["0.5", "1.5"]]}]
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off"}
    flag["targeting"] = {"if": [{"and": rules}, "on", "off"]}
    host.ctl("put", KEY, json.dumps(flag))
    assert "two conditions" in refusal(host, "set", KEY, "--when", "api_version = 2.0")
    assert json.loads(host.ctl("get", KEY)) == flag
    host.ctl("flag", "set", KEY, "--remove-when", "api_version", "--when", "api_version = 2.0")
    kept, replaced = json.loads(host.ctl("get", KEY))["targeting"]["if"][0]["and"]
    assert kept == rules[1] and '"2.0"' in json.dumps(replaced)
