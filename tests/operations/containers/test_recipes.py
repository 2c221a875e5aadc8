"""Follows the manual's recipes for Compose and Kubernetes, with a real Laravel."""

import json
import re

import pytest
from features.environments.frameworks import FETCH
from guides import pages
from harness import LONG, ROOT, eventually

from operations.containers.compose import Compose
from operations.containers.database import add_user
from operations.containers.images import CODE, DOTENV, VARIABLES, Server, Shop
from operations.containers.kubernetes import Kubernetes

pytestmark = [pytest.mark.isolated, pytest.mark.fetches(*FETCH)]
PAGES = {
    "compose": "docs/operate/docker.md",
    "kubernetes": "docs/operate/kubernetes.md",
    "troubleshooting": "docs/troubleshooting/containers.md",
}


def blocks(page, *headings):
    """Returns the commands below these headings, without their output."""
    commands = {text for _, language, text in pages.blocks(PAGES[page]) if language == "sh"}
    return [block for heading in headings for block in pages.section(PAGES[page], heading) if block in commands]


def paste(platform, some_blocks, typed=""):
    """Each block must succeed, even if it ends with a list of `&&`."""
    return "".join(platform.shell.run(it, typed=typed) for it in some_blocks)


def run_job(shop, web):
    (shop.shared / "job").unlink(missing_ok=True)
    web.run("php", "artisan", "shop:enqueue")
    return eventually(lambda: shop.result("job"))


def status(member):
    return member.ctl("env", "status", "shop/prod", check=False)


def compose(engine, shop, dotenv=DOTENV, database=None):
    text = (ROOT / "deploy/application/compose.yaml").read_text()
    project = Compose(engine, text, {"shop": shop, "cfgstore": Server(), "mariadb": database})
    if database:
        # Nothing waits for its health, as in a file that was copied from an earlier release.
        project.services["database"] = {"image": "mariadb", "restart": "unless-stopped"}
        add_user(project.create("database"), "shop1", "swordfish")
    (engine.dir / ".env").write_text(dotenv)
    assert not re.search("sudo|systemctl|warning", paste(project, blocks("compose", "Set up the project")))
    return project


def kubernetes(engine, shop, dotenv=DOTENV):
    cluster = Kubernetes(engine, {"shop": shop, "cfgstore": Server()})
    (engine.dir / ".env").write_text(dotenv)
    # test_pages.py imports a Secret, which is the first way.
    paste(cluster, blocks("kubernetes", "Create a cluster") + blocks("kubernetes", "Join pods with a token")[1:])
    eventually(lambda: "tolerated now: 1" in cluster.pods["cfgstore-0"].ctl("cluster", "status"))
    return cluster


def test_compose_survives_a_reboot_and_the_loss_of_its_volumes(world, engine):
    project = compose(engine, shop := Shop(world))
    web = project["php-fpm"]
    assert web.page() == shop.result("migration") == eventually(lambda: shop.result("task")) == "First swordfish"
    assert "permission" in web.ctl("env", "set", "shop/prod", "DB_HOST=elsewhere", check=False)
    paste(project, blocks("compose", "Change a variable", "Save a backup"))
    assert web.page() == run_job(shop, web) == "Shop swordfish" and project["worker"].exits == 0

    running = [it.stop("SIGKILL") for it in list(engine.instances.values()) if it.restarts]
    for instance in running[1:]:
        instance.start()
    assert web.page() == run_job(shop, web) == "Shop swordfish"
    project["store"].start().ctl("env", "set", "shop/prod", "MAIL_FROM_NAME=Later")
    eventually(lambda: web.page() == "Later swordfish")

    for name in list(engine.instances):
        project.remove(name)
    project.volumes.clear()
    (engine.dir / "secrets/token").unlink()
    restore, along, _, *check = blocks("compose", "Restore from a backup")
    paste(project, [restore, along, *check])
    assert project["php-fpm"].page() == "Shop swordfish"


def test_the_status_and_the_log_name_what_keeps_a_worker_on_old_values(world, engine):
    project = compose(engine, Shop(world, without="RUN docker-php-ext-install pcntl"))
    store, own = project["store"], project.services["scheduler"]["environment"] | VARIABLES | {"DB_PASSWORD": "old"}
    project["worker"].container.until("docker-php-ext-install pcntl")
    project.create("scheduler", environment=own, restart="no").container.until("this command does not run")
    project.create("php-fpm", environment=own).container.until("own DB_PASSWORD differs")
    store.ctl("env", "set", "shop/prod", "MAIL_FROM_NAME=Second", "DB_PASSWORD=rotated")
    project["worker"].container.until("lacks pcntl")
    eventually(lambda: all(it in status(store) for it in ("pcntl", "own DB_PASSWORD instead")))


