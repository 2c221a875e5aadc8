"""`cfgctl env import`, `export` and `run`, and what the documents of cfgstore.env say about them."""

import itertools
import json
import os

import harness
import pytest

PASSWORD, NUMBERS = "correcthorse", itertools.count()
URL = "URL=mysql://app:${DB_PASSWORD}@db\n"


class Shop:
    def __init__(self, host, folder):
        self.host, self.dir, self.name = host, folder, f"shop{next(NUMBERS)}/prod"

    def write(self, files):
        for name, text in files.items():
            (self.dir / name).parent.mkdir(parents=True, exist_ok=True)
            (self.dir / name).write_text(text)

    def ctl(self, *arguments, code=0):
        done = self.host.try_ctl(*arguments, cwd=self.dir)
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr

    def env(self, command, *arguments, code=0):
        return self.ctl("env", command, self.name, *arguments, code=code).strip()

    def load(self, files, *options, code=0):
        self.write(files)
        said = self.env("import", *options, code=code)
        assert PASSWORD not in said
        assert all((self.dir / name).read_text() == text for name, text in files.items())
        assert PASSWORD not in self.host.try_ctl("get", "--prefix", f"/{self.name}/env/").stdout
        return said


@pytest.fixture(scope="module")
def host(shared_world):
    return shared_world.store()


@pytest.fixture
def shop(host, tmp_path):
    return Shop(host, tmp_path)


def test_references_follow_and_deleting_the_secrets_changes_nothing(shop):
    text = "EARLY=${DB_PASSWORD}\n%s\n" + URL
    said = shop.load({"artisan": "", ".env": text % f"DB_PASSWORD={PASSWORD}"})
    assert f"env link {shop.name} {shop.dir}" in said and "env recovery-key" in said
    for line in "DB_PASSWORD=", "DB_PASSWORD=null", "":
        assert "nothing to change" in shop.load({".env": text % line})
    shop.load({".env": text % "NEW=${DB_PASSWORD}!"})
    shop.env("set", "DB_PASSWORD=next")
    assert [shop.env("get", it) for it in ("URL", "NEW", "EARLY")] == ["mysql://app:next@db", "next!", "${DB_PASSWORD}"]


@pytest.mark.parametrize(("reader", "password"), [("symfony", PASSWORD), ("symfony-legacy", "default")])
def test_a_checkout_without_the_local_file_keeps_production(shop, reader, password):
    shop.write({".env": f"APP_ENV=dev\nDB_PASSWORD=default\n{URL}", ".env.dev": "TOOLBAR=1", ".env.prod": "LEVEL=1"})
    assert "--reader" in shop.load({".env.local": f"APP_ENV=prod\nDB_PASSWORD={PASSWORD}"}, code=2)
    shop.load({}, "--reader", reader)
    (shop.dir / ".env.local").unlink()
    assert "nothing to change" in shop.load({"symfony.lock": ""})
    shop.load({".env.prod": "LEVEL=2"})
    assert [shop.env("get", it) for it in ("URL", "LEVEL")] == [f"mysql://app:{password}@db", "2"]


@pytest.mark.parametrize(("marker", "name"), [("bin/console", "prod"), ("artisan", "production")])
def test_the_app_env_of_a_pool_must_be_named_once(shop, marker, name):
    assert "--app-env" in shop.load({marker: "", ".env": "APP_ENV=dev\nA=1", f".env.{name}": "A=2"}, code=2)
    shop.load({}, "--app-env", name)
    assert "nothing to change" in shop.load({})
    assert [shop.env("get", it) for it in ("APP_ENV", "A")] == [name, "2"]


def test_a_laptops_files_do_not_replace_production(shop):
    shop.load({".env": "A=1", ".env.local": "APP_ENV=prod"})
    assert "nothing to change" in shop.load({".env.local.php": "<?php return ['APP_ENV' => 'dev', 'A' => '2'];"})
    assert "--app-env" in shop.load({".env.local": "APP_ENV=dev\nA=2"}, code=2)


