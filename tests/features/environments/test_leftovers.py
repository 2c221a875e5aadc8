"""After the move, the dotenv files are a second, half-empty source. They must not undo it."""

import os
import shutil

import harness
import pytest
from features.environments.test_links import ENV, PASSWORD, Site
from features.environments.test_writes import refusal, value


@pytest.fixture
def site(world):
    return Site(world)


def test_link_advises_deleting_only_what_is_stored_and_unused(site):
    site.set("PUSH_API_KEY=abc", "VITE_PUSH=${PUSH_API_KEY}", "API_TOKEN=")
    front_end = 'PUSH_API_KEY=abc\nVITE_PUSH="${PUSH_API_KEY}"\n'
    site.write(".env", f"APP_ENV=qa\nHOST=db0\nDB_PASSWORD={PASSWORD}\nAPI_TOKEN=x\n{front_end}")
    site.set("DSN=mysql://shop:x@db")
    site.write(".env.staging", "DB_PASSWORD=other\nDSN=sqlite:///:memory:\n")
    assert "<empty secret>" in site.host.ctl("env", "list", ENV)
    assert "are empty in shop/prod" in site.refusal()
    site.set("API_TOKEN=x")
    said = site.host.try_ctl("env", "link", ENV, site.dir).stderr
    assert ".env still holds API_TOKEN, DB_PASSWORD; you can delete" in said
    assert ".env.staging still holds DB_PASSWORD; the environment has other values" in said
    assert "files for APP_ENV, HOST\n" in said and "-- npm run build" in said


def test_unlink_waits_until_the_files_suffice(site):
    dotenv, cache = site.linked().write(".env", "HOST=db1\n"), site.write("bootstrap/cache/config.php")
    dotenv.chmod(0o644)
    os.utime(cache, (1, 1))
    assert "none for APP_ENV, DB_PASSWORD" in refusal(site.host, "env", "unlink", site.dir)
    site.host.ctl("env", "export", ENV, "-o", dotenv, "--force")
    assert dotenv.stat().st_mode & 0o777 == 0o644
    assert "config:clear" in refusal(site.host, "env", "unlink", site.dir)
    cache.unlink()
    done = site.host.try_ctl("env", "unlink", site.dir)
    assert (done.returncode, done.stderr) == (0, "")


def test_unlink_changes_no_variable(site):
    command = "env", "unlink", site.linked().dir
    assert "DB_PASSWORD" in refusal(site.host, *command)
    for name, text in {"symfony.lock": "", ".env": "APP_ENV=dev"}.items():
        site.write(name, text)
    site.host.ctl("env", "export", ENV, "-o", site.dir / ".env.prod.local")
    assert "none for APP_ENV" in refusal(site.host, *command)
    site.write(".env.local", "APP_ENV=prod")
    site.set("HOST=db2", "DB_PASSWORD=rotated")
    assert "none for DB_PASSWORD, HOST" in refusal(site.host, *command)
    site.host.stop()
    ctl = f"{harness.BUILD}/cfgctl --endpoints=unix://{site.host.dir}/cfgstore.sock --timeout=1"
    assert "--force unlinks" in site.sh(f"{ctl} env unlink . 2>&1", check=False) and ENV in site.links.read_text()


def test_unlink_examines_the_current_release(site):
    site.write("releases/2/.env", "APP_ENV=prod")
    site.write("releases/1/.env.prod", "HOST=git")
    site.write("releases/1/.env.local", "APP_ENV=prod")
    (current := site.dir / "current").symlink_to("releases/1")
    site.links.write_text(f"{site.dir}/releases/* = {ENV}\n")
    said = refusal(site.host, "env", "unlink", current)
    assert "releases/1 have" in said and "--restore-files" in said
    values = f"'APP_ENV' => 'prod', 'HOST' => 'db1', 'DB_PASSWORD' => '{PASSWORD}', 'URL' => 'db1/{PASSWORD}'"
    site.write("current/.env.local.php", f"<?php return [{values}];")
    done = site.host.try_ctl("env", "unlink", current)
    assert done.returncode == 0 and "reload php-fpm" in done.stderr


