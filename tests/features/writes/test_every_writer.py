"""Takes every warning of core/write-warnings through every writer that can cause it."""

import base64
import dataclasses
import itertools
import json
import re
import time

import harness
import pytest

PASSWORD = "hunter2"
FLAG = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off"}
NUMBERS = itertools.count()


@dataclasses.dataclass
class Case:
    """A value is JSON, a function of the cell, or None for no key. `prepare` runs once the key has its old value."""

    kind: str
    text: str
    before: object
    after: object
    name: str = "k"
    prepare: object = None
    keyring: str = ""
    only: str = ""
    without: str = ""


def sealed(keyring):
    def value(cell):
        cell.ctl(f"--keyring={keyring}", "put", cell.key, PASSWORD)
        return cell.ctl("get", cell.key)

    return value


def flag(*options):
    def value(cell):
        key = f"/templates/flags/{next(NUMBERS)}"
        cell.ctl("flag", "init", key, *options)
        return cell.ctl("get", key)

    return value


def schedule(*options):
    def prepare(cell):
        number = cell.ctl("flag", "disable", cell.key, "--propose", "--comment=later").split()[-1]
        tomorrow = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 86400))
        cell.ctl("change", "schedule", number, f"--at={tomorrow}", *options)
        cell.numbers.append(number)

    return prepare


def noted(**metadata):
    return FLAG | {"metadata": metadata}


CASES = [
    Case("changed_type", "from a boolean to a string", FLAG, FLAG | {"variants": {"on": "a", "off": "b"}}, "flags/f"),
    Case("integer_to_float", "from an integer to a float", {"a": 1}, {"a": 1.5}),
    Case("deliberate_type", "from a number to null", {"a": 1}, {"a": None}),
    # Files refuse such a number.
    Case("infinite_number", "infinity", None, lambda _: '{"a":12e4567}', without="edit apply"),
    Case("misplaced_promotion_list", "promotions ignore", None, {"not_promoted": ["a"]}, only="put apply"),
    Case("misspelt_field", 'did you mean "port"', {"port": 1}, 2, only="field"),
    Case("invalid_flag", "not a valid flag", FLAG, FLAG | {"state": "ON"}, "flags/f", without="flag import"),
    Case("flag_audience", "takes the flag from everybody else", flag("--on"), flag("--add-user=7"), "flags/f"),
    Case("flag_rule", "buckets", FLAG, FLAG | {"targeting": {"fractional": [{"var": "id"}, ["on", 1]]}}, "flags/f"),
    Case("refused_variable", "HTTP_TIMEOUT", {"A": "1"}, {"A": "1", "HTTP_TIMEOUT": "30"}, "env"),
    Case("misread_variable", "from a boolean", {"DEBUG": "false"}, {"DEBUG": "flase"}, "env"),
    Case("deleted_variables", "request fails", {"A": "1"}, None, "env", only="del apply rollback revert show console"),
    Case("split_variable", "env.ACCOUNT", {"A": "1"}, {"A": "1", "ACCOUNT": {"type": "robot"}}, "env"),
    Case("outdated_copy", "remains in URL", *({"DB": it, "URL": "db://server1"} for it in ("server1", "b")), "env"),
    Case("superseded_document", "are linked to cells", {"A": "1"}, {"A": "2"}, "env",
         prepare=lambda it: it.ctl("env", "create", it.prefix)),
    Case("final_line_break", "final newline", {"A": "1"}, {"A": "2\n"}, "env"),
    Case("plaintext_secret", "plaintext.*k.password", {"a": 1}, {"a": 1, "password": PASSWORD}),
    # Writers are refused, so only the reviewer of `put --plain` is warned.
    Case("unsealed", "with plaintext", sealed("keys"), {"a": 1}, only="show publish console"),
    # A copy is sealed again for its target.
    Case("unreadable_secret", "cannot decrypt", {"a": 1}, sealed("keys"), keyring="other", without="cp mv promote"),
    Case("unverified_secret", "was dropped", {"a": 1}, sealed("keys"), without="cp mv promote show publish"),
    # Whoever names a key in order to delete it needs no warning.
    Case("deleted_secret", "deletes the secret", sealed("keys"), None, only="apply rollback revert show console"),
    # The others keep the lease, or leave such a key alone.
    Case("dropped_lease", "lease permanent", FLAG, noted(a=1), "flags/f", without="set edit flag promote",
         prepare=lambda it: it.ctl("put", it.key, json.dumps(FLAG), "--ttl=1h")),
    Case("hidden_path", "also has a value at f", FLAG, noted(a=1), "flags/a.f",
         prepare=lambda it: it.ctl("put", f"{it.prefix}flags/a", '{"f":1}'), without="rollback"),
    Case("scheduled", r"[Cc]hange set {number}\b", FLAG, noted(a=1), "flags/f", schedule("--merge")),
    Case("values_over_time", "change set {number} starts", FLAG, noted(a=1), "flags/f", schedule("--merge")),
    Case("breaks_schedule", r"[Cc]hange set {number}\b", FLAG, noted(a=1), "flags/f", schedule("--release")),
]
REFUSED = """
    changed_type infinite_number misplaced_promotion_list invalid_flag refused_variable misread_variable
    superseded_document final_line_break unsealed unreadable_secret breaks_schedule
""".split()
# What a rollback or a revert brings back has been in use before.
ADVISED_IN_UNDO = "changed_type", "misread_variable"
PROPOSERS = {
    "put": "put {key} @{file}",
    "set": "set {key} @{file}",
    "field": "set {key}.prot @{file}",
    "del": "del {key}",
    "edit": "edit {key}",
    "cp": "cp --force {source}{name} {key}",
    "mv": "mv --force {source}{name} {key}",
    "apply": "apply -f {folder} --prefix {prefix} --overwrite{prune}",
    "rollback": "rollback {key} --to {revision}",
    "flag": "flag set {key} --file {file}",
    "import": "flag import {folder}.json {prefix}",
    "revert": "change revert {published}",
}
OTHERS = {
    "promote": "promote {source} {prefix} --comment=x",
    "show": "change show {proposed}",
    "publish": "change publish {proposed}",
}

