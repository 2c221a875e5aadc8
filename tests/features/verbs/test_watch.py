"""Where watch() starts, and what it reports for a field. tests/conformance has the cases that all languages share.

A program shows that nothing else has arrived by writing a last value, and collecting the changes up to that one.
"""

import json

import pytest
from features.verbs.programs import Programs
from harness import ROOT

PHP = """
function first_three($watch) {
    foreach ($watch as $change) {
        say(...describe($change));
        if (($count = ($count ?? 0) + 1) === 3) return;
    }
}
function describe($change) { return [basename($change->key), $change->type->value, $change->value]; }
function until_end($watch) {
    foreach ($watch as $change) {
        if ($change->value === 'end') return;
        say(...describe($change));
    }
}
"""
PYTHON = """
def first_three(watch): [say(*describe(watch.next())) for _ in range(3)]
def describe(change): return os.path.basename(change.key), change.kind, change.value
def until_end(watch):
    with watch:
        for change in watch:
            if change.value == 'end': return
            say(*describe(change))
"""
CLIENTS = ["php", "python", "python without a mirror"]


def run_in(client, programs, php, python):
    if client == "php":
        command = programs.php(PHP + php)
    else:
        address = programs.host.url if "without" in client else None
        command = programs.python(f"exec({PYTHON!r})\n" + "\n".join(line[8:] for line in python.splitlines()), address)
    return programs.run(command).stdout.splitlines()


def run_steps(client, programs, *steps):
    """Runs statements that differ between the languages only in their punctuation."""
    php = "".join(f"{step};" for step in steps).replace("config.", "$config->").replace("None", "null")
    return run_in(client, programs, php, "\n".join(" " * 8 + step for step in steps))


@pytest.mark.parametrize("client", CLIENTS)
def test_each_key_is_reported_from_its_own_last_read(programs, client):
    assert run_steps(
        client,
        programs,
        *("config.get('db.host')", "config.get('read', None)", "config.get('gone', None)"),
        *("config.set('db.host', 'db2')", "config.put('read', 1)", "config.put('unread', 1)", "config.put('gone', 1)"),
        *("config.get('db.port')", "config.get('read')", "config.get('gone')", "config.delete('gone')"),
        *("config.get('last', None)", "config.put('last', 'end')", "until_end(config.watch())"),
    ) == ['"db" "put" {"host":"db2","port":1}', '"gone" "delete" null']


def changes_after(client, programs, name, *steps):
    """Returns the values that a watch of `name` reports after some steps."""
    last = f"config.put('{name}~', 'end')"
    steps = f"config.get('{name}~', None)", *steps, "config.get('other', None)", last
    return [line.split()[2] for line in run_steps(client, programs, *steps, f"until_end(config.watch('{name}'))")]


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("read", ["get", "getBytes"])
def test_a_read_of_a_document_counts_after_one_of_its_field(programs, client, read):
    read = read if client == "php" else read.replace("B", "_b")
    field, whole = f"config.{read}('db.host')", f"config.{read}('db')"
    missed = changes_after(client, programs, "db", field, whole, "config.set('db.port', 2)", field)
    repeated = changes_after(client, programs, "db", whole, field, "config.set('db.port', 3)", field, whole)
    assert (missed, repeated) == (['{"host":"db1","port":2}'], [])


@pytest.mark.parametrize("client", CLIENTS)
def test_a_read_of_a_flag_counts(programs, client):
    steps = "config.flag('new')", "config.flag('old')", "ctl('put', 'flags/old', 'false')"
    programs.ctl("put", "flags/old", "true")
    assert changes_after(client, programs, "flags/", *steps, "config.put('flags/new', 1)") == ["false", "1"]


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("read", ["get('d/a')", "all('d/')", "has('d/a')"])
def test_a_test_of_presence_hides_no_change(programs, client, read):
    test = "isset($config['d/a'])" if client == "php" else "config.has('d/a', exact=True)"
    steps = "config.put('d/a', 1)", f"config.{read}", "config.put('d/a', 2)", "config.has('d/a')", test
    assert changes_after(client, programs, "d/", *steps) == ["2"]


@pytest.mark.parametrize("client", CLIENTS)
def test_a_read_counts_after_a_test_and_so_does_a_test_that_finds_nothing(programs, client):
    read = "config.getBytes('d/a')" if client == "php" else "config.get_bytes('d/a')"
    assert not changes_after(
        client,
        programs,
        "d/",
        *("config.put('d/a', 1)", "config.put('d/b', 1)", "config.put('d/gone', 1)", "config.all('d/')"),
        *("config.put('d/a', 2)", "config.put('d/b', 2)", "config.delete('d/gone')"),
        *("config.has('d/a')", read, "config.has('d/b')", "config.get('d/b')", "config.has('d/gone')"),
    )


