"""`cfgctl env unlink --restore-files`. test_move.py does it under traffic, and test_setup.py for each framework."""

import harness
import pytest
from features.environments.frameworks import FETCH, LARAVEL, LIBRARIES, SYMFONY
from features.environments.keys import PROD, declare, refusal, switch_off
from features.environments.moving import PASSWORD, SKELETONS, Move
from features.environments.saved import change
from features.environments.unix_users import SHOP

pytestmark = pytest.mark.root
DOTENV = f'# The shop\nAPP_ENV=prod\nDB_HOST=db1\n# Its login\nDB_PASSWORD={PASSWORD}\nURL="mysql://${{DB_HOST}}"\n'
ODD_VALUES = ["a b#c", "it's \"$HOME\"", "back\\slash\\", "two\nlines", "${NOT_A_NAME}", "é€", ""]
READ_WITH_PHPDOTENV = f"""require '{LIBRARIES}/autoload.php'; require 'Dotenv/autoload.php';
    echo Dotenv\\Dotenv::createArrayBacked('.')->load()[$argv[1]];"""


@pytest.fixture
def move(world):
    return Move(world)


def leave(move):
    """Returns all that the command prints."""
    done = move.host.try_ctl("env", "unlink", move.dir, "--restore-files")
    assert done.returncode == 0 and move.links.read_text() == "", done.stderr
    assert PASSWORD not in done.stdout + done.stderr
    return done.stdout + done.stderr


def read_with_phpdotenv(move, name):
    return harness.run("php", "-r", READ_WITH_PHPDOTENV, name, cwd=move.dir).stdout


def test_a_changed_value_takes_the_place_of_all_its_lines(move):
    move.write({".env": DOTENV + "DB_HOST=db1\n"}).plan()
    move.host.ctl("env", "set", PROD, "DB_HOST=db2", "NEW=1")
    move.sh(f"chown {SHOP}:daemon .env; chmod 440 .env")
    assert "--restore-files" in refusal(move.host, "env", "unlink", move.dir)

    assert "replace  DB_HOST URL\n  add      NEW\n" in leave(move)
    assert (move.dir / ".env").read_text() == DOTENV.replace("db1", "db2") + "NEW=1\n"
    assert move.sh("stat -c '%U %G %a' .env") == f"{SHOP} daemon 440\n"


@pytest.mark.fetches(*FETCH)
def test_laravels_library_reads_odd_values_and_references_back(move):
    move.write(SKELETONS["laravel"][0] | {".env": DOTENV}).plan("--no-check")
    for number, value in enumerate(ODD_VALUES):
        move.host.ctl("env", "set", PROD, f"ODD{number}={value}", "--literal")
    move.clean()
    move.sh("echo 'UNSTORED=\"https://${DB_HOST}/\"' >>.env")
    leave(move)

    assert [read_with_phpdotenv(move, f"ODD{number}") for number in range(len(ODD_VALUES))] == ODD_VALUES
    assert read_with_phpdotenv(move, "UNSTORED") == "https://db1/"
    text = (move.dir / ".env").read_text()
    assert "${DB_HOST}" in text.partition("URL=")[2].splitlines()[0] and "cfgstore" not in text


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_keeps_its_encoding_and_line_ends(move, encoding):
    saved = DOTENV.replace("\n", "\r\n")
    move.write({".env": saved.encode(encoding)}).plan()
    move.host.ctl("env", "set", PROD, "DB_HOST=db2")
    leave(move)
    assert (move.dir / ".env").read_bytes() == saved.replace("db1", "db2").encode(encoding)


def test_every_release_gets_its_values_and_a_shared_file_stays_shared(move):
    move.write({f"releases/{release}/artisan": "" for release in "123"})
    move.write({"shared/.env": DOTENV, "releases/1/.env": DOTENV})
    move.sh("ln -s releases/3 current; for release in 2 3; do ln -s ../../shared/.env releases/$release; done")
    move.plan("--no-check")
    move.clean()
    leave(move)
    assert move.sh(f"test -L current/.env; grep -c {PASSWORD} releases/*/.env | cut -d: -f2") == "1\n" * 3


def test_it_works_without_the_server_and_takes_this_hosts_override(move):
    move.write({".env": DOTENV}).plan("--unix-user", SHOP)
    change(move.host, move.host, "NEW=1")
    move.host.ctl("env", "override", PROD, "DB_HOST=db9")
    switch_off(move.host)
    move.sh("cfgctl --no-start --timeout=1 env unlink . --restore-files")
    assert (move.dir / ".env").read_text() == DOTENV.replace("db1", "db9") + "NEW=1\n"


def test_the_link_stays_if_only_a_file_of_git_could_take_the_values(move):
    move.write({".env": DOTENV}).sh("git init -q; git add .env")
    move.plan()
    move.host.ctl("env", "set", PROD, "DB_HOST=db2")
    assert "can give DB_HOST" in refusal(move.host, "env", "unlink", move.dir, "--restore-files")
    assert (move.dir / ".env").read_text() == DOTENV and PROD in move.links.read_text()


def test_no_file_appears_in_an_unknown_application(move):
    declare(move.host).ctl("env", "link", PROD, move.write({"index.php": ""}).dir)
    assert "nothing was unlinked" in refusal(move.host, "env", "unlink", move.dir, "--restore-files")
    assert [file.name for file in move.dir.iterdir()] == ["index.php"]


@pytest.mark.fetches(*FETCH)
def test_a_deleted_file_returns_for_the_sites_users_alone(move):
    move.install(LARAVEL).write({".env": DOTENV}).plan("--no-check", "--unix-user=daemon")
    (move.dir / ".env").unlink()
    assert "is new, and readable only for its owner, daemon" in leave(move)
    for user, may_read in (SHOP, True), ("daemon", True), ("nobody", False):
        done = harness.run(*move.users.become(user), "cat", move.dir / ".env", check=False)
        assert (PASSWORD in done.stdout) == may_read


@pytest.mark.fetches(*FETCH)
@pytest.mark.parametrize("has_dump", [False, True])
def test_symfony_gets_a_value_that_a_committed_file_would_outrank(move, has_dump):
    show = """<?php require 'vendor/autoload.php'; (new Symfony\\Component\\Dotenv\\Dotenv())->bootEnv('.env');
        echo $_ENV['DB_HOST'], ' ', $_ENV['DB_PASSWORD'];"""
    move.install(SYMFONY).write({".env.local": DOTENV, ".env.prod": "DB_HOST=committed\n", "show.php": show})
    if has_dump:
        move.sh("php bin/console dotenv:dump prod")
    move.plan("--no-check", "--reader=symfony")
    move.host.ctl("env", "set", PROD, "DB_HOST=db2")
    move.clean()
    leave(move)

    assert move.sh("php show.php") == move.sh("rm -f .env.local.php; php show.php") == f"db2 {PASSWORD}"
    assert (move.dir / ".env.prod").read_text() == "DB_HOST=committed\n"