# CI takes only some kinds through these. tests/repetitions.txt lists the rest.
FURTHER_WRITERS = "set", "edit", "cp", "mv", "rollback", "import", "promote"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Cell:
    """A key of its own that had the new value before it got the old one, so that every writer can make the change."""

    def __init__(self, world, host, case, writer):
        self.world, self.host, self.case, self.numbers = world, host, case, []
        number = next(NUMBERS)
        self.name, self.prefix, self.source = case.name, f"/cells/{number}/", f"/sources/{number}/"
        self.key, self.folder = self.prefix + self.name, world.dir / str(number)
        values = case.before, case.after
        self.before, self.after = (it(self) if callable(it) else it and json.dumps(it) for it in values)
        self.file, self.prune = self.folder / f"{self.name}.json", "" if self.after else " --prune"
        self.file.parent.mkdir(parents=True)
        if self.after:
            self.file.write_text(self.after)
            self.folder.with_suffix(".json").write_text(f'{{"flags":{{"{self.file.stem}":{self.after}}}}}')
            self.write(self.source + self.name, self.after)
        else:
            self.write(self.key, self.before)
        self.revision = self.write(self.key, self.after)
        if writer == "revert":
            self.published = self.propose(self.before)
            self.ctl("change", "publish", self.published)
        else:
            self.write(self.key, self.before)
        if case.prepare:
            case.prepare(self)

    def ctl(self, *arguments):
        return self.host.ctl(*arguments, cwd=self.world.dir).strip()

    def write(self, key, value):
        """Returns the revision. A call costs far less than a start of cfgctl."""
        route, fields = ("kv/put", {"value": encoded(value)}) if value else ("kv/deleterange", {})
        return self.host.call(route, {"key": encoded(key)} | fields)["header"]["revision"]

    def stored(self):
        found = self.host.call("kv/range", {"key": encoded(self.key)}).get("kvs")
        return found and base64.b64decode(found[0]["value"]).decode()

    def propose(self, value):
        command = ["put", self.key, value, "--plain"] if value else ["del", self.key]
        return self.ctl(*command, "--yes", "--propose", "--comment=x").split()[-1]

    def run(self, command):
        if "{proposed}" in command:
            self.proposed = self.propose(self.after)
        env = self.host.env(EDITOR=f"cp {self.file}", CFGSTORE_KEYRING=self.case.keyring, TMPDIR=self.world.dir)
        words = command.format(**vars(self)).split()
        return harness.run(harness.BUILD / "cfgctl", "--timeout=60", *words, env=env, cwd=self.world.dir, check=False)

    def has_warning(self, text):
        return re.search(self.case.text.replace("{number}", "".join(self.numbers)), text)


def applies(case, writer):
    if case.only:
        return writer in case.only.split()
    for_flags = writer in ("flag", "import")
    return writer not in ["field", "del", *case.without.split()] and (case.name.startswith("flags/") or not for_flags)


def groups_of_writers():
    for case in CASES:
        for group in "main", "further":
            writers = [it for it in PROPOSERS | OTHERS if (it in FURTHER_WRITERS) == (group == "further")]
            if writers := [it for it in writers if applies(case, it)]:
                yield pytest.param(case, writers, id=f"{case.kind}-{group}")


@pytest.fixture
def host(world):
    host = world.store()
    host.ctl("--keyring=keys", "keys", "new", "--id=gone", "--pattern=/cells/*", cwd=world.dir)
    host.ctl("--keyring=other", "keys", "new", "--id=present", cwd=world.dir)
    return host


