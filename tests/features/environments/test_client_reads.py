"""A client's read of a variable gives what getenv() would, or fails."""

import json
import sys
from pathlib import Path

import pytest
from features.environments.keys import PASSWORD, PROD, declare
from harness import BUILD, eventually, run
from harness.jobs import Job
from operations.join.joining import add_host, create

FOLDER = f"/{PROD}/env/"
PYTHON = "import cfgstore, json, sys; config = cfgstore.open(**json.loads(sys.argv[1]))\n"


def with_references(host):
    declare(host).ctl("env", "set", PROD, "HOST=db1", "SITE=http://${HOST}", "DSN=${HOST}:${DB_PASSWORD}")
    return host


@pytest.fixture
def host(world):
    return with_references(world.store())


def python(code, **options):
    return sys.executable, "-uc", PYTHON + code, json.dumps(options)


def test_php_reads_variables_and_follows_their_rotation(world, host):
    php = Job(world, host)
    reads = "[$c->get(N), $c->getString(N), $c[N], $c->entry(N)->value, $c->view()->get(N), $c->all(N)[N]]"
    for password in "first-4711", "second-4711":
        host.ctl("env", "set", PROD, f"DB_PASSWORD={password}")
        for name, value in {"DB_PASSWORD": password, "SITE": "http://db1", "DSN": f"db1:{password}"}.items():
            for _ in range(3):
                assert php(reads.replace("N", f"'{FOLDER}{name}'")) == [value] * 6

    assert php(f"$c->getBytes('{FOLDER}SITE')") == '{"$template":"http://${HOST}"}'
    assert list(php(f"(new Cfgstore\\Client(keyring: ''))->get('{FOLDER}DB_PASSWORD')")) == ["$sealed"]
    assert php(f"[$c->has('{FOLDER}SITE.$template'), $c->has('{FOLDER}DSN.x')]") == [False, False]
    assert php(f"$c->all('/{PROD}/')") == []


def test_a_read_that_asks_a_replaced_store_keeps_the_variables_of_the_mirror(world, host):
    replaced, lagging = declare(world.store()), world.dir / "lagging"
    replaced.ctl("env", "set", PROD, "HOST=old", "GONE=1")
    lagging.mkdir(0o700)
    (lagging / "mirror").symlink_to((host.dir / "mirror").resolve())
    (lagging / "cfgstore.sock").symlink_to(replaced.dir / "cfgstore.sock")
    code = f"""
config.has("/n")
config.put("/n", 1)
print(config["/n"], config.mirror_status().synced, config.get("{FOLDER}GONE", None), config["{FOLDER}DSN"])
print(*config.all("{FOLDER}H").values(), next(iter(config.watch_value("{FOLDER}HOST"))))
"""
    done = run(*python(code, address=f"unix://{lagging}/cfgstore.sock"), env=host.env())
    assert done.stdout.split() == ["1", "False", "None", f"db1:{PASSWORD}", "db1", "db1"]


def test_an_ordinary_document_may_look_like_a_template(host):
    host.ctl("put", "/shop/page", '{"$template":"home"}')
    assert host.php("echo cfgstore_get('/shop/page')['$template'];") == "home"
    assert run(*python("print(config['/shop/page.$template'])"), env=host.env()).stdout == "home\n"


@pytest.mark.parametrize("options", [{}, {"linearizable": True}])
def test_python_reads_variables_in_layers(host, options):
    host.ctl("env", "create", "shop/base")
    host.ctl("env", "set", "shop/base", "HOST=base", "OWN=${HOST}", "SITE=hidden", "--secret")
    code = "print(config['SITE'], config['OWN'], config.get('DSN', exact=True), config.entry('DSN').value)"
    command = python(code, layers=[FOLDER, "/shop/base/env/"], merge=True, **options)
    assert run(*command, env=host.env()).stdout == f"http://db1 base db1:{PASSWORD} db1:{PASSWORD}\n"


def test_a_client_of_the_members_resolves_references_but_decrypts_nothing(world):
    host = with_references(world.store("--listen-client-urls=http://127.0.0.1:0", "--bcrypt-cost=4"))
    host.enable_auth({"web": {"/shop/": "read"}})
    login = {"user": "web", "password": "web-password"}
    code = "print(config['SITE'], config.has('DSN')); config['DSN']"
    done = run(*python(code, address=host.url, prefix=FOLDER, **login), env=host.env(), check=False)
    assert done.stdout == "http://db1 True\n"
    assert "cfgstore.Sealed" in done.stderr and '"agent:"' in done.stderr


def test_watches_follow_the_variables_that_a_value_refers_to(world, host):
    program = world.dir / "read_variable"
    library = f"-I{BUILD}", f"-L{BUILD}", f"-Wl,-rpath,{BUILD}", "-lcfgstore"
    run("cc", "-Wall", "-Werror", "-o", program, Path(__file__).with_name("read_variable.c"), *library)
    lines = {
        (program, f"{FOLDER}DSN"): '"%s" "%s" {"$ "%s"\n',
        python(f"for value in config.watch_value('{FOLDER}DSN'): print(value)"): "%s\n",
        tuple(host.php_command(f"foreach ((new Cfgstore\\Client)->watchValue('{FOLDER}DSN') as $v) echo $v;")): "%s",
    }
    watchers = {world.spawn(*command, env=host.env()): line for command, line in lines.items()}

    def all_show(value):
        for watcher, line in watchers.items():
            shown = line.replace("%s", value)
            eventually(lambda shown=shown, log=watcher.log: shown in log(), f"{value} from {watcher.args}")

    all_show(f"db1:{PASSWORD}")
    host.ctl("env", "set", PROD, "DB_PASSWORD=rotated-4711")
    all_show("db1:rotated-4711")
    host.ctl("env", "set", PROD, "HOST=db2")
    all_show("db2:rotated-4711")
    host.ctl("env", "override", PROD, "HOST=db3")
    all_show("db3:rotated-4711")


def test_an_override_replaces_a_cached_variable(world, host):
    php = Job(world, host)
    code = "import time\nwhile True: print(config['HOST']); time.sleep(0.05)"
    reader = world.spawn(*python(code, prefix=FOLDER), env=host.env())
    for value, change in ("db1", None), ("db2", "HOST=db2"), ("db1", "--remove --force"):
        if change:
            host.ctl("env", "override", PROD, *change.split())
        eventually(lambda value=value: php(f"$c->get('{FOLDER}HOST')") == value)
        eventually(lambda value=value: reader.log().endswith(f"{value}\n"))


def test_a_secret_is_read_only_while_the_host_has_its_grant(world):
    member = with_references(create(world.store()))
    web = add_host(member, world.store(), "--env", PROD)
    php = Job(world, web)
    php("$try = function ($name) use ($c) { try { return $c->get($name); } catch (Exception $e) { return \"$e\"; } }")
    eventually(lambda: php(f"$try('{FOLDER}DB_PASSWORD')") == PASSWORD)

    member.ctl("env", "revoke", PROD, "--host", web.name)
    eventually(lambda: "cfgctl env grant" in php(f"$try('{FOLDER}DB_PASSWORD')"))
    assert "SealedException" in php(f"$try('{FOLDER}DSN')")
    assert php(f"$try('{FOLDER}SITE')") == "http://db1"
