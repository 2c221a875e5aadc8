"""Files and variables that meet what the store holds already."""

import json
import shutil
import time

import pytest

APPLY = "apply -f new --prefix /app/prod/"


@pytest.fixture
def ctl(world):
    host = world.store()
    (world.dir / "new").mkdir()

    def run(command, code=0, **options):
        done = host.try_ctl(*command.split(), cwd=world.dir, **options)
        assert done.returncode == code, done.stderr
        return done

    run.host = host
    run("--keyring=keys keys new --pattern /app/prod/vault/*")
    return run


def test_a_dotenv_file_keeps_edits_and_stops_at_a_conflict(world, ctl):
    new = world.dir / "new"
    (new / ".env").write_text("NAME=Shop\nLEVEL=info\nOLD=1\n")
    for name in "removed", "deleted":
        (new / f"{name}.json").write_text("1")
    ctl(APPLY)
    for edit in "set /app/prod/env.LEVEL error", "flag init /app/prod/flags/f", "del /app/prod/deleted":
        ctl(edit)
    ctl("--keyring=keys put /app/prod/vault/db 1")
    (new / "removed.json").unlink()
    (new / ".env").write_text("NAME=Store\nLEVEL=info\n")

    said = ctl(f"{APPLY} --prune --dry-run", 1).stderr
    assert all(it in said for it in ("env.LEVEL", "flags/f", "/app/prod/vault/db", "/app/prod/deleted"))
    assert "NAME" not in said and "OLD" not in said
    ctl(f"{APPLY} --prune")
    assert json.loads(ctl("get /app/prod/env").stdout) == {"NAME": "Store", "LEVEL": "error"}
    left = ctl("get --prefix --keys-only /app/").stdout.replace("/app/prod/", "").split()
    assert left == ["env", "flags/f", "vault/db"]
    assert "2 edits in the store stay" in ctl(f"{APPLY} --prune").stdout

    (new / ".env").write_text("NAME=Store\nLEVEL=debug\nADDED=1\n")
    (new / "deleted.json").write_text("2")
    assert "/app/prod/deleted, /app/prod/env.LEVEL" in ctl(f"{APPLY} --prune", 4).stderr
    assert "ADDED" not in ctl("get /app/prod/env").stdout


def test_an_uncovered_environment_is_reported_until_it_has_a_pattern(world, ctl):
    (world.dir / "new/.env").write_text("ANYTHING=hunter2\n")
    done = ctl("--keyring=keys apply -f new --prefix /app/staging/vault/")
    assert "add-pattern" in done.stderr and "hunter2" not in done.stdout + done.stderr
    assert ctl("--keyring=keys apply -f new --prefix /app/staging/").stderr == ""
    ctl("--keyring=keys keys add-pattern /app/staging/vault/*")
    ctl("--keyring=keys keys reseal")
    assert "$sealed" in ctl("get /app/staging/vault/env").stdout


def test_an_import_names_the_files_that_it_overrides(world, ctl):
    files = {"": "APP_ENV=dev\nSAME=1", ".local": "APP_ENV=prod\nSAME=1", ".example": "APP_ENV=", ".secret": "B=1",
             ".local.php": "<?php return array ('APP_ENV' => 'prod');"}
    for suffix, text in files.items():
        (world.dir / f"new/.env{suffix}").write_text(text)
    for command in APPLY, "apply -f new/.env --prefix /a/", "put /b/env @new/.env --format env":
        assert "those of .env.local (APP_ENV), .env.local.php (APP_ENV);" in ctl(command).stderr
        assert ".env.local" in ctl(f"{command} --strict", 2).stderr
    assert ctl("apply -f new/.env.local --prefix /c/").stderr == ""


def test_a_variable_is_stored_as_the_text_that_was_meant(ctl):
    ctl('put /app/env {"A":"x"}')
    hashes = [(it, it) for it in ("12e4567", "0e12345")]
    for argument, stored in *hashes, ('--text {"a":1}', '{"a":1}'), ("30", "30"), ("true", "true"):
        assert ctl(f"set /app/env.A {argument}").stderr == ""
        assert json.loads(ctl("get /app/env.A").stdout) == stored


def test_many_keys_get_a_bounded_number_of_warnings(world, ctl):
    for value in "1", "true":
        for number in range(60):
            (world.dir / f"new/{number}.json").write_text(value)
        said = ctl(APPLY, 0 if value == "1" else 2).stderr
    assert said.count("to a boolean") == 50 and "and 10 more" in said


def at(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + seconds))


def test_a_base_knows_text_sales_and_a_wrong_prefix(world, ctl):
    (world.dir / "new/.env").write_text("PRICE=100\nLIFETIME=10\n")
    shutil.copytree(world.dir / "new", world.dir / "old")
    ctl(f"{APPLY} --base old", 2)
    ctl(APPLY)
    ctl("set /app/prod/env.LIFETIME 30")
    ctl("set /app/prod/env.PRICE --text 80 --propose --comment=sale")
    ctl(f"change schedule 1 --at={at(4000)} --until={at(8000)}")
    ctl("change publish 1")
    (world.dir / "new/.env").write_text("PRICE=100\nLIFETIME=30\n")
    ctl(f"{APPLY} --base old")
    assert json.loads(ctl("get /app/prod/env").stdout) == {"PRICE": "80", "LIFETIME": "30"}
    (world.dir / "new/.env").write_text("PRICE=80\nLIFETIME=30\n")
    assert "change set 1" in ctl(f"{APPLY} --base old", 4).stderr


def test_no_timeline_conflict_or_promotion_prints_a_likely_secret(ctl):
    key, other = "/app/staging/vault/k", "/app/staging/other"
    for command, code in [
        (f'put {key} {{"a":"hunter1"}}', 0), (f"set {key}.a hunter2 --propose --comment=x", 0),
        (f"change schedule 1 --at={at(4000)}", 0), (f"set {key}.a hunter3 --yes", 0), ("change publish 1", 4),
        (f'put {other} {{"api_keys":{{"maps":"hunter4"}}}}', 0), ('put /app/test/other {"api_keys":{"maps":"x"}}', 0),
        ("promote /app/staging/ /app/test/ --comment=x", 0),
    ]:
        done = ctl(f"--keyring=keys {command}", code)
        assert "hunter" not in done.stdout + done.stderr, command


def test_a_review_keeps_its_warnings_after_a_conflict(ctl):
    for command in "put /k true", "put /k 1 --type=integer --propose --comment=x", "put /k false":
        ctl(command)
    assert "from a boolean to a number" in ctl("change show 1").stdout