@pytest.mark.root
def test_unlink_needs_files_that_the_application_can_read(site):
    site.linked().world.dir.chmod(0o755)
    shutil.chown(site.dir, "nobody")
    for name in ".env", ".env.backup":
        site.host.ctl("env", "export", ENV, "-o", site.dir / name)
    assert f"(user nobody) cannot read {site.dir}/.env;" in refusal(site.host, "env", "unlink", site.dir)
    shutil.chown(site.dir / ".env", "nobody")
    site.host.ctl("env", "unlink", site.dir)


def test_a_link_overrides_no_other_application_and_no_setting_of_apache(site):
    site.page.unlink()
    for folder in "sites/staging", "releases/1/blog", "vendor/a/b", "releases/1":
        site.write(f"{folder}/artisan")
        site.write(f"{folder}/.env", "HOST=db1")
    site.write("frontend/.env", "HOST=localhost")
    site.write("public/.htaccess", 'SetEnv APP_ENV prod\n# SetEnv URL a\n\tsetenv  HOST "db 2"\nSetEnv OWN 1')
    inner, said = site.dir / "sites/staging", site.refusal()
    assert f"applications in {inner};" in said and ".htaccess sets for HOST;" in said
    site.set("HOST=db 2")
    site.host.ctl("env", "import", "shop/staging", inner)
    site.links.write_text(f"{inner} = shop/staging\n")
    assert "1/blog; each keeps" in site.host.try_ctl("env", "link", ENV, site.dir).stderr
    assert f"would get {ENV}" in refusal(site.host, "env", "unlink", inner)


def test_symfonys_defaults_and_dump_replace_nothing(site):
    site.write("bin/console")
    site.write(".env", "HOST=localhost\nURL=${HOST}/${DB_PASSWORD}\nNEW=1\n")
    site.write(".env.local.php", "<?php return ['NEW' => '1', 'HOST' => 'localhost', 'URL' => 'db1/'];")
    site.host.ctl("env", "import", ENV, site.dir, "--overwrite")
    assert (value(site.host, "URL"), value(site.host, "NEW")) == (f"db1/{PASSWORD}", "1")


def test_overwrite_settles_only_conflicts(site):
    command = "env", "import", ENV, site.dir
    site.write(".env", f"HOST=db1\nDB_PASSWORD={PASSWORD}\n")
    site.host.ctl(*command)
    site.set("HOST=db2", "DB_PASSWORD=rotated")
    site.write(".env", f"HOST=db3\nDB_PASSWORD={PASSWORD}\n")
    assert "both changed: HOST\n" in refusal(site.host, *command)
    site.host.ctl(*command, "--overwrite")
    assert value(site.host, "URL") == "db3/rotated"
    assert "not be meant" in refusal(site.host, "env", "import", ENV, "-", stdin="APP_ENV=staging")
    site.links.write_text(f"{site.dir} = shop/staging\n")
    assert "is linked to shop/staging" in refusal(site.host, *command)


def test_a_proposed_import_counts_once_it_is_published(site):
    command = "env", "import", ENV, site.dir, "--propose", "--comment", "why"
    site.write(".env", "LIMIT=1\n")
    site.host.ctl(*command)
    site.host.ctl("change", "discard", 1)
    assert "change set 2" in site.host.ctl(*command)
    site.host.ctl("change", "publish", 2)
    site.set("LIMIT=2")
    assert "edited in the store" in site.host.ctl(*command)


def test_a_password_must_fit_the_url_that_has_it(site):
    site.set("DATABASE_URL=mysql://shop:${DB_PASSWORD}@db/shop")
    assert "in a URL" in refusal(site.host, "env", "set", ENV, "DB_PASSWORD", stdin="a/b")
    site.set("DB_PASSWORD=a/b", "--literal")