def test_the_fake_counts_tests_and_flags_as_the_extension_does(programs):
    code = """
        foreach ([$config, new Cfgstore\\Fake\\FakeClient()] as $client) {
            $client->get('flags/last', null);
            $keys = ['flags/read', 'flags/flag', 'flags/tested', 'flags/set'];
            foreach ($keys as $key) $client->put($key, true);
            [$client->get($keys[0]), $client->flag('flag'), $client->has($keys[2]), $client->get($keys[3])];
            foreach ($keys as $key) $client->put($key, false);
            [$client->has($keys[0]), $client->has($keys[2]), isset($client[$keys[3]])];
            $client->put('flags/last', 'end');
            until_end($client->watch('flags/'));
        }
    """
    printed = programs.run(programs.php(f"require '{ROOT}/bindings/php/autoload.php';{PHP}{code}")).stdout.splitlines()
    assert printed == 2 * [f'"{name}" "put" false' for name in ("read", "flag", "tested", "set")]


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("name", ["d/a", "d/"])
def test_the_reads_of_a_value_watch_do_not_count(programs, client, name):
    follow, poll = f"follower = config.watch_value('{name}')", "follower.poll(60)"
    if client == "php":
        follow, poll = f"$follower = config.watchValue('{name}')", "$follower->poll(60)"
    steps = "config.put('d/a', 1)", "config.get('d/a')", "config.put('d/a', 2)", follow, poll
    assert changes_after(client, programs, "d/", *steps, "config.put('d/a', 3)", poll) == ["2", "3"]


@pytest.mark.parametrize("client", ["php", "python"])
def test_a_client_that_has_read_very_many_names_still_remembers_new_ones(world, client):
    programs = Programs(world, world.store())
    many = {
        "php": 'for ($number = 0; $number < 60000; $number++) config.get("user$number", None)',
        "python": "for number in range(60000): config.get(f'user{number}', None)",
    }
    compact = {
        "php": "exec(getenv('CFGCTL') . ' compact ' . config.put('other', 1))",
        "python": "subprocess.run([os.environ['CFGCTL'], 'compact', str(config.put('other', 1))], capture_output=True)",
    }
    assert run_steps(
        client,
        programs,
        *("config.get('first', None)", many[client], "config.put('first', 1)"),
        *("config.put('mode', 'old')", "config.put('mode', 'new')", "config.get('mode')", "config.put('mode', 'end')"),
        *("until_end(config.watch('mode'))", compact[client], "config.get('jobs/last', None)"),
        *("config.put('jobs/last', 'end')", "until_end(config.watch('jobs/'))"),
        *("config.put('first~', 'end')", "until_end(config.watch('first'))"),
    ) == ['"first" "put" 1']


@pytest.mark.parametrize("client", CLIENTS)
def test_a_field_has_changes_of_its_own(programs, client):
    assert run_steps(
        client,
        programs,
        *("config.get('new.a', None)", "config.put('new', 5)", """ctl('put', 'new', '{"a":1}', '--yes')"""),
        *("config.set('new.ab', 2)", "config.set('new.a', 2)", "config.remove('new.a')", "config.set('new.a', 3)"),
        *("config.delete('new')", """ctl('put', 'new', '{"a":"end"}')""", "until_end(config.watch('new.a'))"),
    ) == [f'"new.a" {change}' for change in ('"put" 1', '"put" 2', '"delete" null', '"put" 3', '"delete" null')]


@pytest.mark.parametrize("client", CLIENTS)
def test_a_loop_of_watches_gets_each_change_once(programs, client):
    """The first watch is freed only after the second is made, and each stops within a transaction."""
    php = """
        $config->all('q/');
        $config->transaction()->put('q/a', 1)->put('q/b', 2)->commit();
        for ($turn = 3; $turn < 7; $turn++) {
            $watch = $config->watch('q/');
            foreach ($watch as $change) break;
            say($change->value);
            $config->put('q/a', $turn);
            $config->has('other');
        }
    """
    python = """
        config.all('q/')
        config.transaction().put('q/a', 1).put('q/b', 2).commit()
        for turn in range(3, 7):
            watch = config.watch('q/')
            say(watch.next().value)
            config.put('q/a', turn)
    """
    assert run_in(client, programs, php, python) == ["1", "2", "3", "4"]