def test_a_dump_keeps_the_references_of_its_sources(shop):
    dump = f"<?php return ['DB_PASSWORD' => '{PASSWORD}', 'URL' => 'mysql://app:{PASSWORD}@db'];"
    shop.load({".env": f"DB_PASSWORD=\n{URL}", ".env.local.php": dump})
    assert "${DB_PASSWORD}" in shop.env("get", "URL", "--unresolved")


def dump_of(**values):
    return "<?php return [" + "".join(f"'{name}' => '{it}'," for name, it in values.items()) + "];"


@pytest.mark.parametrize("reader", ["symfony", "symfony-legacy"])
def test_a_dump_does_not_freeze_what_stays_in_the_file(shop, reader):
    text = "DB_PASSWORD=\nVAULT=old\nA=${DB_PASSWORD}${PATH}\nB=${A}\nC=x${VAULT}\nD=$(id)"
    dump = dump_of(APP_ENV="prod", DB_PASSWORD=PASSWORD, VAULT="old", A=f"{PASSWORD}/", B="b", C="xold", D="root")
    shop.write({".env": text, ".env.local.php": dump, "config/secrets/prod/prod.VAULT.7fc562.php": ""})
    said = shop.load({}, "--reader", reader)
    assert "stay in the file: A, B, C, D;" in said and "their resolved text: A;" in said
    assert "nothing to change" in shop.load({}, "--reader", reader)
    assert shop.env("export").split() == ["APP_ENV=prod", f"DB_PASSWORD={PASSWORD}"]


@pytest.mark.parametrize(("line", "password", "path"), [
    ("A=${DB_PASSWORD}${ONLY_AT_BUILD}", "abc", "."), ("A=edited${DB_PASSWORD}", "abc", "."),
    ("", PASSWORD, "."), ("", PASSWORD, ".env.local.php"),
])
def test_a_secret_that_a_dump_has_resolved_is_encrypted_and_named(shop, line, password, path):
    dump = dump_of(APP_ENV="prod", DB_PASSWORD=password, A=f"-p{password}", B="other")
    said = shop.load({".env": line, ".env.local.php": dump}, path)
    assert said.count("encrypted") == 2 and "in that text: A;" in said
    assert shop.env("get", "A") == f"-p{password}"


def test_a_stored_line_that_gains_an_outside_reference_says_how_to_use_it(shop):
    shop.load({".env": "POOL=dev\nA=1", ".env.local": "APP_ENV=prod"}, "--except=POOL")
    assert "outrank them: A; run `cfgctl env unset`" in shop.load({".env": "POOL=dev\nA=${PATH}"})
    assert "--except A" in shop.load({".env": "POOL=dev\nA=${POOL}"}, code=2)
    shop.env("unset", "A")
    assert "nothing to change" in shop.load({}, "--except=A", "--strict")


@pytest.mark.parametrize("later", "23")
def test_the_earlier_of_two_proposals_counts_as_imported(shop, later):
    shop.load({".env": "A=1", ".env.local": "APP_ENV=prod"})
    first, _ = (shop.load({".env": f"A={it}"}, "--propose", "--comment=why") for it in ("2", later))
    shop.ctl("change", "publish", first.split("change set ")[1].split()[0])
    shop.load({".env": "A=1"})
    assert shop.env("get", "A") == "1"


def test_an_edit_after_the_earlier_of_two_proposals_stays_an_edit(shop):
    shop.load({".env": "A=1", ".env.local": "APP_ENV=prod"})
    first, _ = (shop.load({".env": f"A={it}"}, "--propose", "--comment=why") for it in "23")
    shop.ctl("change", "publish", first.split("change set ")[1].split()[0])
    shop.env("set", "A=own", "--yes")
    shop.load({".env": "A=1"})
    assert shop.env("get", "A") == "own"


