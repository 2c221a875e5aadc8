"""No command of cfgctl exits with 0 if it names something that does not exist, or finds a difference to report."""

import re
import shlex

import harness
import pytest

# For a command whose arguments name nothing that must exist, and which compares nothing.
NAMES_NOTHING = {}
# Each command, with the arguments that must fail and their exit codes. `store` has the keys and users that they use.
COMMANDS = {
    "env setup": {"shop/prod no --yes": 2},
    "env clean": {"no --yes": 2},
    "env import": {"shop/prod no": 2, "shop/prod one.env --secret NO": 2},
    "env list": {"shop/no": 1, "no": 1},
    "env get": {"shop/prod NO": 1, "shop/no A": 1},
    "env set": {"shop/no A=1": 1},
    "env unset": {"shop/no A": 1},
    "env override": {"shop/no A=1": 1},
    "env status": {"shop/no": 1},
    "env forget": {"shop/no --outage-copy": 1, "shop/prod --outage-copy": 1, "shop/prod --host no": 1},
    "env explain": {"no": 2},
    "env link": {"shop/no .": 1},
    "env admit": {"no-such-user": 2},
    "env unlink": {"no": 2},
    "env links": NAMES_NOTHING,
    "env run": {"shop/no -- true": 1},
    "env export": {"shop/no": 1},
    "env create": NAMES_NOTHING,
    "env copy": {"shop/no shop/new": 1},
    "env delete": {"shop/no --yes": 1},
    "env allow": {"shop/no HTTP_X": 1, "shop/prod HTTP_X --remove": 1},
    "env grant": {"shop/prod --reveal no": 1, "shop/no --reveal anna": 1},
    "env revoke": {"shop/prod --reveal no": 1},
    "env access": {"shop/no": 1},
    "env recovery-key": {"no/file": 2},
    "env unlock": {"no": 2},
    "env rotate": {"shop/no": 1},
    "keys new": NAMES_NOTHING,
    "keys add": {"--keyring no": 2},
    "keys add-pattern": {"--keyring no /a": 2},
    "keys rotate": {"--keyring no": 2},
    "keys reseal": {"--keyring ring --prefix /no/": 1},
    "keys drop": {"--keyring ring no": 2},
    "keys list": {"--keyring no": 2},
    "redact": {"/no": 1},
    "get": {"/no": 1, "/a/db.no": 1},
    "put": {"/no 1 --if-revision 1": 4},
    "set": {"/a/db.port 2 --keyring no": 2},
    "unset": {"/a/db.no": 1},
    "del": {"/no": 1},
    "edit": {"/a/db --keyring no": 2},
    "cp": {"/no /b": 1, "--prefix /no /b": 1},
    "mv": {"/no /b": 1, "--prefix /no/ /b/": 1},
    "ls": {"/no/": 1},
    "tree": {"/no/": 1},
    "search": {"nowhere": 1},
    "watch": NAMES_NOTHING,
    "ui enable": NAMES_NOTHING,
    "ui disable": NAMES_NOTHING,
    "apply": {"-f no": 2},
    "export": {"--prefix /a/ -o one.env/no": 2},
    "compare": {"/no/ /a/": 2, "/a/ /no/": 1, "/shop/staging/ /shop/prod/": 1, "/a/ /b/ --only no": 2},
    "promote": {"/no/ /a/ --dry-run": 2, "/a/ /b/ --dry-run": 1},
    "history": {"/no": 1, "/no/ --prefix": 1, "/a/db.no": 1},
    "log": {"--prefix /no/": 1},
    "diff": {"/a/db 1": 1, "/no 1": 1, "/no/ --prefix 1": 1, "/a/db.no 2": 1},
    "blame": {"/no": 1, "/a/db.no": 1},
    "rollback": {"/no --to 1": 1, "/a/d --prefix --to 1": 1, "/a/db.no --to 2": 1, "/a/db --to 1 --dry-run": 1},
    "retention list": NAMES_NOTHING,
    "retention set": {"/no/ --max-age 9d": 2},
    "retention remove": {"/no/": 1, "/no": 1},
    "flag init": {"/a/flags/new --file no": 2},
    "flag enable": {"/a/flags/no": 1},
    "flag disable": {"/a/flags/no": 1},
    "flag kill": {"/a/flags/no": 1},
    "flag set": {"/a/flags/no --on": 1, "/a/flags/f --remove-user no": 2},
    "flag list": {"/no/": 1},
    "flag eval": {"/a/flags/no": 1},
    "flag import": {"no": 2},
    "flag export": {"/no/": 1},
    "release start": {"99": 1},
    "release status": {"99": 1},
    "release advance": {"99": 1},
    "release pause": {"99": 1},
    "release resume": {"99": 1},
    "release withdraw": {"99": 1},
    "change list": NAMES_NOTHING,
    "change show": {"99": 1},
    "change approve": {"99": 1},
    "change reject": {"99": 1},
    "change discard": {"99": 1},
    "change publish": {"99": 1},
    "change schedule": {"99 --at 2030-01-01T00:00Z": 1},
    "change unschedule": {"99": 1},
    "change amend": {"99 --with 98": 1},
    "change extend": {"99 --until 2030-01-01T00:00Z": 1},
    "change revert": {"99": 1},
    "change erase": {"99": 1},
    "protect set": {"/no/ --require-release": 2, "/no/ --approvals 0 --role no": 2},
    "protect list": NAMES_NOTHING,
    "protect remove": {"/no/": 1},
    "schema bind": {"/a/db no": 2, "/a/db misspelt.json": 2},
    "schema infer": {"/no": 1},
    "schema unbind": {"/no": 1, "/no*": 1},
    "schema list": NAMES_NOTHING,
    "schema check": {"/no misspelt.json": 1},
    "exec": {"--prefix /no/ -- true": 1, "--prefix /a/ -- no-such-program": 127},
    "entrypoint": NAMES_NOTHING,
    "lock": {"name -- false": 1},
    "locks": NAMES_NOTHING,
    "service register": NAMES_NOTHING,
    "service deregister": {"no": 1},
    "service heartbeat": {"no": 1},
    "service maintain": {"no": 1},
    "service list": NAMES_NOTHING,
    "service find": {"no": 1},
    "service local": NAMES_NOTHING,
    "notify set": NAMES_NOTHING,
    "notify remove": {"no": 1},
    "notify list": NAMES_NOTHING,
    "notify dead-letters": {"no": 1},
    "notify retry": {"no": 1, "quiet 99": 1, "quiet 99 --forget": 1},
    "login": {"no": 2},
    "context list": NAMES_NOTHING,
    "context use": {"no": 2},
    "context remove": {"no": 2},
    "auth init": NAMES_NOTHING,
    "auth enable": {"": 2},
    "auth disable": NAMES_NOTHING,
    "auth status": NAMES_NOTHING,
    "user add": {"anna --no-password": 4},
    "user delete": {"no": 1},
    "user get": {"no": 1},
    "user list": NAMES_NOTHING,
    "user passwd": {"no": 1},
    "user change-password": {"": 2},
    "user grant-role": {"no leads": 1, "anna no": 1},
    "user revoke-role": {"no leads": 1, "anna leads": 2},
    "invite create": {"bob shop/no": 2},
    "invite list": NAMES_NOTHING,
    "invite revoke": {"no": 1},
    "role add": {"leads": 4},
    "role delete": {"no": 1},
    "role get": {"no": 1},
    "role list": NAMES_NOTHING,
    "role grant-permission": {"no read /a": 1},
    "role revoke-permission": {"no /a": 1, "leads /no --prefix": 2},
    "cluster create": NAMES_NOTHING,
    "cluster status": NAMES_NOTHING,
    "cluster remove": {"no": 2},
    "cluster rotate-ca": {"": 2},
    "cluster init": NAMES_NOTHING,
    "join": {"no": 2},
    "leave": NAMES_NOTHING,
    "start-fresh": {"": 2},
    "token create": {"user bob --role no": 2},
    "token list": NAMES_NOTHING,
    "token extend": {"no --ttl 1h": 2},
    "token revoke": {"no": 2},
    "tls init": NAMES_NOTHING,
    "member list": NAMES_NOTHING,
    "member add": NAMES_NOTHING,
    "member remove": {"99": 1},
    "member update": {"99 --peer-urls URL": 1},
    "member promote": {"99": 1},
    "backup list": NAMES_NOTHING,
    "backup create": NAMES_NOTHING,
    "backup confirm-copy": {"no": 2},
    "backup restore": {"no --prefix /a/": 2, "saved.db --prefix /no/": 2},
    "backup verify": {"no": 2},
    "snapshot save": {"no/file": 10},
    "snapshot status": {"no": 2},
    "snapshot restore": {"no --data-dir restored": 2},
    "mirror save": {"no/file": 10},
    "migrate": {"--from no": 2, "--from saved.db --prefix /no/": 1},
    "zookeeper import": {"--from ''": 2},
    "status": NAMES_NOTHING,
    "doctor": NAMES_NOTHING,
    "hosts": NAMES_NOTHING,
    "metrics": NAMES_NOTHING,
    "endpoint status": {"--endpoints unix:///no/socket --timeout 0.2": 3},
    "endpoint health": {"--endpoints unix:///no/socket --timeout 0.2": 3},
    "endpoint hashkv": {"--rev 999": 2},
    "alarm list": NAMES_NOTHING,
    "alarm disarm": NAMES_NOTHING,
    "stop": NAMES_NOTHING,
    "lease grant": NAMES_NOTHING,
    "lease revoke": {"99": 1},
    "lease timetolive": {"99": 1},
    "lease list": NAMES_NOTHING,
    "lease keep-alive": {"99 --once": 1},
    "compaction": {"999": 2},
    "defrag": NAMES_NOTHING,
    "move-leader": {"99": 2},
    "completion": {"no": 2},
}


