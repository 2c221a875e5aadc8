"""Lists what a build offers to programs, as facts of one line each."""

import json
import re
import shutil
import sys
import time

import pytest

from compat.discovery import Discovery
from compat.facts import missing
from compat.workspace import HERE, Receiver, b64, new_url
from harness import ROOT, eventually, fetch

SURFACE = HERE / "surface"
GET_FRAMEWORK = "scripts/fetch/get-framework.sh"
FRAMEWORKS = {("laravel", "trixie"): ["package", "laravel"], ("symfony", "forky"): ["symfony"]}
# The manual names these aliases, which the help does not list as commands.
ALIASES = ("rm", "console")
NEEDS = [pytest.mark.fetches(GET_FRAMEWORK, *framework) for framework in FRAMEWORKS]


def lines_of(path):
    return [line for line in path.read_text().splitlines() if line and not line.startswith("#")]


def php(workspace):
    extension = f"-dextension={workspace.build}/cfgstore.so"
    return workspace.run("php", "-n", extension, HERE / "reflect.php").stdout.decode().splitlines()


def composer(workspace):
    """Runs the package of this checkout in the frameworks that its quick tests use."""
    facts, extensions = [], [f"-dextension={name}" for name in ("ctype", "mbstring", "tokenizer")]
    for framework, parts in FRAMEWORKS.items():
        folder = fetch(GET_FRAMEWORK, *framework).stdout.strip()
        for part in parts:
            printed = workspace.run("php", "-n", *extensions, HERE / f"composer/{part}.php", folder).stdout
            facts += printed.decode().splitlines()
    return facts


def python(workspace):
    facts = workspace.run(sys.executable, HERE / "reflect.py").stdout.decode().splitlines()
    for minor in range(9, 11):
        program = shutil.which(f"python3.{minor}", path=workspace.env["PATH"])
        if not program or workspace.run(program, "-V", check=False).returncode:
            facts.append(f"?imports in Python 3.{minor}")
        elif workspace.run(program, "-c", "import cfgstore", check=False).returncode == 0:
            facts.append(f"imports in Python 3.{minor}")
    return facts


def c(workspace):
    exported = workspace.run("nm", "-D", "--defined-only", "--format=posix", workspace.build / "libcfgstore.so")
    facts = ["symbol " + line.split()[0] for line in exported.stdout.decode().splitlines()]
    text = re.sub(r"/\*.*?\*/", "", (workspace.build / "cfgstore.h").read_text(), flags=re.S)
    for result, name, parameters in re.findall(r"^([a-z][\w ]*[ *])(cfgstore_\w+)\(([^)]*)\);", text, re.M):
        types = [re.sub(r"\s*\w+$", "", " ".join(p.split())) or "void" for p in parameters.split(",")]
        facts.append(f"function {name}({', '.join(types)}) returns {result.strip()}")
    constants = re.findall(r"^\s*(CFGSTORE_\w+) = ", text, re.M)
    constants += re.findall(r"^#define (CFGSTORE_(?!VERSION)\w+) -?\d+$", text, re.M)
    lines = [f'printf("constant {name} = %lld\\n", (long long){name});' for name in constants]
    for body, name in re.findall(r"typedef struct \{(.*?)\} (\w+);", text, re.S):
        # Options state their size, and the library allocates items and information, so these three may grow.
        if name not in ("cfgstore_options_t", "cfgstore_item_t", "cfgstore_info_t"):
            lines.append(f'printf("struct {name} has %zu bytes\\n", sizeof({name}));')
        for kind, field in re.findall(r"([\w ]+[ *])(\w+)(?:\[\w+\])?;", body):
            if field not in ("reserved", "owned"):
                place = f"offsetof({name}, {field}), sizeof((({name} *)0)->{field})"
                lines.append(f'printf("field {name}.{field} {kind.strip()} at %zu, %zu bytes\\n", {place});')
    source = workspace.directory / "layout.c"
    source.write_text('#include <stdio.h>\n#include "cfgstore.h"\nint main(void) {\n' + "\n".join(lines) + "\n}\n")
    workspace.run("cc", "-I", workspace.build, source, "-o", "layout")
    return facts + workspace.run(workspace.directory / "layout").stdout.decode().splitlines()