@pytest.mark.parametrize("default", ["dev", "live"])
def test_the_earlier_of_two_proposals_keeps_its_own_precedence(shop, default):
    propose = "--propose", "--comment=why"
    shop.load({".env": "B=1", ".env.local": "APP_ENV=prod"})
    first = shop.load({".env": f"A={default}", ".env.local": "APP_ENV=prod\nA=live"}, *propose)
    shop.load({".env.local": "APP_ENV=prod"}, *propose)
    shop.ctl("change", "publish", first.split("change set ")[1].split()[0])
    shop.load({".env": "A=dev"})
    assert shop.env("get", "A") == "live"


def test_a_schema_that_refuses_a_secret_names_the_encryption(shop):
    shop.load({".env": "A=1", ".env.local": "APP_ENV=prod", "schema.json": '{"type": "string"}'})
    shop.ctl("schema", "bind", f"/{shop.name}/env/DB_PASSWORD", "schema.json")
    refused = shop.host.try_ctl("env", "set", shop.name, f"DB_PASSWORD={PASSWORD}")
    assert refused.returncode and "the value is encrypted" in refused.stderr


def test_a_copy_follows_the_committed_file_of_its_app_env(shop):
    shop.load({".env": "B=dev", ".env.prod": "A=1\nB=1\nC=1", ".env.local": "APP_ENV=prod"})
    shop.env("copy", f"{shop.name}2")
    shop.name += "2"
    shop.env("set", "C=own", "--yes")
    shop.load({".env.prod": "A=2\nC=1"}, "--strict")
    assert [shop.env("get", it) for it in "ABC"] == ["2", "1", "own"]


def test_a_stale_dump_replaces_nothing(shop):
    shop.load({".env": "A=old\nB=old", ".env.local": "APP_ENV=prod\nA=live"})
    dump = "<?php return ['APP_ENV' => 'prod', 'A' => 'old', 'B' => 'old'];"
    shop.load({".env": "A=new\nB=new", ".env.local": "", ".env.local.php": dump}, "--strict")
    os.utime(shop.dir / ".env.local.php", (0, 0))
    assert "dump-env" in shop.load({".env": "A=new\nC=new"})
    assert shop.env("export").split() == ["A=live", "APP_ENV=prod", "B=new"]


def test_what_one_import_left_out_gets_no_default_from_the_next(shop):
    defaults = "POOL=dev\nUSES=${POOL}\nOWN=dev\nHTTP_A=dev\nHTTP_B=dev\n"
    shop.load({".env": defaults, ".env.local": "APP_ENV=prod\nOWN=${PATH}\nHTTP_A=live"}, "--except=POOL,LATER")
    shop.env("allow", "HTTP_A", "HTTP_B")
    assert shop.load({".env": f"{defaults}LATER=dev", ".env.local": ""}, "--overwrite").count("left out") == 5
    shop.env("set", "POOL=")
    shop.load({".env.local": "HTTP_A=live"})
    assert shop.env("export").split() == ["APP_ENV=prod", "HTTP_A=live", "HTTP_B=dev", "POOL="]
    for first, code in (0, 0), (600, 2):
        shop.load({}, "--except", ",".join(f"V{first + it}" for it in range(600)), code=code)


def test_a_default_that_was_once_equal_replaces_nothing(shop):
    shop.ctl("put", f"/{shop.name}/env", '{"DOCUMENT": "live"}')
    shop.load({".env": "LOCAL=live\nDOCUMENT=live\nEDITED=dev", ".env.local": "APP_ENV=prod\nLOCAL=live"})
    shop.env("set", "EDITED=live", "ADDED=live")
    text = "LOCAL=live\nDOCUMENT=live\nEDITED=live\nADDED=live"
    assert "nothing to change" in shop.load({".env": text, ".env.local": ""})
    assert "both changed: EDITED\n" in shop.load({".env": text.replace("live", "laptop")}, code=4)
    assert "nothing to change" in shop.load({}, "--except=EDITED")