def commands_below(*words):
    text = harness.run(harness.BUILD / "cfgctl", *words, "--help").stdout
    section = re.search(r"^Commands:\n(.*?)\n(?=[A-Z])", text, re.S | re.M)
    if not section:
        return [" ".join(words)]
    names = [name for name in re.findall(r"^  ([a-z][\w-]*) ", section[1], re.M) if name != "help"]
    return [command for name in names for command in commands_below(*words, name)]


def test_every_command_has_a_row():
    assert sorted(commands_below()) == sorted(COMMANDS)


@pytest.fixture(scope="module")
def store(shared_world):
    """Returns a function that runs a command line on a store with a little of everything."""
    host, folder = shared_world.store(), shared_world.dir
    url = f"http://127.0.0.1:{harness.free_port()}"
    env = host.env(HOME=str(folder), XDG_CONFIG_HOME=str(folder), CFGSTORE_LINKS=str(folder / "links"))

    def run(line, check=False):
        timeout = [] if "--timeout" in line else ["--timeout=60"]
        words = shlex.split(line.replace("URL", url))
        command = harness.BUILD / "cfgctl", *timeout, *words
        return harness.run(*command, check=check, env=env, cwd=folder, stdin="word\n")

    (folder / "one.env").write_text("A=1\n")
    (folder / "two.env").write_text("A=2\n")
    (folder / "misspelt.json").write_text('{"requried": ["port"]}')
    for line in (
        """put /a/db '{"port": 1}'""",
        "flag init /a/flags/f",
        "env import shop/prod one.env",
        "env import shop/staging two.env",
        "user add anna --no-password",
        "role add leads",
        "keys new --keyring ring --pattern /secret",
        "notify set quiet --prefix /quiet/ --webhook URL",
        "snapshot save saved.db",
    ):
        run(line, check=True)
    return run


def test_each_mistake_has_its_exit_code(store):
    wrong = []
    for command, cases in COMMANDS.items():
        for arguments, code in cases.items():
            done = store(f"{command} {arguments}")
            # A misspelt row would fail too, but in the parser of the arguments.
            if done.returncode != code or "unexpected argument" in done.stderr:
                wrong.append(f"{command} {arguments}: {done.returncode} instead of {code}: {done.stderr[:150]!r}")
    assert not wrong, "\n".join(wrong)
