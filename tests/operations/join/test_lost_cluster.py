"""Runs docs/operate/incident.md, with a data directory and an address for each machine."""

import os
import re
import shlex
import shutil

import pytest
from guides.pages import steps
from harness import eventually, run
from operations.join.joining import add_host, token, voters

pytestmark = pytest.mark.isolated
PAGE = steps("docs/operate/incident.md#recover-a-lost-cluster")
PAGE += steps("docs/troubleshooting/recovery.md#old-members-come-back-after-a-restore")
REBUILD = "2. Add the other members", "3. Bring the application along"
CHOOSE = "4. Choose the variables", "5. Check"


def matches(expected, printed):
    """A line with only … stands for any lines."""
    lines = ("(?s:.*)" if it == "…" else ".*".join(map(re.escape, it.split("…"))) for it in expected.splitlines())
    return re.fullmatch("\n".join(lines), printed.strip())


class Site:
    def __init__(self, world):
        self.world, self.machines, self.token = world, {}, ""
        for number in range(1, 7):
            run("ip", "address", "replace", f"10.0.0.{number}/32", "dev", "lo")
        a = self["a"]
        a.ctl("cluster", "create", "--name=a", "--address=10.0.0.1")
        for name, address in ("b", "10.0.0.2"), ("c", "10.0.0.3"):
            self[name].ctl("join", token(a, "member"), "--name", name, "--address", address)
        eventually(lambda: all(len(voters(self[name])) == 3 for name in "abc"))
        (world.dir / ".env").write_text("DB_USERNAME=first\nDB_PASSWORD=hunter2\n")
        a.ctl("env", "import", "blog/prod", world.dir / ".env")
        a.ctl("env", "recovery-key", world.dir / "recovery.key")
        add_host(a, self["web1"], "--prefix=/shop/", "--env=blog/prod").ctl("put", "/shop/fee", "1")
        (world.dir / "blog").mkdir()
        (world.dir / "blog/index.php").write_text("<?php echo getenv('DB_USERNAME'), ' ', getenv('DB_PASSWORD');")
        self["web1"].ctl("env", "link", "blog/prod", world.dir / "blog")
        a.ctl("env", "set", "blog/prod", "DB_USERNAME=second")
        shutil.copy(a.ctl("backup", "create").strip(), world.dir / "backup.tar.gz")
        # The user is the imported one again, which a single import would not bring back.
        a.ctl("env", "set", "blog/prod", "DB_USERNAME=first", "DB_PASSWORD=rotated#1")
        eventually(lambda: self.login() == "first rotated#1")
        self["b"].kill()
        self["c"].kill()

    def __getitem__(self, name):
        if name not in self.machines:
            links = {"CFGSTORE_LINKS": str(self.world.dir / f"{name}.links")}
            self.machines[name] = self.world.host(name, variables=links).start()
        return self.machines[name]

    def follow(self, *headings):
        assert set(headings) <= {step.heading for step in PAGE}
        for step in (step for step in PAGE if step.heading in headings):
            if " status" in step.commands:
                eventually(lambda step=step: self.type(step), pause=0.5)
            else:
                self.type(step)

    def type(self, step):
        variables = self[step.hosts[0]].env(PATH=f"{self.world.build}:{os.environ['PATH']}", CFGSTORE_TIMEOUT="60")
        script = f"exec 2>&1; cd {self.world.dir}\n"
        script += step.commands.replace("sudo ", "").replace("shop/prod", "blog/prod")
        on_web1 = (f"{name}={value}" for name, value in self["web1"].env().items() if name.startswith("CFGSTORE_"))
        script = script.replace("ssh web1", shlex.join(["env", *on_web1]))
        printed = run("sh", "-ec", script, env=variables, stdin=self.token, check=False).stdout
        assert matches(step.output, printed), f"{step.commands}{printed}"
        if created := re.search(r"cfg1_[\w-]+", printed):
            self.token = created[0]
        if printed.endswith("-manual.tar.gz\n"):
            shutil.copy(printed.strip(), self.world.dir / "old.tar.gz")

    def login(self):
        php = self["web1"].php_command("")[:-2]
        return run(*php, self.world.dir / "blog/index.php", env=self["web1"].env()).stdout

    def check(self, member):
        assert "rotated#1" in self[member].ctl("env", "export", "blog/prod")
        eventually(lambda: self.login() == "first rotated#1")
        eventually(lambda: self["web1"].try_ctl("put", "/shop/new", "1").returncode == 0, pause=0.5)
        assert self[member].ctl("get", "/shop/new") == "1\n"
        assert self["web1"].try_ctl("put", "/other", "1").returncode == 5


def test_all_members_are_lost(world):
    site = Site(world)
    site["a"].kill()
    site.follow("If all members are lost", *REBUILD)
    assert site.login() == "first rotated#1"
    site.follow(*CHOOSE)
    site.check("f")


@pytest.mark.long
def test_a_member_survives_and_the_others_come_back(world):
    site = Site(world)
    a, b, c, web = (site[name] for name in ("a", "b", "c", "web1"))
    advice = a.try_ctl("cluster", "status").stdout
    assert re.findall(r"cfgctl backup \w+", advice) == re.findall(r"cfgctl backup \w+", PAGE[1].commands) != []
    web.stop()
    site.follow("If a member survives")
    a.stop()
    b.start(wait=False)
    c.start()
    web.start().ctl("put", "/shop/fee", "2")
    a.start()
    eventually(lambda: "superseded" in b.try_ctl("cluster", "status").stdout)
    site.follow("Old members come back after a restore")
    eventually(lambda: web.php('echo cfgstore_get("/shop/fee");') == "1", pause=0.5)
    site.follow("Keep the restored cluster")
    c.ctl("join", site.token, "--set-aside", "--name=c", "--address=10.0.0.3")
    eventually(lambda: a.try_ctl("cluster", "status").returncode == 0, pause=0.5)
    assert c.ctl("get", "/shop/fee") == "2\n"
    site.check("c")
