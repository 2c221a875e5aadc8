"""Compares the reader for Compose with the real `docker-compose config`."""

import json
import random

import pytest
from harness import FOREIGN, LONG, ROOT, run

COMPOSE = FOREIGN / "compose-5/bin/docker-compose"
PARTS = [*"ab #'\"\\${}:=\t\nné", " #", "$$", "$B", "${B}", "${C:-c d}", "${E:-e}", "${B:?x}", "\\$", '\\"', "\\'"]
USUAL = ["Xk3#9vLq", "a b # c", "'a$b # c'", '"${B}:\\n\\$1"', "pa$$word", "50$", '"two\nlines"', "", "C:\\new\\"]


def config(*arguments):
    if not COMPOSE.exists():
        pytest.skip("Compose comes from conda-forge; install micromamba")
    done = run(COMPOSE, *arguments, "config", "--format=json")
    return json.loads(done.stdout.replace("$$", "$"))["services"]


def test_a_file_has_the_values_of_compose_or_is_refused_with_its_line(world):
    store, choose, expected = world.store(), random.Random(1), {}
    quotes = ["", "'", '"'] * (40 if LONG else 6)
    odd = [it + "".join(choose.choices(PARTS, k=choose.randint(1, 5))) + it for it in quotes]
    for number, value in enumerate(USUAL + odd):
        file, name = world.dir / f"read{number}", f"e{number}"
        file.write_text(f"B=bee\nE=\n{choose.choice(['A=', 'export A = ', 'A: '])}{value}\n")
        done = store.try_ctl("env", "import", name, file, "--reader=compose")
        if done.returncode:
            assert value not in USUAL and "line " in done.stderr, (value, done.stderr)
            continue
        export = "env", "export", name, "--reader=compose"
        store.ctl(*export, "-o", world.dir / f"written{number}")
        expected[file.name] = expected[f"written{number}"] = json.loads(store.ctl(*export, "--json"))["variables"]
    services = {it: {"image": "x", "env_file": it} for it in expected}
    (world.dir / "compose.yaml").write_text(json.dumps({"name": "x", "services": services}))
    assert {name: it["environment"] for name, it in config("-f", world.dir / "compose.yaml").items()} == expected
    assert len(expected) > len(odd)


@pytest.mark.parametrize(("file", "program"), [("compose.yaml", "sh"), ("deploy/application/compose.yaml", "php")])
def test_compose_accepts_the_recipe(file, program):
    assert config("-f", ROOT / file)["worker"]["command"][0] == program


@pytest.mark.parametrize("service", ["{env_file: .env}", "{env_file: [{path: ./.env}]}", "{<<: *common}"])
def test_an_import_warns_of_the_difference_and_setup_chooses_the_reader(world, service):
    store, app = world.store(), world.dir / "app"
    app.mkdir()
    (app / "artisan").touch()
    (app / ".env").write_text("TITLE=Shop\nDB_PASSWORD=Xk3#9vLq\n")
    (app / "docker-compose.prod.yml").write_text(f"x-a: &common {{env_file: [.env]}}\nservices:\n  app: {service}\n")
    done = store.try_ctl("env", "import", "shop/prod", app)
    assert done.returncode == 0 and "reads DB_PASSWORD differently" in done.stderr and "Xk3" not in done.stderr
    assert store.ctl("env", "get", "shop/prod", "DB_PASSWORD") == "Xk3\n"
    plan = json.loads(store.ctl("env", "setup", "blog/prod", app, "--dry-run", "--json", "--no-check"))
    assert plan["reader"] == "compose"


def test_an_import_finds_the_compose_file_above_a_folder(world):
    (world.dir / "docker").mkdir()
    (world.dir / "docker/app.env").write_text("TITLE=ab$$cd\n")
    (world.dir / "compose.yaml").write_text("services: {app: {env_file: docker/app.env}}")
    done = world.store().try_ctl("env", "import", "shop/prod", world.dir / "docker/app.env", "--reader=laravel")
    assert "reads TITLE differently" in done.stderr