@pytest.mark.parametrize("client", CLIENTS)
def test_open_watches_are_independent_until_a_loop_times_out(programs, client):
    php = """
        $config->get('k', null);
        $config->put('k', 1);
        [$first, $second] = [$config->subscribe('k'), $config->subscribe('k')];
        say($first->next(60)->value, ($third = $config->subscribe('k'))->next(60)->value);
        unset($first);
        say($second->next(60)->value);

        $config->put('k', 2);
        $kept = $config->watch('k', timeout: 0.1);
        while (!iterator_to_array($kept));
        $config->put('k', 3);
        say($config->subscribe('k')->next(60)->value);
    """
    python = """
        config.get('k', None)
        config.put('k', 1)
        first, second = config.watch('k'), config.watch('k')
        say(first.next().value, (third := config.watch('k')).next().value)
        first.close()
        say(second.next().value)

        config.put('k', 2)
        kept = config.watch('k', timeout=0.1)
        while not list(kept): pass
        config.put('k', 3)
        say(config.watch('k').next().value)
    """
    assert run_in(client, programs, php, python) == ["1 1", "1", "3"]


@pytest.mark.parametrize("client", CLIENTS)
def test_states_are_compared_after_a_compaction(world, client):
    programs = Programs(world, world.store("--listen-client-urls=http://127.0.0.1:0"))
    for key in "kept", "changed", "gone":
        programs.ctl("put", f"a/{key}", "1")
    programs.ctl("put", "db", '{"host":"db1"}')
    compact = {
        "php": "exec(getenv('CFGCTL') . ' compact ' . config.put('other', 1))",
        "python": "subprocess.run([os.environ['CFGCTL'], 'compact', str(config.put('other', 1))], capture_output=True)",
    }
    assert run_steps(
        client,
        programs,
        *("config.tree('a/')", "config.get('db.host')", "config.put('a/changed', 2)", "config.put('a/changed', 3)"),
        *("config.delete('a/gone')", "config.put('a/new', 1)", "config.set('db.host', 'end')"),
        compact[client.split()[0]],
        "until_end(config.watch('db.host'))",
        "first_three(config.watch('a/'))",
    ) == ['"changed" "put" 3', '"new" "put" 1', '"gone" "delete" null']


def test_a_field_follows_the_layer_that_decides(programs):
    code = """
        layered = cfgstore.open(ADDRESS, layers=[PREFIX + 'prod/', PREFIX + 'base/'], call_timeout=60)
        watch = layered.watch('db.host')
        for key, host in ('base/db', 1), ('prod/db', 2), ('base/db', 3): config.put(key, {'host': host})
        config.delete('prod/db')
        say(*((change.layer, change.value) for change in [watch.next(), watch.next(), watch.next()]))
    """
    assert programs.run(programs.python(code)).stdout == "[1,1] [0,2] [1,3]\n"


def test_a_grant_for_the_document_suffices(world):
    member = world.store("--listen-client-urls=http://127.0.0.1:0", "--bcrypt-cost=4")
    programs = Programs(world, member)
    programs.ctl("put", "db", '{"host":"db1"}')
    member.enable_auth({"shop": {}})
    member.ctl("role", "grant-permission", "shop", "read", programs.prefix + "db")
    agent = world.agent(member.url, *world.login("shop"))
    code = """
        try: config.watch('other.host').next()
        except cfgstore.Denied: say('denied')
        watch = config.watch('db.host')
        say('open')
        say(watch.next().value)
    """
    daemon = programs.start(programs.python(code, agent.socket))
    assert [daemon.line(), daemon.line()] == ['"denied"', '"open"']
    programs.ctl("set", "db.host", "db2")
    assert daemon.line() == '"db2"'


def test_cfgctl_watches_a_field(programs, host):
    first = int(programs.run(programs.php("echo $config->set('db.port', 2);")).stdout)
    programs.ctl("set", "db.host", "db2")
    programs.ctl("unset", "db.host")
    printed = host.ctl("--json", "watch", f"{programs.prefix}db.host", f"--from-revision={first}", "--max-changes=2")
    changes = [json.loads(line) for line in printed.splitlines()]
    assert [(change["key"], change["change"], change["revision"]) for change in changes] == [
        (f"{programs.prefix}db.host", "put", first + 1),
        (f"{programs.prefix}db.host", "delete", first + 2),
    ]


def test_a_quiet_watch_outlives_a_compaction_and_a_restart(world):
    host = world.store()
    programs = Programs(world, host)
    code = """
        $watch = $config->subscribe('quiet', $config->put('quiet', 1));
        say($watch->next(60)->value);
        foreach ([1, 2, 3] as $value) $revision = $config->put('other', $value);
        exec(getenv('CFGCTL') . " compact $revision");
        while ($watch->position() <= $revision) $watch->next(0.01);
        say('compacted');
        say($watch->next(60)->value);
    """
    daemon = programs.start(programs.php(code))
    assert [daemon.line(), daemon.line()] == ["1", '"compacted"']
    host.stop()
    host.start()
    programs.ctl("put", "quiet", "2")
    assert daemon.line() == "2"
