#!/usr/bin/env python3
"""Checks the demo of compose.yaml as its user sees it.

As a program, it uses Docker, with a project of its own that it removes at the end. It needs no other Python package.
test_containers.py runs the same check without an engine.
"""

import json
import re
import subprocess
import time
from pathlib import Path

SHOP, CONSOLE = "http://localhost:8000", "http://localhost:2390"


class Docker:
    def compose(self, *arguments):
        command = ["docker", "compose", "--project-name=cfgstore-check", *arguments]
        return subprocess.check_output(command, cwd=Path(__file__).parents[3], stdin=subprocess.DEVNULL, text=True)

    def on_host(self, *command):
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout


def wait_for(text, read, count=1):
    deadline = time.monotonic() + 120
    while (found := read()).count(text) < count:
        assert time.monotonic() < deadline, f"{text!r} does not appear {count} times in:\n{found}"
        time.sleep(0.2)


def check(engine):
    def curl(*arguments):
        return engine.on_host("curl", "--silent", "--noproxy", "*", "--max-time", "60", *arguments)

    def console(path, token="", **request):
        headers = "--header", f"Origin: {CONSOLE}", "--header", f"Authorization: {token}"
        return json.loads(curl(*headers, "--json", json.dumps(request), f"{CONSOLE}/v3/{path}"))

    def cfgctl(*arguments):
        return engine.compose("exec", "-T", "store", "cfgctl", "--no-start", *arguments)

    def put_theme(colour):
        cfgctl("put", "/shop/theme", json.dumps({"banner": "Winter sale", "colour": colour}), "--wait")

    def page():
        return curl(SHOP)

    def workers():
        return engine.compose("logs", "worker")

    def check_login():
        wait_for("<html", lambda: curl("--compressed", CONSOLE))
        everything = {"key": "AA==", "range_end": "AA=="}
        assert "kvs" not in console("kv/range", **everything)
        assert "token" not in console("auth/authenticate", name="admin", password="admin")
        token = console("auth/authenticate", name="admin", password=password)["token"]
        assert console("kv/range", token, **everything)["kvs"]

    services = json.loads(engine.compose("config", "--format", "json"))["services"].values()
    assert {port["host_ip"] for service in services for port in service.get("ports", [])} == {"127.0.0.1"}
    assert sum("build" in service for service in services) == len({service["image"] for service in services}) == 1

    engine.compose("up", "--detach")
    log = engine.compose("logs", "setup")
    assert "cfg1_" not in log and "first-demo-password" not in log, log
    password = re.search(r"password.*: (\S+)$", log, re.MULTILINE)[1]
    check_login()
    wait_for("19 characters", page)
    assert "<secret>" in cfgctl("env", "list", "shop/dev")

    engine.compose("up", "--detach", "--scale", "worker=3")
    wait_for("database db1", workers, 3)
    put_theme("red")
    assert "Winter sale" in page()
    wait_for("of theme", workers, 3)
    cfgctl("env", "set", "shop/dev", "DB_HOST=db2", "DB_PASSWORD=second", "--wait")
    assert "shop_web@db2" in page()
    wait_for("database db2", workers, 3)
    assert "Winter sale" in engine.compose("exec", "-T", "shop", "cfgctl", "get", "/shop/theme")

    for colour, commands in {"teal": ["restart"], "navy": ["down", "up --detach"]}.items():
        for command in commands:
            engine.compose(*command.split())
        check_login()
        wait_for("Winter sale", page)
        assert "shop_web@db2" in page() and ">6 characters" in page()
        # A container that had not signed off would make this fail.
        put_theme(colour)
        wait_for(colour, page)
    assert cfgctl("cluster", "status").startswith("Healthy")


if __name__ == "__main__":
    docker = Docker()
    try:
        check(docker)
    finally:
        print(docker.compose("logs"))
        docker.compose("down", "--volumes")
