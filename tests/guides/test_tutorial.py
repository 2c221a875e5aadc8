"""Follows docs/start/tutorial.md, and compares each output with the page."""

import os
import re
import shlex

import pytest
from guides.hosts import Hosts, Shell
from guides.pages import blocks
from harness import BUILD, ROOT, free_port

PAGE = "docs/start/tutorial.md"
# What the text tells the reader to do with a block that is no command.
SAVE = {"php": ">>index.php", "json": ">catalog.schema.json"}
EXIT_CODES = {"cfgctl set /shop/catalog.per_pgae": 2, "cfgctl release start": 11}
# A reader is slower than the server's start and the mirror. A write returns once the mirror shows it.
WAITS = {"php -S": "retry curl -s 127.0.0.1:8000", "cfgctl release start": "cfgctl put /later 1"}


def steady(output):
    """Leaves out what differs between runs: times, and how many requests the judge has seen when it speaks."""
    output = re.sub(r"^\S+  step 1 of 2 \(10%\): .*\n", "", output, flags=re.MULTILINE)
    output = re.sub(r"(?<=was withdrawn: ).* failed.*", "requests failed", output)
    return re.sub(r"\d{4}-\d\d-\d\dT[\d:]+Z", "TIME", output)


def follow(shell, local=lambda text: text):
    found = [(language, local(text)) for _, language, text in blocks(PAGE)]
    assert {language for language, _ in found} == {"sh", "text", *SAVE}
    for (language, text), (next_language, next_text) in zip(found, [*found[1:], ("", "")]):
        if language in SAVE:
            shell.run(f"printf %s {shlex.quote(text)} {SAVE[language]}")
        elif language == "sh":
            codes = [code for command, code in EXIT_CODES.items() if command in text]
            printed = shell.run(f"set +e\n{text}code=$?; set -e; [ $code = {codes[0]} ]" if codes else text)
            if next_language == "text":
                assert steady(printed) == steady(next_text), text
            shell.run("\n".join(local(wait) for command, wait in WAITS.items() if command in text))
    shell.run("cfgctl tree /shop/ 2>/dev/null || true", "")


def test_with_the_build(world):
    host, port = world.store(), free_port()
    (world.dir / "cfgstore.ini").write_text(f'extension="{BUILD}/cfgstore.so"')
    env = host.env(PATH=f"{BUILD}:{os.environ['PATH']}", PHP_INI_SCAN_DIR=world.dir, CFGSTORE_LINKS=world.dir / "links")
    shell = Shell(world, world.dir, env=env)
    # A failed command ends the shell, which would leave the page's background jobs running.
    shell.run(f"trap 'kill 0' EXIT; . {shlex.quote(str(ROOT))}/tests/guides/administrator.sh")
    here = {":8000": f":{port}", "/var/lib/cfgstore": str(host.dir), "uid=0": f"uid={os.geteuid()}"}
    here["/root"] = str(world.dir)
    follow(shell, lambda text: re.sub("|".join(here), lambda found: here[found[0]], text))


@pytest.mark.isolated
def test_with_the_packages(world):
    hosts = Hosts(world, [])
    hosts.run("apt install -y dist/*.deb; retry cfgctl status; cd")
    # Debian loads opcache, which overlooks an edit for 2 s. No reader is that quick.
    follow(hosts, lambda text: text.replace(" >server.log", " -d opcache.enable=0 >server.log"))