def test_a_copy_is_imported_like_its_source(shop):
    defaults = "POOL=dev\nLOCAL=dev\nEDITED=dev\nSHARED=dev\n"
    shop.load({".env": defaults, ".env.local": "APP_ENV=prod\nLOCAL=live"}, "--except=POOL")
    shop.env("set", "EDITED=live")
    shop.env("copy", f"{shop.name}2")
    shop.name += "2"
    shop.load({".env": defaults.replace("dev", "next"), ".env.local": ""}, "--strict")
    assert shop.env("export").split() == ["APP_ENV=prod", "EDITED=live", "LOCAL=live", "SHARED=next"]


@pytest.mark.parametrize("vault", ["prod", "staging"])
def test_a_decrypted_vault_stays_with_symfony(shop, vault):
    shop.write({f"config/secrets/{vault}/{vault}.{it}.7fc562.php": "" for it in "AC"})
    shop.write({"config/secrets/dev/dev.B.7fc562.php": "", ".env.prod.local": "A=1\nB=2"})
    assert "not imported: A;" in shop.load({".env": "", ".env.local": "APP_ENV=prod\nC=3"})
    assert shop.env("export").split() == ["APP_ENV=prod", "B=2", "C=3"]
    assert "vault for B, C;" in shop.load({f"config/secrets/{vault}/{vault}.B.7fc562.php": ""}, "--strict")


def test_a_password_in_a_query_is_encrypted(shop):
    text = f"A=redis://r?auth={PASSWORD}\nB=tcp://r?db=1&auth[]={PASSWORD}\nC=redis://r?auth=${{A}}&author=me"
    assert shop.load({".env": text}).count("encrypted") == 2


def test_an_edit_is_encrypted_on_request_and_its_copies_are_named(shop):
    shop.load({".env": "LOGIN=old"})
    shop.env("set", f"LOGIN={PASSWORD}")
    assert "stay in plaintext" in shop.env("import", "--secret=LOGIN", "--except=LOGIN", code=2)
    shop.write({".env": "A=1"})
    assert "stay in plaintext" in shop.env("import", "--secret=LOGIN", code=2)
    said = shop.load({".env": "LOGIN=old"}, "--secret=LOGIN")
    assert "has a copy" in said and "redact" not in said
    assert shop.env("get", "LOGIN") == PASSWORD
    assert "add --secret LOGIN" in shop.env("export")


def test_a_copy_of_a_secret_is_encrypted(shop):
    shop.load({".env": f"TOKEN={PASSWORD}\nA=${{TOKEN}}\nB=${{A}}\nA=1\nTOKEN=x\nC={PASSWORD}"}, "--secret=C")
    assert shop.env("get", "B") == PASSWORD
    shop.load({".env": f"C={PASSWORD}\nD=${{C}}\nC=x"})
    assert shop.env("get", "D") == PASSWORD
    shop.load({}, "--secret=MISSPELT", code=2)


def test_what_cannot_move_stays_and_is_named(shop):
    text = "APP_ENV=prod\nHTTP_WAIT=3\nA=$HTTP_WAIT\nRUNS=$(touch ran)\nUSES=$RUNS\nBIN=$PATH\nMY-NAME=1\nOWN=1"
    shop.load({"symfony.lock": "", ".env": text}, "--strict", code=2)
    said = shop.load({}, "--except=OWN")
    assert all(f"stay in the file: {it};" in said for it in ("HTTP_WAIT", "BIN, RUNS, USES", "MY-NAME"))
    assert shop.env("export") == "A=3\nAPP_ENV=prod" and not (shop.dir / "ran").exists()


def test_other_sources_of_values_are_named(shop):
    others = "bootstrap/cache/config.php", ".env.prod", "config/secrets/prod/prod.A.7fc562.php", "artisan"
    shop.write(dict.fromkeys(others, ""))
    os.utime(shop.dir / others[0], (0, 0))
    said = shop.load({".env": "APP_ENV=prod\nAPP_DEBUG=true"})
    assert all(it in said for it in (*others[:2], "vault", "APP_DEBUG is on"))


