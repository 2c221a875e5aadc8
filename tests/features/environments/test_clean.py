"""What `cfgctl env clean` removes, keeps and refuses."""

import json
import os

import pytest
from features.environments.keys import PROD, refusal
from features.environments.moving import PASSWORD, SKELETONS, Move
from features.environments.status import DAEMON, start
from features.environments.unix_users import SHOP
from harness import eventually, kill_group
from operations.join.joining import add_host, add_member, confirm_backup, create

pytestmark = pytest.mark.root
KEPT = """# The shop
APP_ENV=production
APP_NAME=Shop
VITE_NAME="${APP_NAME}"
PROXY=squid
HTTP_PROXY=http://${PROXY}
UNSET=1
TARGET=2
"""


@pytest.fixture
def move(world):
    return Move(world)


def test_only_lines_without_a_use_and_with_a_stored_value_go(move):
    moved = f'DB_PASSWORD={PASSWORD}\nexport URL="db/${{DB_PASSWORD}}" # main\nPEM="a\nb"\nEMPTY=\n'
    move.write({f"releases/{it}/{name}": "" for it in "12" for name in ("artisan", "bootstrap/cache/config.php")})
    move.write({"shared/.env": f"{KEPT}{moved}EDITED=1\nHOST=db1\n", "shared/.env.bak": moved})
    move.sh("ln -s releases/2 current; for it in releases/*; do ln -s ../../shared/.env $it; done")
    move.sh(f"chown {SHOP}:daemon shared/.env; chmod 640 shared/.env")
    move.plan("--no-check")
    move.host.ctl("env", "set", PROD, "DB_PASSWORD=rotated")
    move.host.ctl("env", "unset", PROD, "UNSET")
    move.host.ctl("env", "override", PROD, "HOST=db2")
    move.sh("sed -i 's/EDITED=1/EDITED=${TARGET}/; s/db1/db2/' shared/.env")
    assert "EDITED HOST, because the store never had" in move.clean()
    comment, rest = (move.dir / "current/.env").read_text().split("\n", 1)
    assert PROD in comment and rest.strip() == f"{KEPT}EDITED=${{TARGET}}\nHOST=db2"
    assert move.sh("test -L current/.env; stat -c '%U %G %a' shared/.env") == f"{SHOP} daemon 640\n"
    assert [it.name for it in move.dir.glob("releases/*/bootstrap/cache/*")] == ["config.cfgstore"] * 2
    move.host.ctl("env", "set", PROD, f"DB_PASSWORD={PASSWORD}")
    again = move.host.try_ctl("env", "clean", move.dir / "current")
    assert "Nothing is left" in again.stdout and ".env.bak stays as it is, and holds" in again.stderr


def test_setup_advises_it_only_while_a_file_has_stored_lines(move):
    move.write({".env": f"DB_PASSWORD={PASSWORD}\n"})
    for _ in range(2):
        assert "env clean" in move.setup().stdout
    move.write({".env": "OWN=1\n"})
    assert "env clean" not in move.setup().stdout


def test_it_refuses_while_the_files_are_needed(move):
    move.write({".env": f"DB_PASSWORD={PASSWORD}\n", "daemon.php": DAEMON})
    command = "env", "clean", move.dir, "--yes"
    assert "env setup" in refusal(move.host, *command)
    daemon = start(move, "php daemon.php")
    assert f"(process {daemon.pid})" in move.setup().stdout
    (ini := move.world.dir / "ini/cfgstore.ini").rename(ini.with_suffix(".off"))
    said = refusal(move.host, *command)
    assert all(it in said for it in (f"(process {daemon.pid})", "recovery key", "does not load the extension")), said
    assert PASSWORD in (move.dir / ".env").read_text()
    kill_group(daemon)
    ini.with_suffix(".off").rename(ini)
    move.clean()
    assert PASSWORD not in (move.dir / ".env").read_text()


def copy_findings(host):
    """Returns the level of each finding of doctor about copies elsewhere."""
    findings = json.loads(host.try_ctl("doctor", "--json").stdout)["findings"]
    return [finding["level"] for finding in findings if "confirm-copy" in (finding.get("remedy") or "")]


def test_it_refuses_until_a_backup_with_the_present_secrets_is_confirmed(move):
    move.write({".env": f"DB_PASSWORD={PASSWORD}\n"}).plan("--no-check")
    host, command = move.host, ("env", "clean", move.dir, "--yes")
    first = host.ctl("backup", "create").strip()
    assert copy_findings(host) == ["problem"]
    host.ctl("backup", "confirm-copy", first)
    assert "recovery key" in refusal(host, *command)
    host.ctl("env", "recovery-key", move.world.dir / "recovery.key")

    host.ctl("env", "set", PROD, "DB_PASSWORD=rotated")
    host.ctl("backup", "create")
    assert "no backup of this store" in refusal(host, "backup", "confirm-copy", first.replace("manual", "other"))
    host.ctl("backup", "confirm-copy", first)
    assert "backup confirm-copy" in refusal(host, *command) and copy_findings(host) == ["warning"]
    assert PASSWORD in (move.dir / ".env").read_text()

    confirm_backup(host)
    assert copy_findings(host.restart()) == []
    # Later versions must keep reading this record.
    record = json.loads((host.dir / "copied-backup").read_text())
    assert record == {"version": 1, "store": first.split("-")[-2], "revision": record["revision"]}
    host.ctl(*command)
    assert PASSWORD not in (move.dir / ".env").read_text()


