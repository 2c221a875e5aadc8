"""Runs the tables in decisions/ through PHP and through `cfgctl env explain`. A release's table never changes."""

import json
import os
import re
import shlex
from pathlib import Path

import harness
import pytest

ENVIRONMENTS = {"shop/prod": ["APP_ENV=production"], "shop/staging": ["APP_ENV=staging"], "blog/prod": []}
APPLICATION = "composer.json", ".env", "artisan", "bin/console", "public/index.php"
EXPLAIN = "cfgctl --json env explain"
SCRIPT = """<?php
$take = function ($name) { $value = getenv($name); putenv($name); return (string) $value; };
eval($take('CODE'));
foreach (array_filter(explode(' ', $take('LOAD'))) as $file) { @file_get_contents($file); }
if ($child = $take('CHILD')) { passthru($child, $status); exit($status); }
if ($file = $take('REQUIRE')) { return require $file; }
$name = getenv('SHOW') ?: 'SOURCE';
$forms = array_unique([(string) getenv($name), $_ENV[$name] ?? '', $_SERVER[$name] ?? '']);
$value = implode('|', $forms);
if ($name === 'APP_CONFIG_CACHE') { exit($value ? 'no-cache' : 'cache'); }
echo $value ?: 'none';
if ($name === 'SOURCE' && getenv('DB_PASSWORD') !== ($value ? "example-$value" : false)) { echo ' and a wrong secret'; }
"""


def layouts():
    for table in sorted(Path(__file__).with_name("decisions").glob("*.txt")):
        for block in re.split(r"^== ", table.read_text(), flags=re.MULTILINE)[1:]:
            name, *lines = block.splitlines()
            steps = [line.split(None, 1) for line in lines if line and not line.startswith("#")]
            yield pytest.param(steps, id=f"{table.stem}-{name}")


@pytest.fixture(scope="module")
def store(shared_world):
    store = shared_world.store()
    for name, further in ENVIRONMENTS.items():
        store.ctl("env", "create", name)
        store.ctl("env", "set", name, f"SOURCE={name}", *further)
        store.ctl("env", "set", name, "--secret", f"DB_PASSWORD=example-{name}")
    store.ctl("put", "/document", '{"SOURCE": "document", "DB_PASSWORD": "example-document"}')
    return store


class Layout:
    def __init__(self, world, store):
        self.world, self.store, self.root, self.links = world, store, world.dir / "srv", world.dir / "links"
        self.pool_name, self.pool_lines, self.pool = f"decisions{os.getpid()}", [], None
        self.root.mkdir()
        (ini := world.dir / "php.ini").write_text(
            f"extension={harness.BUILD}/cfgstore.so\ncfgstore.timeout=60\ndisplay_errors=0\nlog_errors=1\n"
        )
        path = f"{harness.BUILD}:{os.environ['PATH']}"
        self.env = store.env(CFGSTORE_LINKS=str(self.links), PHPRC=str(ini), PHP_INI_SCAN_DIR="", PATH=path)

    def create(self, entry):
        name, _, target = entry.partition("->")
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.unlink(missing_ok=True)
        if target:
            path.symlink_to(target)
        else:
            path.write_text({"composer.json": "{}", ".env": "LOG_LEVEL=info\n"}.get(path.name, SCRIPT))

    def sh(self, line, check=True):
        return harness.run("sh", "-c", line, env=self.env, cwd=self.root, check=check)

    def request(self, script, *assignments):
        """Returns what PHP gives to a request, and the command that explains it."""
        parameters = dict(it.split("=") for it in assignments)
        if not self.pool:
            settings = f"cfgstore.data_dir={self.store.dir}", "cfgstore.timeout=60"
            config = "\n".join(self.pool_lines)
            self.pool = harness.Fpm(self.world, *settings, workers=1, pool=self.pool_name, config=config, env=self.env)
        head, body = self.pool.respond(self.root / script, **parameters)
        options = [f"--pool={self.pool_name}"] if self.pool_lines else []
        options += [f"--app-env={value}" for name, value in parameters.items() if name == "APP_ENV"]
        return "fails" if "Status: 500" in head else body, f"{EXPLAIN} {shlex.join([script, *options])}"

    def command(self, line):
        """The same for a command. If that starts a child, `env explain` takes the child's place."""
        done = self.sh(line, check=False)
        for said in done.stderr.splitlines():
            assert "`cfgctl env explain`" in said, line
        start = "CHILD='" if "CHILD=" in line else r"^(cd \S+ && )?"
        return "fails" if done.returncode == 255 else done.stdout.strip(), re.sub(start, rf"\g<0>{EXPLAIN} -- ", line)

    def explained(self, line, case):
        """Returns an answer in the table's words."""
        printed = self.sh(line).stdout
        assert "example-" not in printed
        answer = json.loads(printed)
        if "SHOW=APP_CONFIG_CACHE" in case:
            return "cache" if answer["allows_config_cache"] else "no-cache"
        if "DB_PASSWORD" in answer["from_shell"]:
            return "mine"
        if "secrets are empty" in str(answer["notes"]):
            return "none"
        return {"variables": answer["environment"], "documents": "document"}.get(answer["outcome"], answer["outcome"])

    def faults_of(self, case, result):
        at_start, at_end = result.split(">")[0], result.split(">")[-1]
        # No command line shows that a script is going to load PHPUnit, or which environment a parent has passed on.
        if "TextUI/Application.php" in case:
            at_start = "shop/prod"
        if "printenv" in case and at_start != "none":
            at_start = "inherited"
        seen, line = self.request(*shlex.split(case)[1:]) if case.startswith("GET ") else self.command(case)
        explained = self.explained(line, case)
        return [] if (explained, seen) == (at_start, at_end) else [f"{case}: {explained}>{seen}, not {result}"]


@pytest.mark.parametrize("steps", list(layouts()))
def test_php_and_explain_follow_the_table(world, store, steps):
    layout, faults = Layout(world, store), []
    for word, row in steps:
        text = row.replace("ROOT", str(layout.root))
        if word in ("apps", "files"):
            for entry in shlex.split(text):
                for name in [f"{entry}/{it}" for it in APPLICATION] if word == "apps" else [entry]:
                    layout.create(name)
        elif word == "do":
            layout.sh(text)
        elif word == "pool":
            layout.pool_lines.append(text)
        elif word == "line":
            with layout.links.open("a") as file:
                print(text, file=file)
        # The next line has what the release wrote for it.
        elif word != "link":
            faults += layout.faults_of(text, word)
    assert not faults, "\n".join(faults)