@pytest.mark.parametrize("text", [
    "A='%s", "A=x${%s}", "A=x$%s", "A=1\n%s", "A=\nB=${A:?%s}",
    "A=%s\n" + "A=${A}${A}\n" * 40, "A=%s\n" + "B=\n" * 2000,
], ids=range(7))
def test_a_bad_file_creates_nothing_and_shows_no_secret(shop, text):
    shop.load({"app.env": text % PASSWORD}, "app.env", code=2)
    assert shop.name not in shop.ctl("env", "list")


def test_an_export_is_private_and_whole(shop):
    shop.load({".env": f"DB_PASSWORD={PASSWORD}\n{URL}"})
    assert 'DB_PASSWORD=\nURL="mysql://app:${DB_PASSWORD}@db"' in shop.env("export", "--without-secrets")
    assert "--force" in shop.env("export", "-o", ".env", code=2)
    shop.env("export", "-o", ".env", "--force")
    assert "nothing to change" in shop.load({})
    shop.host.ctl("env", "export", shop.name, "-o", shop.dir / "new")
    assert (shop.dir / "new").stat().st_mode & 0o077 == 0
    shop.env("set", r"ODD=it's C:\new")
    assert "ODD" in shop.env("export", "-o", "other", code=2) and not (shop.dir / "other").exists()


def test_an_export_deletes_no_line_that_stayed_in_the_file(shop):
    text = f'A=1\nexport HTTP_KEY="a\n{PASSWORD}=\n"\nBIN=${{PATH}}\nMY-NAME=1\nOWN=1\n'
    shop.load({"artisan": "", ".env": text}, "--except=OWN")
    for options in [], ["--force"]:
        assert "lacks: BIN, HTTP_KEY, MY-NAME, OWN\n" in shop.env("export", "-o", ".env", *options, code=2)
    assert (shop.dir / ".env").read_text() == text
    shop.write({".env": "OWN='1"})
    assert "not a valid" in shop.env("export", "-o", ".env", "--force", code=2)


@pytest.fixture
def documents(shop):
    prefix = f"/{shop.name}/"
    shop.ctl("--keyring=keys", "keys", "new", "--id=a", f"--pattern={prefix}secret/*")
    shop.ctl("--keyring=keys", "put", f"{prefix}secret/env", json.dumps({"PHRASE": PASSWORD}))
    shop.ctl("put", f"{prefix}env", json.dumps({"PHRASE": "", "db.port": 1, "HOSTS": "[1]"}))
    return prefix


def test_documents_are_converted_and_stay(shop, documents):
    assert "--keyring" in shop.load({".env": "HOSTS=old\nA=${PHRASE}"}, code=10)
    shop.load({}, "--keyring=keys")
    assert "nothing to change" in shop.load({})
    assert [shop.env("get", it) for it in ("A", "db.port", "db_port", "HOSTS")] == [PASSWORD, "1", "1", "[1]"]
    assert "cfgctl env set" in shop.ctl("--keyring=keys", "set", f"{documents}secret/env.PHRASE", "x", "--yes")


def test_documents_deliver_their_variables_or_warn(shop, documents):
    assert f"set {documents}env.HOSTS" in shop.ctl("set", f"{documents}env/HOSTS", "1", "--strict", code=2)
    shop.ctl("set", f"{documents}env.HOSTS", "[1, 2]")
    settings = f"cfgstore.env={documents}env", "cfgstore.env_allow=db_port,HOSTS,PHRASE"
    assert shop.host.php("echo getenv('db.port'), getenv('HOSTS');", *settings) == "1[1, 2]"
    for command in ["exec", "--dry-run"], ["export", "--dotenv", "-o", "out.env"]:
        said = shop.ctl("--keyring=keys", *command, "--prefix", documents)
        assert f"{documents}secret/env" in said and "cfgctl env" in said
    shop.write({".env": f"DB_PASSWORD=x\n{URL}"})
    assert "references in URL" in shop.ctl("apply", "-f", ".env", "--prefix", documents, "--overwrite")