def test_a_backup_command_counts_once_it_has_succeeded(move):
    move.write({".env": f"DB_PASSWORD={PASSWORD}\n"}).plan("--no-check")
    host, command, remote = move.host, ("env", "clean", move.dir, "--yes"), move.world.dir / "remote"
    host.ctl("env", "recovery-key", move.world.dir / "recovery.key")
    host.ctl("backup", "create")
    host.flags.append(f"--on-backup=cp -t {remote}")
    assert "another machine" in refusal(host.restart(), *command)

    # The newest backup may be a scheduled one, so the schedule ends before the damage.
    host.flags.append("--backup-interval=0")
    host.stop()
    os.truncate(max(move.world.dir.glob("backups/cfgstore-*.tar.gz")), 2000)
    remote.mkdir()
    host.start()
    eventually(lambda: "does not count" in host.try_ctl("cluster", "status").stdout)
    assert "another machine" in refusal(host, *command)

    host.ctl("backup", "create")
    eventually(lambda: "does not count" not in host.try_ctl("cluster", "status").stdout)
    host.ctl(*command)
    assert list(remote.iterdir()) and copy_findings(host) == []


def test_an_application_host_asks_its_cluster_and_a_second_member_is_a_copy(move):
    member, command = create(move.world.store()), ("env", "clean", move.dir, "--yes")
    move.write({".env": f"DB_PASSWORD={PASSWORD}\n"})
    member.ctl("env", "import", PROD, move.dir / ".env")
    add_host(member, move.host, "--env", PROD)
    move.plan("--no-check")
    assert "recovery key" in refusal(move.host, *command)
    member.ctl("env", "recovery-key", move.world.dir / "recovery.key")
    assert "backup confirm-copy" in refusal(move.host, *command)

    add_member(member, move.world.store())
    eventually(lambda: move.host.ctl(*command))
    assert PASSWORD not in (move.dir / ".env").read_text()


def test_files_of_git_and_of_other_sites_stay(move):
    move.write(SKELETONS["bedrock"][0] | {".env.local": "B=2\n", "../blog/.env": "B=2\n"})
    move.sh("git init -q; git add .env")
    move.plan()
    move.sh("ln -sf ../blog/.env .env.local")
    printed = move.clean()
    assert "git tracks it" in printed and "outside the site" in printed
    assert "/.env.local stays, because it leads to" in printed
    assert move.sh("cat .env ../blog/.env") == "A=1\nB=2\n"


def test_the_dump_of_symfony_keeps_what_is_not_stored(move):
    dump = rf"<?php return ['APP_ENV' => 'prod', 'DB_PASSWORD' => '{PASSWORD}', 'HTTP_NAME' => 'it\'s \\'];"
    files = {".env.local": f"APP_ENV=prod\nDB_PASSWORD={PASSWORD}\n", ".env.local.php": dump}
    move.write(SKELETONS["symfony"][0] | files).plan("--no-check")
    move.clean()
    kept = json.loads(move.sh("""php -r 'echo json_encode(require ".env.local.php");'"""))
    assert kept == {"APP_ENV": "prod", "HTTP_NAME": "it's \\"} and move.sh(f"grep -rl {PASSWORD} . || true") == ""


def test_the_dump_of_symfony_returns_to_the_committed_default(move):
    dump = "<?php return ['APP_ENV' => 'prod', 'DB_HOST' => 'db1'];"
    files = {".env.local": "APP_ENV=prod\nDB_HOST=db1\n", ".env.local.php": dump}
    move.write(SKELETONS["symfony"][0] | files).plan("--no-check")
    move.clean()
    assert move.sh("""php -r 'echo (require ".env.local.php")["DB_HOST"];'""") == "localhost"
    assert '"ignored":[]' in move.host.ctl("env", "explain", move.dir, "--json") and "Nothing is left" in move.clean()


def test_the_first_format_of_the_sites_opens(move):
    move.write({"secrets.env": "A=1\n"}).host.ctl("env", "import", PROD, move.dir / "secrets.env")
    move.links.write_text(f"{move.dir} = {PROD}\n")
    record = """[{"environment": "shop/prod", "root": "DIR", "directories": ["DIR"], "framework": "other",
        "reader": "phpdotenv", "files": ["secrets.env"], "has_usual_files": false, "real_files": ["DIR/secrets.env"],
        "declined": ["tool:wp"], "is_importing": false}]"""
    move.write({f"{move.links}.sites": record.replace("DIR", str(move.dir))})
    assert "remove  A" in move.clean()
