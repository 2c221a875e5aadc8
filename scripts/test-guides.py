#!/usr/bin/python3
"""Runs the examples of README.md and the commands of the pages for operators, and checks their output.

tests/guides follows deploy/guide.md word for word on new hosts, and then the other pages. The settings, units and
compose file in deploy/ are checked against the flags of the programs. The hosts are namespaces, which need root.

CFGSTORE_BUILD_DIR names the folder of the programs (default: build). Arguments, if any, name the parts to run: readme,
units, compose, links, kubernetes, guide, or one of the steps that follow the guide in tests/guides/operator_pages.py.
"""

import functools
import os
import pathlib
import re
import subprocess
import sys
import tempfile

import needs_root

ROOT = pathlib.Path(__file__).resolve().parent.parent
DEPLOY = ROOT / "deploy"
BUILD = pathlib.Path(os.environ.get("CFGSTORE_BUILD_DIR", ROOT / "build")).resolve()
LIMIT_SECONDS = 240

sys.path.insert(0, str(ROOT / "tests/guides"))
from hosts import Hosts, isolate  # noqa: E402
from kubernetes_page import kubernetes  # noqa: E402
from links import check_links  # noqa: E402
from operator_pages import STEPS  # noqa: E402
from pages import Failed, example, matches  # noqa: E402


def run_readme():
    """Runs the first PHP, Python and C examples in order, against one fresh store."""
    checks = {
        "php": ('php8.2 -d extension="$BUILD/cfgstore.so" -d cfgstore.data_dir="$CFGSTORE_DATA_DIR"', "db1\n5432\nfeatures changed"),
        "python": ('PYTHONPATH="$BUILD/python" python3', "db1"),
        "c": ('cc -Wall -Werror -xc - -I"$BUILD" -L"$BUILD" -lcfgstore -Wl,-rpath,"$BUILD" && ./a.out', '{"host":"db1","port":5432}'),
    }
    with tempfile.TemporaryDirectory() as directory:
        store = f"{directory}/store"
        environment = os.environ | {"BUILD": str(BUILD), "CFGSTORE_DATA_DIR": store}
        try:
            for language, (command, expected) in checks.items():
                run = subprocess.run(
                    command, shell=True, input=example(language), cwd=directory, env=environment,
                    capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False,
                )
                if run.returncode != 0 or not matches(expected, run.stdout):
                    raise Failed(f"the first {language} example printed:\n{run.stdout}{run.stderr}")
        finally:
            stop = [BUILD / "cfgctl", "stop", "--all", "--data-dir", store]
            subprocess.run(stop, stdout=subprocess.DEVNULL, check=False)
    return f"{len(checks)} examples"


def known_flags():
    text = subprocess.run([BUILD / "cfgstored", "--help"], capture_output=True, text=True, check=True).stdout
    return set(re.findall(r"^\s+(?:-\w, )?--([a-z0-9-]+)", text, re.MULTILINE))


def check_command(words, where, flags):
    if words[0] != "/usr/bin/cfgstored":
        raise Failed(f"{where}: {words[0]} is not the program")
    for word in words[1:]:
        if word.startswith("--") and word[2:].split("=")[0] not in flags:
            raise Failed(f"{where}: cfgstored has no {word}")


def check_variables(names, where, flags):
    for name in names:
        if name.startswith("ETCD_") and name[5:].lower().replace("_", "-") not in flags:
            raise Failed(f"{where}: no flag of cfgstored for {name}")


def check_units():
    flags, units = known_flags(), sorted((DEPLOY / "systemd").glob("*.service"))
    for unit in units:
        (command,) = re.findall(r"^ExecStart=(.*)$", unit.read_text(), re.MULTILINE)
        check_command(command.split(), unit.name, flags)
        # systemd looks for the program where the unit says: here it is in the build folder.
        with tempfile.TemporaryDirectory() as folder:
            copy = pathlib.Path(folder) / unit.name
            copy.write_text(unit.read_text().replace("/usr/bin/cfgstored", str(BUILD / "cfgstored")))
            verified = subprocess.run(["systemd-analyze", "verify", copy], capture_output=True, text=True, check=False)
        if verified.returncode != 0 or unit.name in verified.stderr:
            raise Failed(f"{unit.name}: {verified.stderr}")
    for file in sorted((DEPLOY / "systemd").glob("*.env")):
        lines = [line for line in file.read_text().splitlines() if line and not line.startswith("#")]
        check_variables([line.split("=", 1)[0] for line in lines], file.name, flags)
    return f"{len(units)} units"


def check_compose():
    import yaml  # Debian's python3-yaml

    flags, compose = known_flags(), yaml.safe_load((DEPLOY / "compose.yaml").read_text())
    if sorted(compose["services"]) != ["a", "b", "c"]:
        raise Failed("compose.yaml does not have three members")
    for name, service in compose["services"].items():
        where = f"compose.yaml, {name}"
        check_command(service["command"], where, flags)
        check_variables(service["environment"], where, flags)
        # tests/packages/containers.py runs the check. The image has no other program that could do it.
        if service["healthcheck"]["test"][:2] != ["CMD", "/usr/bin/cfgctl"]:
            raise Failed(f"{where}: the health check does not use cfgctl")
        for volume in service["volumes"]:
            if volume["source"] not in compose["volumes"]:
                raise Failed(f"{where}: no volume {volume}")
    build = compose["services"]["a"]["build"]
    if not (DEPLOY / build["context"] / build["dockerfile"]).is_file():
        raise Failed(f"compose.yaml builds {build['dockerfile']}, which does not exist")
    return f"{len(compose['services'])} services"


@functools.cache
def hosts():
    return Hosts(BUILD)


def follow(step):
    step(hosts())
    return "followed"


def main():
    steps = {step.__name__: functools.partial(follow, step) for step in STEPS}
    parts = {"readme": run_readme, "units": check_units, "compose": check_compose}
    parts |= {"links": check_links, "kubernetes": lambda: kubernetes(hosts())} | steps
    names = sys.argv[1:] or list(parts)
    if steps.keys() & names and "guide" not in names:
        names.insert(0, "guide")
    names = needs_root.select("scripts/test-guides.py", parts, names)
    if {"kubernetes", *steps} & set(names):
        isolate()
    passed = failed = 0
    for name in names:
        try:
            print(f"PASS {name}: {parts[name]()}", flush=True)
            passed += 1
        except Failed as failure:
            print(f"FAIL {name}: {failure}")
            failed += 1
            # The later steps need the hosts in the state that this one should have left.
            if name in steps:
                break
    print(f"{passed} passed, {failed} failed")
    return 1 if failed else 0


sys.exit(main())
