"""Imports and exports are compared with the real phpdotenv and Symfony Dotenv.

CFGSTORE_TEST_DOTENV_DIR may name a folder of other applications. Each subfolder has the dotenv files of one, its
composer.json, and the names of its credentials in credentials.txt.
"""

import json
import os
import random
from pathlib import Path

import harness
import pytest
from features.environments.frameworks import FETCH, LIBRARIES

pytestmark = pytest.mark.fetches(*FETCH)
PHPDOTENV = "Dotenv", "Dotenv\\Dotenv::createImmutable('.')->load();"
# Symfony derives APP_DEBUG at each start, so it is given another name for that.
SYMFONY = "Symfony/Component/Dotenv", "(new Symfony\\Component\\Dotenv\\Dotenv(debugKey: 'SYMFONY_DOTENV_DEBUG'))"
SYMFONY = SYMFONY[0], SYMFONY[1] + "->bootEnv('./.env');"
READERS = {
    "phpdotenv": (LIBRARIES / "usr/share/php", *PHPDOTENV),
    "symfony": (LIBRARIES / "usr/share/php", *SYMFONY),
    "symfony-legacy": (Path("/usr/share/php"), *SYMFONY),
}
BOTH = r"""APP_ENV=prod
export lower_case=007
HASH=a#b # a comment
BARE=pa$word-$HASH
JSON='{"a": ["${HASH}", "\\"]}'
ESCAPES="\t \\n \" \$HASH é
second line"
BACKSLASHES=a\\b\c\$d
FORWARD=${LATER}/x
LATER=first
OVERRIDDEN="${LATER} and ${HASH}"
LATER=second
SELF=a
SELF=${SELF}b
UNDEFINED=${NOWHERE}
EMPTY=
DEFAULTS=${EMPTY:-a}${HASH:-b}${NOWHERE:-c}
COPIED=${JSON}
QUOTES={"a":'b'}
"""
CHAIN = {
    ".env.local": "HASH=local\nJOINED='it'\\''s '\"$LATER\"\nASSIGNS=${NEW:=d}\nlower_case=${lower_case}8\n",
    ".env.prod": "HASH=prod\nEMPTY=prod\n",
    ".env.prod.local": "HASH=last\n",
    ".env.dev": "UNUSED=1\n",
}
OWN = {
    "phpdotenv": {".env": BOTH + "db.host = it's\n2FA=${db.host}$(id)\nREQUIRED=${HASH:?x}\nEMPTY\n"} | CHAIN,
    "chain": {".env": BOTH, ".env.dist": "UNUSED=1"} | CHAIN,
    "dist": {".env.dist": "A=1", ".env.dev": "B=$A"},
    "test": {".env": "APP_ENV=test", ".env.local": "A=1", ".env.test": "B=2"},
    "dump": {".env": BOTH, ".env.local.php": "<?php return array ('APP_ENV' => 'prod', 'HASH' => '${A}\\'');"},
}


@pytest.fixture(scope="module")
def host(shared_world):
    return shared_world.store()


def read(reader, folder):
    libraries, library, load = READERS[reader]
    code = f"require '{library}/autoload.php'; {load} echo json_encode((object) $_ENV);"
    php = "php", "-n", "-dextension=ctype", "-dextension=mbstring", "-dvariables_order=S", f"-dinclude_path={libraries}"
    found = json.loads(harness.run(*php, "-r", code, cwd=folder, env={"PATH": os.environ["PATH"]}).stdout)
    return {name: value for name, value in found.items() if not name.startswith("SYMFONY_DOTENV_")}


def stored(host, environment):
    return json.loads(host.ctl("--json", "env", "export", environment, "--reader=phpdotenv"))["variables"]


@pytest.mark.parametrize(("reader", "case"), [
    (reader, case) for reader in READERS for case in OWN if (reader == "phpdotenv") == (case == "phpdotenv")
])
def test_the_store_has_what_the_installed_reader_sees(host, tmp_path, reader, case):
    for name, text in OWN[case].items():
        (tmp_path / name).write_text(text)
    package = tmp_path / ("vendor/vlucas/phpdotenv/src" if reader == "phpdotenv" else "vendor/symfony/dotenv")
    package.parent.mkdir(parents=True)
    package.symlink_to(READERS[reader][0] / READERS[reader][1])
    host.ctl("env", "import", f"{reader}/{case}", tmp_path)
    assert stored(host, f"{reader}/{case}") == read(reader, tmp_path)
    assert "nothing to change" in host.ctl("env", "import", f"{reader}/{case}", tmp_path)


@pytest.mark.parametrize("chosen", ["phpdotenv", "symfony", ""])
def test_an_export_is_read_back(host, tmp_path, chosen):
    environment, numbers = f"export/to{chosen}", random.Random(1)
    signs = [*"an é\t\n\r#='\"`${})", "${V0}", '="', *(["\\", "\\", "(", ":-"] if chosen else [])]
    values = ("".join(numbers.choices(signs, k=numbers.randrange(7))) for _ in range(300))
    if chosen != "symfony":
        # These need double quotes, in which a shell would run the backticks.
        values = (value.replace("`", "") if set(value) & set("'\n\r") else value for value in values)
    host.ctl("env", "create", environment)
    host.ctl("env", "set", environment, "--literal", "APP_ENV=prod", *(f"V{n}={it}" for n, it in enumerate(values)))
    host.ctl("env", "set", environment, "A=${B}!", "B=${APP_ENV:-x}", *(f"R{n}=$${{V{n}}}\\" for n in range(100)))
    host.ctl("env", "export", environment, "-o", tmp_path / ".env", *([f"--reader={chosen}"] if chosen else []))
    assert 'A="${B}!"' in (tmp_path / ".env").read_text()
    for reader in (it for it in READERS if it.startswith(chosen)):
        assert read(reader, tmp_path) == stored(host, environment), reader