def run_c_client(workspace, release):
    """Compiles a program with the header of a release, and runs it with the library of the build."""
    program = workspace.directory / f"client-{release.name}"
    store = workspace.start(workspace.directory / f"c-{release.name}")
    linking = [f"-L{workspace.build}", "-lcfgstore", f"-Wl,-rpath,{workspace.build}"]
    workspace.run("cc", "-I", release, SURFACE / "client.c", "-o", program, *linking)
    store.v3("lease/grant", ID=7, TTL=600)
    store.v3("kv/put", key=b64("/c/leased"), value=b64("1"), lease=7)
    facts = workspace.run(program, store.socket, check=False).stdout.decode().splitlines()
    store.kill()
    return facts


def options(help_text):
    """Yields each option in a help text, and its environment variable, default and values as further facts."""
    for block in re.split(r"\n(?= {2,6}-)", help_text)[1:]:
        head = re.match(r"\s*(?:(-\w), )?(--[\w-]+)( <|\[=)?", block)
        if not head or head[2] in ("--help", "--version"):
            continue
        value = " VALUE" if head[3] == " <" else ""
        aliases = re.findall(r"\[alias(?:es)?: (--[\w-]+)", block)
        yield from (name + value for name in [head[2], *filter(None, [head[1]]), *aliases])
        block = " ".join(block.split("\n\n\n")[0].split())
        yield from (f"{head[2]} from ${name}" for name in re.findall(r"\[env: (\w+)", block))
        defaults = set(re.findall(r"\[default: ([^\] ]+)\]", block)) - {"now", "none", "without"}
        yield from (f"{head[2]} defaults to {text}" for text in defaults)


def cfgctl(workspace, path=(), inherited=frozenset()):
    text = workspace.run(workspace.build / "cfgctl", *path, "--help").stdout.decode()
    own = set(options(text))
    facts = [" ".join(["cfgctl", *path, option]).strip() for option in ["", *(own - inherited)]]
    listed = re.search(r"^Commands:\n(.*?)\n\n", text, re.S | re.M)
    for command in re.findall(r"^  ([a-z][\w-]*)", listed[1], re.M) if listed else []:
        if command != "help":
            facts += cfgctl(workspace, (*path, command), inherited or own)
    for alias in () if path else ALIASES:
        if workspace.run(workspace.build / "cfgctl", alias, "--help", check=False).returncode == 0:
            facts.append(f"cfgctl {alias}")
    return facts


def cfgstored(workspace):
    text = workspace.run(workspace.build / "cfgstored", "--help").stdout.decode()
    unlisted = [f"cfgstored {flag} VALUE" for flag in (SURFACE / "unlisted-flags.txt").read_text().split()]
    return [f"cfgstored {option}" for option in options(text)] + [f for f in unlisted if is_accepted(workspace, f)]


def is_accepted(workspace, fact):
    """Whether a program takes an option that its help does not list."""
    if not (found := re.fullmatch(r"(cfgctl|cfgstored)((?: [a-z][\w-]*)*) (--?[\w-]+)( VALUE)?", fact)):
        return False
    option = found[3] + ("=1" if found[4] else "")
    done = workspace.run(workspace.build / found[1], *found[2].split(), option, "--help", check=False)
    return done.returncode == 0 or b"invalid value '1'" in done.stderr


def shape(value, place=""):
    """Yields the path and type of each field. A null states only that the field exists."""
    if isinstance(value, dict) and not place.endswith((".value", ".previous_value", ".schema")):
        for name, item in value.items():
            yield f"{place}.{name}"
            yield from shape(item, f"{place}.{name}")
    elif isinstance(value, list):
        for item in value:
            yield from shape(item, place + "[]")
    elif value is not None:
        kind = {bool: "a boolean", str: "a string", dict: "an object"}.get(type(value), "a number")
        yield f"{place or '.'} is {kind}"


