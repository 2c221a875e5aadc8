"""Follows docs/env/secrets.md on packaged hosts, while a linked site on an application host keeps its password."""

import json
import re

import pytest
from features.environments.test_private_sites import add_sites, install, page
from guides.hosts import Hosts
from guides.pages import steps
from guides.second_host import TOKEN
from harness import eventually

pytestmark = pytest.mark.isolated


def follow(hosts, anchor, password):
    """Runs each line of a section on the first member, and returns what they have printed."""
    printed = []
    for step in steps(f"docs/env/secrets.md#{anchor}"):
        for line in step.commands.splitlines():
            named = re.findall(r"token revoke (\w+)", "".join(printed))
            commands = "\n".join(line.replace("TOKEN_ID", it) for it in named) if "TOKEN_ID" in line else line
            if "LISTED_ID" in line:
                rows = printed[-1].splitlines()[1:]
                commands = "\n".join(line.replace("LISTED_ID", it.split()[0]) for it in rows)
            printed.append(hosts.run(commands, on="a", typed=f"{password}\n"))
    return printed


def test_the_three_recipes(world):
    hosts = Hosts(world, names := ["a", "b", "c", "web1"])
    a, b, c, web = (install(hosts, it) for it in names)
    member_token, host_token = TOKEN.findall(a.run("cfgctl --timeout 60 cluster create --address 10.0.0.1"))
    for host, token in (b, member_token), (c, member_token), (web, host_token):
        host.run(f"cfgctl --timeout 60 join {token}")
    eventually(lambda: a.run("cfgctl member list").count(", false") == 3, "three voters", pause=0.5)
    a.run("cfgctl --timeout 60 env import shop/prod - <<<DB_PASSWORD=first; cfgctl env grant shop/prod --host web1")
    add_sites(web, {"shop": "shop"})
    eventually(lambda: web.run("cfgctl env link shop/prod /var/www/shop --unix-user shop || true").count("Linked"))
    hosts.run(f"cfgctl login {TOKEN.search(a.run('cfgctl token create user anna --role root'))[0]}")
    hosts.run(f"cfgctl env export shop/prod; cfgctl env recovery-key {hosts.scratch}/annas.key")
    her_token = TOKEN.search(hosts.run("cfgctl token create host --env shop/prod --reusable --ttl 365d"))[0]

    with_sudo = json.loads(a.run("cfgctl token create user ci --role root --reusable --ttl 365d --json 2>/dev/null"))

    def opens_a_new_backup(key):
        return "opens" in a.run(f"cfgctl backup verify $(cfgctl backup create) --recovery-key {key} && echo opens; :")

    who, when, changes = follow(hosts, "answer-an-audit", "")
    assert all(it in who for it in ("administrator anna", "member c", "host web1", "created by anna")), who
    assert re.search("anna .* shop/prod .* DB_PASSWORD", when) and "unix:" not in when and "DB_PASSWORD" in changes
    assert opens_a_new_backup(hosts.scratch / "annas.key")

    a.run("useradd -lG cfgstore anna; setsid -f setpriv --reuid=anna --init-groups --regid=anna sleep 3600 &>/dev/null")
    eventually(lambda: "sleep" in a.run("ps -u anna || true"))
    a.run("cfgctl env export shop/prod")
    deleted, _, revealed, *_, remaining = follow(hosts, "when-an-employee-leaves", "second")
    assert "recovery key" in deleted and "shop/prod" in deleted and "anna" not in remaining
    assert with_sudo["id"] in deleted and "sudo" in revealed and "also names unix:root" in revealed
    assert "anna was an administrator" in deleted
    eventually(lambda: "sleep" not in a.run("ps -u anna -o stat,comm | grep -v ^Z || true"))
    assert "second" not in hosts.run("cfgctl env export shop/prod || true")
    assert "token" in web.run(f"if cfgctl join {her_token}; then exit 1; fi")
    assert opens_a_new_backup("new.key") and not opens_a_new_backup(hosts.scratch / "annas.key")
    eventually(lambda: page(web, "shop") == "second")

    eventually(lambda: c.run("cfgctl env get shop/prod DB_PASSWORD || true") == "second\n")
    c.run(f"systemctl stop cfgstored; cat /var/lib/cfgstore/master-keys/* >{hosts.scratch}/stolen.key")
    assert opens_a_new_backup(hosts.scratch / "stolen.key")
    hosts.run(f"cfgctl login {with_sudo['token']}")
    assert "second" in hosts.run("cfgctl env export shop/prod")
    follow(hosts, "when-a-disk-is-stolen", "third")
    assert "third" not in hosts.run("cfgctl env export shop/prod || true")
    assert opens_a_new_backup("newer.key") and not opens_a_new_backup(hosts.scratch / "stolen.key")
    eventually(lambda: page(web, "shop") == "third")