# The values are those that CodeIgniter 4.7 and CakePHP 5.1 gave.
FRAMEWORKS = {
    "codeigniter": (
        "a.b = 0\nEARLY=${a.b}\na.b = x#$y\na.b = last\nURL='${a.b}/z' # c\nDRIVER='App\\Files'\n",
        {"a.b": "x#$y", "EARLY": "0", "URL": "x#$y/z", "DRIVER": "'App\\Files'"},
    ),
    "cakephp": (
        'export A=first\nexport A=x#$y\nURL="${A}/z"\nON=yes\nOFF=false\nNONE=null\nCOUNT=007\nTEXT="true"\n',
        {"A": "x#$y", "URL": "x#$y/z", "ON": "1", "OFF": "", "NONE": "", "COUNT": "7", "TEXT": "true"},
    ),
}


@pytest.mark.parametrize("reader", FRAMEWORKS)
def test_the_reader_of_a_framework_applies_when_chosen(host, tmp_path, reader):
    (text, values), file, option = FRAMEWORKS[reader], tmp_path / ".env", f"--reader={reader}"
    file.write_text(text)
    assert "this #" in host.try_ctl("env", "import", f"{reader}/plain", file).stderr
    for environment in f"{reader}/original", f"{reader}/exported":
        host.ctl("env", "import", environment, file, option)
        assert stored(host, environment) == values
        done = host.try_ctl("env", "export", environment, "-o", file, "--force", option)
        assert done.returncode == 0 and "Symfony" not in done.stderr
        assert "}/z" in file.read_text()


@pytest.mark.parametrize(("reader", "name", "value"), [("codeigniter", "A", "x\ny"), ("cakephp", "a.b", "x")])
def test_an_export_refuses_what_a_framework_cannot_read(host, tmp_path, reader, name, value):
    environment = f"{reader}/refused"
    host.ctl("env", "create", environment)
    host.ctl("env", "set", environment, f"{name}={value}")
    done = host.try_ctl("env", "export", environment, "-o", tmp_path / ".env", f"--reader={reader}")
    assert done.returncode != 0 and f"would not read {name} back" in done.stderr
    assert not (tmp_path / ".env").exists()


def applications():
    foreign = os.environ.get("CFGSTORE_TEST_DOTENV_DIR")
    return [None, *(sorted(Path(foreign).iterdir()) if foreign else [])]


CREDENTIALS = """APP_KEY= DB_PASSWORD=null MAPS_KEY=horse SMTPPASS=horse APP_PREVIOUS_KEYS= SENTRY_DSN= DOOR_PIN=1234
    LDAP_BINDPW=horse
    AWS_ACCESS_KEY_ID=horse LOG_SLACK_WEBHOOK_URL= MAILER_DSN=sendgrid://horse@default DSN=app:horse@tcp/shop
    REDIS_URL=redis://:horse@${DB_HOST} PARTNER=f3a9c1d07be24a6f9c CACHE_DSN=horse@cache NODES=cache:6379:0:horse"""
SETTINGS = """DB_HOST=db1 DB_USERNAME=shop DATABASE_URL=mysql://u:${DB_PASSWORD}@h QUEUE=redis://:${DB_PASSWORD}@h
    VITE_KEY=${MAPS_KEY} PASSWORD_MIN_LENGTH=12 TOKEN_URL=https://a.test/token RESET_PASSWORD=true FROM=shop@a.test
    CACHE_KEY=shop LOCK_DSN=flock KEY_FILE=/etc/key GIT_SHA=f3a9c1d07be24a6f9c AUTH_GUARD=web
    COLLATION=utf8mb4_0900_ai_ci"""


@pytest.mark.parametrize("folder", applications(), ids=lambda it: it.name if it else "own")
def test_an_application_keeps_its_values_and_its_credentials_are_encrypted(host, tmp_path, folder):
    if folder:
        credentials = set((folder / "credentials.txt").read_text().split())
    else:
        folder, credentials = tmp_path, {it.partition("=")[0] for it in CREDENTIALS.split()}
        (folder / ".env").write_text("\n".join(["DB_HOST=db1", *CREDENTIALS.split(), *SETTINGS.split()]))
        (folder / "composer.json").write_text("{}")
    is_symfony = (folder / "symfony.lock").exists() or "symfony/dotenv" in (folder / "composer.json").read_text()
    for reader in (it for it in READERS if it.startswith("symfony") == is_symfony):
        environment = f"{folder.name}/{reader}"
        done = host.try_ctl("--json", "env", "import", environment, folder, f"--reader={reader}")
        assert done.returncode == 0, done.stderr
        notes = " ".join(it for it in done.stderr.splitlines() if "reserved, and stay" in it)
        left = notes.replace(",", "").replace(";", "").split()
        assert stored(host, environment) == {k: v for k, v in read(reader, folder).items() if k not in left}
        secrets = {it["name"] for it in json.loads(done.stdout)["variables"] if it["secret"]}
        print("left:", [it for it in left if it.isupper()], "also encrypted:", sorted(secrets - credentials))
        assert not credentials - secrets
        assert folder != tmp_path or secrets == credentials