def metric_facts(role, page):
    for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", page, re.M):
        yield f"metric of {role}: {name} {kind}"
    for name, labels in re.findall(r"^(\w+)\{(.*)\} ", page, re.M):
        yield from (f"label of {role}: {name} {label}" for label in re.findall(r'(\w+)="', labels) if label != "le")


def running(workspace):
    """Runs surface/commands.txt against a member, and observes its metrics, routes, webhook and hook."""
    root, facts = workspace.directory / "running", []
    for directory in ("config", "empty", "app"):
        (root / directory).mkdir(parents=True)
    (root / "config/database.json").write_text('{"host": "db1"}')
    (root / "app/.env").write_text("HOST=db1\nDB_PASSWORD=example\n")
    (root / "schema.json").write_text('{"type": "integer"}')
    (root / "number.json").write_text("1")
    flag = {"state": "ENABLED", "variants": {"on": True}, "defaultVariant": "on"}
    (root / "flags.json").write_text(json.dumps({"flags": {"banner": flag}}))
    hook = "cat >input.new\nenv >environment.new\nmv environment.new environment\nmv input.new input\n"
    (root / "hook").write_text(f"#!/bin/sh\ncd {root}\n{hook}")
    (root / "hook").chmod(0o700)
    receiver, refusing, url = Receiver(workspace.world, 200), Receiver(workspace.world, 503), new_url()
    flags = [f"--listen-client-urls={url}", f"--on-change=/told/={root}/hook", "--notify-give-up-after=1s"]
    flags += [f"--listen-zookeeper-urls={new_url()}", "--metrics-prefixes=/shop/"]
    member = workspace.start(root / "member", *flags)
    agent = workspace.start(root / "agent", f"--endpoints={url}")
    for server in (member, agent):
        code = "$c = new Cfgstore\\Client(); $c->lock('l'); try { $c->get('x'); } catch (Exception) {}"
        server.php(code)
    member.v3("lease/grant", ID=7, TTL=600)
    tomorrow = time.strftime("%FT%TZ", time.gmtime(time.time() + 86400))
    placeholders = {"RECEIVER": receiver.url, "REFUSING": refusing.url, "TOMORROW": tomorrow}
    placeholders["LATER"] = time.strftime("%FT%TZ", time.gmtime(time.time() + 2 * 86400))
    placeholders |= {"CFGCTL": workspace.build / "cfgctl", "SOCKET": member.socket}
    for line in lines_of(SURFACE / "commands.txt"):
        status, command = line.split(" ", 1)
        words = [placeholders.get(word, word) for word in command.split()]
        if words[:2] == ["notify", "dead-letters"]:
            eventually(lambda: b"refused" in member.cfgctl("notify", "dead-letters").stdout, "a dead letter")
        done = member.cfgctl("--json", *words, check=False, cwd=root)
        if done.returncode == int(status):
            facts.append(f"cfgctl {command}: exits with {status}")
            if words[:3] == ["notify", "set", "mail"] and "mailer" in str(member.json("notify", "list")):
                facts.append(f"cfgctl {command}: stores the mail server's user")
            for printed in (done.stdout + done.stderr).splitlines():
                if printed.startswith((b"{", b"[")):
                    facts += [f"cfgctl {command}: {field}" for field in shape(json.loads(printed))]

    eventually(lambda: len(receiver.requests) >= 2, "the webhook")
    for headers, body in receiver.requests:
        facts += [f"webhook header {name.lower()}" for name in headers if name.lower().startswith("cfgstore")]
        facts += [f"webhook body {field}" for field in shape(json.loads(body))]
        facts.append(f"webhook format {json.loads(body)['format']}")
    eventually(lambda: (root / "input").exists() and "previous_value" in (root / "input").read_text(), "the hook")
    variables = re.findall(r"^(CFGSTORE_\w+)=", (root / "environment").read_text(), re.M)
    facts += [f"hook variable {name}" for name in variables if name not in workspace.env]
    facts += [f"hook input {field}" for field in shape(json.loads((root / "input").read_text()))]

    for role, server in (("a member", member), ("an agent", agent)):
        facts += metric_facts(role, server.http("/metrics")[1].decode())
    for path in ("/health", "/livez", "/readyz", "/version", "/debug/vars", "/metrics"):
        status, body = member.http(path)
        facts.append(f"route GET {path} responds with {status}")
        if path in ("/health", "/version"):
            facts += [f"route GET {path} {field}" for field in shape(json.loads(body))]
    for route in (SURFACE / "routes.txt").read_text().split():
        if member.http(route, "{not JSON")[0] != 404:
            facts.append(f"route POST {route}")
    agent.kill()
    member.kill()
    return facts