def test_the_table_has_every_kind():
    source = (harness.ROOT / "core/write-warnings/src/warning.rs").read_text()
    variants = re.findall(r"^    (\w+),$", source.split("pub enum Verdict")[0], re.MULTILINE)
    # Other tests have the kinds that need a declared environment, or a particular command.
    kinds = [case.kind for case in CASES] + ["laravel_identity", "hidden_from_review", "unquoted_variable"]
    kinds += ["forgotten_env", "laravel_key", "hides_field", "unnamed_audience"]
    assert {it.lower() for it in variants} == {it.replace("_", "") for it in kinds}


def test_the_writers_of_variables_warn_of_a_new_name_for_laravel(world, host):
    key = "/shop/prod/env/APP_NAME"
    for name in "staging", "prod":
        host.ctl("env", "create", f"shop/{name}")
        revision = host.ctl("env", "set", f"shop/{name}", f"APP_NAME={name}", "QUEUE_CONNECTION=redis").split()[-1]
    (file := world.dir / ".env").write_text("APP_NAME=imported")
    for command in (
        "env set shop/prod APP_NAME=set",
        f"env import shop/prod {file} --overwrite",
        f'put {key} "put"',
        f"rollback {key} --to {revision}",
        "promote /shop/staging/ /shop/prod/ --only=env/APP_NAME --comment=x",
    ):
        assert host.try_ctl(*command.split(), "--strict").returncode == 2, command
        done = host.try_ctl(*command.split())
        assert done.returncode == 0 and "strand queued jobs" in done.stderr, (command, done.stderr)


@pytest.mark.parametrize(("case", "writers"), list(groups_of_writers()))
def test_cfgctl_follows_the_verdict(world, host, case, writers):
    wrong = []
    for writer in writers:
        cell, command = Cell(world, host, case, writer), (PROPOSERS | OTHERS)[writer]
        modes = {} if writer in ("show", "publish") else {" --strict": 2}
        # A change set cannot hold a key with a lease.
        if case.kind == "dropped_lease" and writer in ("revert", "show", "publish"):
            continue
        is_undo = writer in ("rollback", "revert")
        is_advised = writer in ("show", "publish") or (is_undo and case.kind in ADVISED_IN_UNDO)
        is_refused = case.kind in REFUSED and not is_advised
        # The server tells a proposal of its schedules, and only its publication can make one fail.
        if case.kind == "breaks_schedule":
            is_refused = writer not in ("show", "promote")
        yes = " --yes" if is_refused else ""
        if is_refused:
            modes[""] = 2
        if writer in PROPOSERS and case.kind != "dropped_lease":
            modes[f" --propose --comment=x{yes}"] = 0
        for mode, code in (modes | {yes: 0}).items():
            done = cell.run(command + mode)
            said = done.stdout + done.stderr
            is_review = writer == "show" or cell.numbers
            if done.returncode != code or not cell.has_warning(said if is_review else done.stderr):
                wrong.append(f"{writer}{mode}: {done.returncode} {said}")
            assert writer == "show" or PASSWORD not in said, (writer, mode)
            if code:
                assert cell.stored() == cell.before, writer
    assert not wrong, "\n".join(wrong)


def test_no_writer_replaces_an_encrypted_value_with_plaintext(world, host):
    case = Case("unsealed", "", sealed("keys"), FLAG, "flags/f")
    for writer in (it for it in PROPOSERS if it != "del"):
        cell = Cell(world, host, case, writer)
        for mode in "", " --propose --comment=x":
            done = cell.run(PROPOSERS[writer] + mode)
            assert done.returncode != 0 and re.search("sealed|encrypted", done.stderr), (writer, mode, done)
            assert cell.stored() == cell.before, (writer, mode)

    done = cell.run(PROPOSERS["put"] + " --plain --strict")
    assert (done.returncode, done.stderr, cell.stored()) == (0, "", cell.after)


@pytest.mark.parametrize("keyring", ["", "other"])
def test_the_console_warns(world, host, keyring):
    env = host.env(CFGSTORE_KEYRING=keyring and world.dir / keyring)
    ui = world.spawn(harness.BUILD / "cfgctl", "ui", "--port=0", "--no-open", "--timeout=60", env=env)
    harness.eventually(lambda: ui.log().endswith("\n"))
    url, code = ui.log().split()[-1].split("#code=")
    assert harness.request("POST", f"{url}console/check", {"writes": []}).status == 401
    headers = {"Authorization": harness.request("POST", f"{url}console/session", {"code": code}).json()["token"]}
    for case in (it for it in CASES if applies(it, "console") and it.keyring == keyring):
        cell = Cell(world, host, case, "console")
        key, value = (it and encoded(it) for it in (cell.key, cell.after))
        found = harness.request("POST", f"{url}console/check", {"writes": [{"key": key, "value": value}]}, headers)
        verdicts = {it["verdict"] for it in found.json() if it["kind"] == case.kind and cell.has_warning(it["cause"])}
        assert verdicts == {"refuse" if case.kind in REFUSED else "advise"}, found.text
    assert harness.request("POST", f"{url}console/check", {"writes": [{"key": key}] * 17}, headers).status == 400
