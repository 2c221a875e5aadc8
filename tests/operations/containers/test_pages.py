"""Checks the recipes for containers as far as that needs no container."""

import itertools
import json
import os
import re

import pytest
from guides.pages import blocks, section, text_of
from harness import run
from operations.join.joining import create

# Where each list of steps is, followed by its commands for Compose and for Kubernetes.
LISTS = {
    "rotation": [
        "docs/env/variables.md#rotate-a-database-password",
        "docs/operate/docker.md#rotate-a-database-password",
        "docs/operate/kubernetes.md#rotate-a-database-password",
    ],
    "restore": [
        "docs/operate/incident.md#recover-a-lost-cluster",
        "docs/operate/docker.md#restore-from-a-backup",
        "docs/operate/kubernetes.md#restore-from-a-backup",
    ],
    "upgrade": [
        "docs/operate/upgrade.md",
        "docs/operate/docker.md#upgrade-cfgstore",
        "docs/operate/kubernetes.md#upgrade-cfgstore",
    ],
}
ODD = ["Xk3#9vLq", "a #b", "it's", '"quoted"', "pa$$word", "${DB_HOST}", "C:\\new\\", " a = b ", "Grüße\u00a0", ""]
# Records each call, of which only those for tokens fail.
FAILING_TOKEN = """
record() { case "$*" in *"token create"* | *"token extend"*) return 6 ;; esac; echo "$*" >>calls; }
cfgctl() { record "$@"; }; ctl() { record "$@"; }; docker() { record "$@"; }; kubectl() { record "$@"; }
"""


def titles(page):
    """Returns the number and the title of each step in the first numbered list."""
    found = re.findall(r"^(?:#+ |\*\*)?(\d)\. (?:\*\*)?([^*.\n]+)", text_of(page), re.MULTILINE)
    return found[:1] + list(itertools.takewhile(lambda step: step[0] != "1", found[1:]))


@pytest.mark.parametrize("task", LISTS)
def test_each_platform_has_every_step(task):
    steps, compose, kubernetes = map(titles, LISTS[task])
    assert steps == compose == kubernetes != []


@pytest.mark.parametrize("page", ["operate/docker", "operate/kubernetes", "troubleshooting/containers"])
def test_nothing_is_stored_or_started_without_a_token(world, page):
    (world.dir / "secrets").mkdir()
    token, calls = world.dir / "secrets/token", world.dir / "calls"
    (world.dir / ".env").touch()
    found = [text for _, _, text in blocks(f"docs/{page}.md") if "token create host" in text]
    assert found
    for block in found:
        token.write_text("earlier")
        calls.write_text("")
        assert run("bash", "-c", FAILING_TOKEN + block, cwd=world.dir, check=False).returncode == 6
        assert token.read_text() == "earlier" and not re.search("secret|run |--wait|rollout", calls.read_text())


def test_the_restore_on_compose_passes_only_the_id_of_its_token(world):
    (world.dir / "secrets").mkdir()
    store = create(world.store())
    (block,) = (text for _, _, text in blocks("docs/operate/docker.md#restore-from-a-backup") if "token extend" in text)
    token = store.ctl("token", "create", "host")
    extended = json.loads(store.ctl("token", "extend", token.strip(), "--ttl=1d", "--json"))
    (world.dir / "secrets/token").write_text(token)

    run("bash", "-ec", 'ctl() { echo "$*" >>calls; }\n' + block, cwd=world.dir)
    assert (world.dir / "calls").read_text() == f"token extend {extended['id']} --ttl 365d\n"
    assert (world.dir / "secrets/token").read_text() == token


def imported(world, commands):
    store = world.store()
    env = store.env(PATH=f"{world.build}:{os.environ['PATH']}", CFGSTORE_TIMEOUT="60")
    run("bash", "-ec", commands, cwd=world.dir, env=env)
    return json.loads(store.ctl("env", "export", "shop/prod", "--reader=compose", "--json"))["variables"]


def test_a_secret_is_imported_as_the_pods_have_it(world):
    secret = {f"V{number}": value for number, value in enumerate([*ODD, "two\nlines\n", "back\\\nslash"])}
    block = section("docs/operate/kubernetes.md", "Join pods with a token")[0]
    # This expands the few actions of Go's templates that the page uses.
    body = re.search(r"go-template='\{\{range \$name, \$value := \.data\}\}(.*)\{\{end\}\}'", block)[1]
    body = re.sub(r'\{\{"(.*?)"\}\}', lambda it: it[1].encode().decode("unicode_escape"), body)
    entries = (body.replace("{{$name}}", it).replace("{{base64decode $value}}", secret[it]) for it in secret)
    (world.dir / "printed").write_text("".join(entries))
    kubectl = 'kubectl() { if [ "$1" = get ]; then cat printed; else "${@:5}"; fi; }\n'
    assert imported(world, kubectl + block) == secret


def test_a_raw_env_file_is_imported_as_docker_reads_it(world):
    variables = {f"V{number}": value for number, value in enumerate(ODD)}
    lines = "".join(f"{name}={value}\r\n" for name, value in variables.items())
    (world.dir / "app.env").write_text(f"# A=comment\n\n{lines}")
    assert imported(world, section("docs/reference/link-rules.md", "An env_file of Compose")[1]) == variables
