"""Takes arguments as people type them to each present type. PHP reads what was meant, or the command fails."""

import json

import pytest

NO = "refused"
ID = "12345678901234567890"
PRESENT = {"new": None, "string": '"1.9"', "boolean": "true", "integer": "7", "float": "1.5", "object": '{"a":1}'}
# What PHP reads for each entry of PRESENT.
TABLE = {
    "db2": ("db2", "db2", NO, NO, NO, NO),
    "5433": (5433, "5433", NO, 5433, 5433.0, NO),
    "0": (0, "0", False, 0, 0.0, NO),
    "0.5": (0.5, "0.5", NO, 0.5, 0.5, NO),
    "1.10": ("1.10", "1.10", NO, NO, 1.1, NO),
    "2.0": ("2.0", "2.0", NO, NO, 2.0, NO),
    "007": ("007", "007", NO, NO, NO, NO),
    "1e3": ("1e3", "1e3", NO, NO, 1000.0, NO),
    "0e12345": ("0e12345", "0e12345", NO, NO, NO, NO),
    ID: (ID, ID, NO, NO, NO, NO),
    "9007199254740993": (9007199254740993, "9007199254740993", NO, 9007199254740993, NO, NO),
    "false": (False, "false", False, NO, NO, NO),
    "False": (NO, "False", False, NO, NO, NO),
    "off": ("off", "off", False, NO, NO, NO),
    "flase": ("flase", "flase", NO, NO, NO, NO),
    '{"a":2': (NO,) * 6,
    '{"a":2}': ({"a": 2}, NO, NO, NO, NO, {"a": 2}),
    "8\n": (8, "8", NO, 8, 8.0, NO),
    "off\n": (NO, NO, False, NO, NO, NO),
    '"5"': ("5",) * 6,
    "null": (None,) * 6,
}


@pytest.fixture(scope="module")
def host(shared_world):
    return shared_world.store()


def read(host, *names):
    """Returns each value with its type, because Python takes 0, 0.0 and False for equal."""
    values = f"array_map(fn ($name) => (new Cfgstore\\Client)->get($name, null), json_decode('{json.dumps(names)}'))"
    printed = host.php(f"echo json_encode({values}, JSON_PRESERVE_ZERO_FRACTION);")
    return [repr(value) for value in json.loads(printed)]


@pytest.mark.parametrize("writer", ["put-key", "set-field", "put-field"])
@pytest.mark.parametrize("present", PRESENT)
def test_php_reads_what_was_meant(host, writer, present):
    command, place = writer.split("-")
    old, column = PRESENT[present], list(PRESENT).index(present)
    if old is None and writer == "put-field":
        assert host.try_ctl("put", "/new", "{}").returncode == 0 and host.try_ctl("put", "/new.f", "1").returncode == 2
        return
    keys = [f"/{writer}/{present}/{number}" for number in range(len(TABLE))]
    stored = old if place == "key" else f'{{"f":{old}}}' if old else "{}"
    if stored:
        host.php(f"foreach (json_decode('{json.dumps(keys)}') as $k) (new Cfgstore\\Client)->putBytes($k, '{stored}');")

    names, expected = [key if place == "key" else f"{key}.f" for key in keys], []
    for name, (typed, results) in zip(names, TABLE.items(), strict=True):
        done = host.try_ctl(command, name, "-", stdin=typed) if "\n" in typed else host.try_ctl(command, name, typed)
        assert done.returncode == (2 if results[column] == NO else 0), (typed, done.stderr)
        expected.append(repr(json.loads(old or "null") if results[column] == NO else results[column]))
    assert read(host, *names) == expected


@pytest.mark.parametrize(
    ("declared", "typed", "meant"),
    [
        ({"type": "string"}, "5433", "5433"),
        ({"type": "number"}, "1.10", 1.1),
        ({"type": "number"}, "2", 2),
        ({"type": ["boolean", "null"]}, "Off", False),
        ({"enum": ["off", "1"]}, "1", "1"),
        ({"anyOf": [{"type": "integer"}, {"const": "auto"}]}, "auto", "auto"),
        ({"$ref": "#/$defs/switch"}, "no", False),
        ({"type": "integer"}, "1e3", NO),
    ],
)
def test_a_schema_says_how_a_new_field_is_read(host, tmp_path, declared, typed, meant):
    key, file = f"/declared/{tmp_path.name}", tmp_path / "schema.json"
    file.write_text(json.dumps({"$defs": {"switch": {"type": "boolean"}}, "properties": {"f": declared}}))
    host.ctl("put", key, "{}")
    host.ctl("schema", "bind", key, file)
    done = host.try_ctl("set", f"{key}.f", typed)
    assert done.returncode == (2 if meant == NO else 0), done.stderr
    assert read(host, f"{key}.f") == [repr(None if meant == NO else meant)]