def test_the_demos_file_runs_laravel_with_its_own_key_and_health_check(world, engine):
    shop = Shop(world)
    shop.health = ["false"]
    (shop.code / ".env").write_text(DOTENV)
    (shop.code / ".env.example").write_text(DOTENV.replace("swordfish", ""))
    text = re.sub(r".*ctl apply.*\n", "", (ROOT / "compose.yaml").read_text())
    text = text.replace("./examples/shop:/app", f"{shop.code}:{CODE}").replace("/store", "/var/store")
    project = Compose(engine, text.replace("worker.php", "artisan queue:work"), {"-php": shop})
    project.shell.run("docker compose up -d --wait; docker compose exec -T shop php artisan migrate --force")
    assert run_job(shop, project["shop"]) == "First swordfish"
    project["store"].ctl("env", "set", "shop/dev", "DB_PASSWORD=", "--secret")
    project.create("shop").container.until("the stored DB_PASSWORD is empty, and hides")


def test_kubernetes_follows_changes_and_outlives_its_members(world, engine):
    cluster = kubernetes(engine, shop := Shop(world))
    paste(cluster, blocks("kubernetes", "Save a backup", "Deploy your application"))
    member, web, worker = (cluster.pods[it] for it in ("cfgstore-0", "shop", "shop-worker"))
    eventually(lambda: cluster.passes("shop", "readiness"))
    assert cluster.pods["shop-scheduler"].container.wait() == 0
    assert web.page() == shop.result("task") == run_job(shop, web) == "First swordfish"
    # A worker whose join was slow has started from the exported copy, and restarts once for that.
    member.ctl("env", "status", "shop/prod", "--wait")
    for count, name in enumerate(["Second", "Third"], worker.container.log().count("have changed") + 1):
        member.ctl("env", "set", "shop/prod", f"MAIL_FROM_NAME={name}")
        eventually(lambda count=count: worker.container.log().count("have changed") == count)
        assert run_job(shop, web) == f"{name} swordfish" and worker.exits == 0

    member.ctl("env", "set", "shop/prod", "QUEUE_CONNECTION=misspelt")
    seen = []
    eventually(lambda: seen.append(status(member)) or worker.container.log().count("tries again") > 1, pause=0.2)
    assert not [it for it in seen if not re.search(r"shop-worker\S* +(outdated|unknown)", it)]
    member.ctl("env", "unset", "shop/prod", "QUEUE_CONNECTION")
    member.ctl("env", "status", "shop/prod", "--wait")
    assert worker.exits == 0

    for name in cluster.members:
        cluster.pods[name].stop("SIGKILL")
    assert web.stop("SIGKILL").start().page() == "Third swordfish"
    web, worker = cluster.replace("shop"), cluster.replace("shop-worker")
    assert web.page() == run_job(shop, web) == "First swordfish"

    cluster.lose_members()
    paste(cluster, blocks("kubernetes", "Restore from a backup"))
    member = cluster.pods["cfgstore-0"]
    member.ctl("env", "set", "shop/prod", "MAIL_FROM_NAME=Restored")
    worker.container.until("have changed")
    eventually(lambda: web.page() == run_job(shop, web) == "Restored swordfish")
    assert web.exits == worker.exits == 0


def test_rolling_updates_keep_the_quorum_with_cached_names(world, engine):
    cluster, engine.caches_names = kubernetes(engine, Shop(world)), True
    for name in (3 if LONG else 1) * cluster.members[::-1]:
        cluster.pods[name].stop()
        # Only the two others can commit this, one of which has just been replaced.
        other = cluster.pods[next(it for it in cluster.members if it != name)]
        eventually(lambda other=other: other.ctl("put", "/shop/limit", "2"))
        cluster.replace(name)
        eventually(lambda name=name: cluster.passes(name, "startup"))
        assert not any(cluster.passes(name, "readiness") for _ in range(2))
        engine.expire_names()
        eventually(lambda name=name: cluster.passes(name, "readiness"))

    members = json.loads(other.ctl("cluster", "status", "--json", check=False))["members"]
    idle = next(it["name"] for it in members if it["role"] != "leader")
    cluster.replace(idle)
    eventually(lambda: not cluster.passes(idle, "readiness") and cluster.passes(idle, "readiness", "/readyz"))
    assert "DNS" in cluster.pods[idle].ctl("cluster", "status", check=False)
    assert not cluster.passes(idle, "readiness")


def test_a_member_without_its_volume_says_so_and_joins_again(world, engine):
    cluster, engine.caches_names = kubernetes(engine, Shop(world)), True
    first = cluster.pods["cfgstore-0"]
    first.ctl("put", "/shop/limit", "1")
    first.ctl("backup", "create")
    first.ctl("del", "/shop/limit")
    first.ctl("backup", "restore", "--prefix=/shop/limit", "--yes")

    del cluster.claims["cfgstore-2"]
    empty = cluster.replace("cfgstore-2")
    eventually(lambda: cluster.passes("cfgstore-2", "startup"))
    said = empty.ctl("env", "set", "shop/prod", "A=1", check=False)
    assert "belongs to no cluster" in said and "import" not in said
    assert not cluster.passes("cfgstore-2", "readiness")
    removal, joining = blocks("kubernetes", "Replace a member that has lost its volume")[0].splitlines()
    assert "DNS" in cluster.shell.run(f"{removal}; add cfgstore-2 || true")
    engine.expire_names()
    cluster.shell.run(joining)
    eventually(lambda: cluster.passes("cfgstore-2", "readiness"))
    assert empty.ctl("get", "/shop/limit") == "1\n"