def discovery(workspace):
    """Sends surface/consul.txt and then surface/dns.txt to a member."""
    host, facts, session = Discovery(workspace, workspace.directory / "discovery"), [], ""
    for line in lines_of(SURFACE / "consul.txt"):
        status, headers, body = host.call(*line.replace("SESSION", session).split(" ", 2))
        found = [f"responds with {status}", *(f"header {h.lower()}" for h in headers if "consul" in h.lower())]
        if body.startswith(("{", "[", '"')):
            found += shape(json.loads(body))
        elif status == 200 and body:
            found.append(f"returns {body.strip()}")
        if line.startswith("PUT session/create"):
            session = json.loads(body)["ID"]
        facts += [f"{line}: {fact}" for fact in found]
    for question in lines_of(SURFACE / "dns.txt"):
        reply = host.dig(question)
        records = [line.split() for line in reply.splitlines() if line and not line.startswith(";")]
        # The serial number of SOA is a time.
        found = [" ".join(record[:6] if record[3] == "SOA" else record) for record in records]
        facts += [f"DNS {question}: {fact}" for fact in [*re.findall(r"status: (\w+)", reply), *found]]
    facts += [fact for fact in metric_facts("a host", host.server.http("/metrics")[1].decode())
              if re.search("_(consul|dns|services?)_", fact)]
    host.server.kill()
    return facts


def variables(workspace):
    """Lists the environment variables that the source of this checkout names in a string, or expands.

    Those of cfgstored's options are not among them, because they follow from the options' names.
    """
    pattern = r"""["'{](CFGSTORE|ETCD|ETCDCTL|OTEL|DD|CONSUL)_[A-Z0-9_]+["':}]"""
    source = ["core", "php-ext/src", "ffi/src", "bindings", "deploy", "--exclude=*.md"]
    source += [f"--exclude-dir={name}" for name in ("tests", "node_modules", "target")]
    found = workspace.run("grep", "-rIohE", pattern, *source, cwd=ROOT).stdout.decode().split()
    return [f"variable {quoted[1:-1]}" for quoted in found]


def metrics(_workspace):
    """Lists the server's catalog, with Datadog's names and the metrics that a new member does not report."""
    page = (ROOT / "docs/reference/metrics.md").read_text()
    rows = re.findall(r"^\| `(\w+)` \| `([\w.]+)` \| (\w+) \|", page, re.M)
    return [f"metric of the catalog: {name} {kind}" for *names, kind in rows for name in names]


# Each returns its facts. Those that start with "?" cannot be checked on this machine.
PARTS = {
    part.__name__: part
    for part in (running, composer, discovery, cfgstored, cfgctl, c, python, php, variables, metrics)
}


def lost_facts(workspace, frozen, observed):
    """Returns the facts of a frozen file that the build lacks. An option need not be listed in the help."""
    lacking = missing(frozen, observed)
    return [fact for fact in lacking if f"?{fact}" not in observed and not is_accepted(workspace, fact)]