@pytest.mark.parametrize(("command", "name"), [("put", "/chosen/key"), ("set", "/chosen/document.f")])
def test_an_option_changes_the_type(host, command, name):
    host.ctl("put", "/chosen/document", "{}")
    host.ctl(command, name, "7")
    assert host.try_ctl(command, name, "auto", "--yes").returncode == 2
    assert host.try_ctl(command, name, "auto", "--type=integer").returncode == 2
    for choice, typed, meant in [
        ("string", "[1", "[1"),
        ("float", "9.90", 9.9),
        ("boolean", "no", False),
        ("json", "[1]", [1]),
        ("integer", "5", 5),
    ]:
        host.ctl(command, name, typed, f"--type={choice}", "--strict")
        assert read(host, name) == [repr(meant)]


def test_files_and_raw_bytes_keep_their_meaning(host, tmp_path):
    files = {"motd.txt": "off\n", "page.twig": "{{ title }}", "a.ini": "[a]\nb=1\n"}
    for number, (file, text) in enumerate(files.items()):
        (tmp_path / file).write_text(text)
        host.ctl("put", f"/files/{number}", f"@{tmp_path / file}")
        assert read(host, f"/files/{number}") == [repr(text)]
    host.ctl("put", "/files/0", "{broken", "--format=raw")
    assert read(host, "/files/0") == [repr("{broken")]

    (tmp_path / "broken.json").write_text('{"a":')
    assert host.try_ctl("put", "/files/new", f"@{tmp_path}/broken.json").returncode == 2
    assert host.try_ctl("put", "/files/0", "-", stdin="").returncode == 2


def test_a_new_switch_does_not_become_text_silently(host):
    assert "--type boolean" in host.try_ctl("put", "/switches/a", "on").stderr
    assert host.try_ctl("put", "/switches/b", "True").returncode == 2


def test_a_json_file_is_taken_as_it_is(host, tmp_path):
    (file := tmp_path / "rate.json").write_text("2.0\n")
    host.ctl("put", "/json/document", "{}")
    host.ctl("put", "/json/key", f"@{file}")
    host.ctl("set", "/json/document.f", f"@{file}")
    assert read(host, "/json/key", "/json/document.f") == ["2.0", "2.0"]


def test_an_option_lets_no_failed_command_erase_a_value(host):
    host.ctl("put", "/piped", '{"a":"kept"}')
    for typed in "", "line\n":
        assert host.try_ctl("set", "/piped.a", "-", "--text", stdin=typed).returncode == 2
    assert host.try_ctl("put", "/piped", "-", "--format=text", stdin="").returncode == 2
    assert read(host, "/piped.a") == [repr("kept")]


def test_a_new_item_takes_the_type_of_its_list(host):
    host.ctl("put", "/lists", '{"switches":[true],"names":["1.9"]}')
    host.ctl("set", "/lists.switches.1", "off")
    host.ctl("set", "/lists.names.1", "2.1")
    assert read(host, "/lists.switches", "/lists.names") == [repr([True, False]), repr(["1.9", "2.1"])]


def test_a_version_that_began_as_a_float_loses_no_digit(host):
    host.ctl("put", "/app/version", "1.9")
    refused = host.try_ctl("put", "/app/version", "1.10")
    assert refused.returncode == 2 and "--type string" in refused.stderr
    host.ctl("put", "/app/version", "2")
    host.ctl("put", "/app/version", "1.10", "--type=string")
    assert read(host, "/app/version") == [repr("1.10")]


def test_a_schema_with_several_types_excuses_no_typing_error(host):
    host.ctl("put", "/several", "true")
    host.ctl("schema", "bind", "/several", "-", stdin='{"type":["string","boolean"]}')
    assert host.try_ctl("put", "/several", "flase").returncode == 2


def test_the_variants_of_a_flag_are_read_alike(host):
    def variants(name):
        return json.loads(host.ctl("get", f"/flags/{name}.variants"))

    host.ctl("flag", "init", "/flags/version", "--on", "--variant=on=1.10", "--variant=off=1e3")
    host.ctl("flag", "set", "/flags/version", "--variant=off=2")
    assert variants("version") == {"on": "1.10", "off": "2"}

    host.ctl("flag", "init", "/flags/switch", "--on")
    colours = "flag", "set", "/flags/switch", "--variant=on=blue", "--variant=off=red"
    assert host.try_ctl(*colours).returncode == 2
    host.ctl(*colours, "--type=string")
    assert variants("switch") == {"on": "blue", "off": "red"}