def test_exec_passes_its_keyring_to_php(shop, documents):
    php = shop.host.php_command(f"chdir('/'); echo (new Cfgstore\\Client())->get('{documents}secret/env.PHRASE');")
    assert shop.ctl("--keyring=keys", "exec", "--pass-keyring", "--env", f"{documents}env", "--", *php) == PASSWORD


@pytest.mark.parametrize(("name", "text", "reader"), [
    ("a.ini.php", '; <?php exit; ?> x\n[db]\nhost = "a"\nall[] = 1\n', "parse_ini_file($f, true, INI_SCANNER_TYPED)"),
    ("a.php", "<?php die; ?>\nhost = a\n", "parse_ini_file($f)"),
    ("a.php", "<?php final class C { public $a = 'x', $b; /* c */ var $c = [1]; private $d = 1; public ?int $e; }",
     "(require $f) ? new C : 0"),
    ("a.env", 'A=1\nB="${A:?is needed}2"', "['A' => '1', 'B' => exec(\". ./$f; echo \\$B\")]"),
])
def test_other_files_are_applied_as_their_usual_reader_reads_them(shop, name, text, reader):
    shop.write({name: text})
    shop.ctl("apply", "-f", name, "--prefix", f"/{shop.name}/")
    theirs = harness.run("php", "-n", "-r", f"$f = '{name}'; echo json_encode({reader});", cwd=shop.dir).stdout
    assert json.loads(shop.ctl("get", f"/{shop.name}/{name[:-4]}")) == json.loads(theirs)


def test_run_follows_changes_and_works_in_an_outage(world):
    shop = Shop(world.store(), world.dir)
    shop.load({".env": f"DB_PASSWORD={PASSWORD}\n{URL}"})
    shop.ctl("put", f"/{shop.name}/colour", "red")
    assert shop.host.ctl("exec", "--prefix", f"/{shop.name}/", "--dry-run") == "COLOUR\n"
    shop.env("run", "--", "sh", "-c", "exit 7", code=7)
    run = harness.BUILD / "cfgctl", "--no-start", "env", "run", shop.name
    worker = world.spawn(*run, "--watch", "--", "sh", "-c", "echo $URL; exec sleep 600", env=shop.host.env())
    harness.eventually(lambda: f":{PASSWORD}@" in worker.log())
    shop.env("set", "DB_PASSWORD=next")
    harness.eventually(lambda: ":next@" in worker.log())
    shop.host.kill()
    late = harness.run(*run, "--timeout=0.5", "--", "printenv", "URL", env=shop.host.env())
    assert late.stdout == "mysql://app:next@db\n" and "this host's copy" in late.stderr


def test_without_a_hosts_key_secrets_need_the_permission_to_reveal(world):
    url = f"http://127.0.0.1:{harness.free_port()}"
    shop = Shop(world.store("--bcrypt-cost=4", "--listen-client-urls", url), world.dir)
    shop.load({".env": f"DB_PASSWORD={PASSWORD}\n{URL}"})
    shop.host.enable_auth({"ci": {f"/{shop.name}/": "readwrite"}})

    def remote(user, command, *arguments):
        ctl = harness.BUILD / "cfgctl", f"--endpoints={url}", "--timeout=60", *world.login(user)
        return harness.run(*ctl, "env", command, shop.name, *arguments, check=False, cwd=world.dir)

    for command in ["run", "--", "printenv", "URL"], ["export"]:
        refused = remote("ci", *command)
        assert refused.returncode and not refused.stdout and "--reveal" in refused.stderr
        assert PASSWORD in remote("root", *command).stdout
    shop.write({".env": f"{URL}A=1"})
    remote("ci", "import")
    assert "A=1" in remote("ci", "export", "--without-secrets").stdout
