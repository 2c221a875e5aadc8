"""Pastes a deployment, a rotation, a restore and an upgrade for Compose and Kubernetes, beside a real MariaDB."""

import copy
from concurrent.futures import ThreadPoolExecutor

import pytest
from features.environments.frameworks import FETCH
from guides.pages import inline
from harness import eventually

from operations.containers.database import LOGIN, MariaDb, add_user, query
from operations.containers.engine import Instance
from operations.containers.images import Server, Shop
from operations.containers.test_recipes import PAGES, blocks, compose, kubernetes, paste, run_job

pytestmark = [pytest.mark.isolated, pytest.mark.fetches(*FETCH)]
DOTENV = f"APP_ENV=production\nMAIL_FROM_NAME=First\n{LOGIN}"
PASSWORD = 'Xk3#9$v "Lq'
# The backup has neither of these. The name is the imported one again, which a single import would not bring back.
NEWEST, OF_BACKUP = f"First {PASSWORD}", "Second swordfish"


def on_compose(world, engine):
    return compose(engine, shop := Shop(world), DOTENV, MariaDb(world)), shop


def on_kubernetes(world, engine):
    image = MariaDb(world)
    database = Instance(engine, "database", image, image.entrypoint + image.command)
    cluster = kubernetes(engine, shop := Shop(world), DOTENV)
    add_user(database, "shop1", "swordfish")
    paste(cluster, blocks("kubernetes", "Deploy your application"))
    return cluster, shop


def rotate_after_the_last_backup(platform, page, member, backup):
    database = platform.engine.instances["database"]
    member.ctl("env", "set", "shop/prod", "MAIL_FROM_NAME=Second")
    paste(platform, blocks(page, "Save a backup"))
    earlier = backup.read_bytes()
    member.ctl("env", "set", "shop/prod", "MAIL_FROM_NAME=First")
    add_user(database, "shop2", PASSWORD)
    change, *others = blocks(page, "Rotate a database password")
    paste(platform, [change], typed=f"{PASSWORD}\n")
    paste(platform, others)
    query(database, "DROP USER shop1")
    assert backup.read_bytes() != earlier
    backup.write_bytes(earlier)


def beside_a_job(project, shop, steps):
    """The new php-fpm must serve while the old worker still has its job."""
    web, hold = project["php-fpm"], shop.shared / "job.hold"
    (shop.shared / "job").unlink(missing_ok=True)
    hold.touch()
    web.run("php", "artisan", "shop:enqueue")
    eventually((shop.shared / "job").exists)
    with ThreadPoolExecutor(1) as thread:
        pasting = thread.submit(paste, project, steps)
        try:
            eventually(lambda: pasting.done() or project["php-fpm"] is not web, "a new php-fpm")
            page = project["php-fpm"].page()
        finally:
            hold.unlink()
        pasting.result()
    assert project["php-fpm"] is not web and shop.result("job") == page
    return page


def test_compose_deploys_beside_a_job_and_restores_a_rotated_password(world, engine):
    project, shop = on_compose(world, engine)
    database, project.images["shop"] = project["database"], copy.copy(shop)
    assert beside_a_job(project, shop, blocks("compose", "Deploy your application")) == "First swordfish"
    assert {project[it].image for it in ("php-fpm", "worker", "scheduler")} == {project.images["shop"]}

    rotate_after_the_last_backup(project, "compose", project["store"], engine.dir / "secrets/backup.tar.gz")
    project.remove("store", "store", "backups")
    assert beside_a_job(project, shop, blocks("compose", "Restore from a backup")) == NEWEST
    assert run_job(shop, project["php-fpm"]) == NEWEST
    project["store"].ctl("env", "status", "shop/prod", "--wait")
    assert project["database"] is database


def test_compose_keeps_a_password_in_new_containers_until_somebody_chooses(world, engine):
    project, shop = on_compose(world, engine)
    rotate_after_the_last_backup(project, "compose", project["store"], engine.dir / "secrets/backup.tar.gz")
    project.remove("store", "store", "backups")
    restore, along, _, recreate, _ = blocks("compose", "Restore from a backup")
    paste(project, [restore, along, recreate])
    assert project["php-fpm"].page() == run_job(shop, project["php-fpm"]) == NEWEST
    add_user(project["database"], "shop1", "swordfish")
    project["store"].ctl("env", "set", "shop/prod", "--variables=backup")
    eventually(lambda: project["php-fpm"].page() == OF_BACKUP)


def test_compose_restores_from_the_volumes_that_are_left(world, engine):
    project, shop = on_compose(world, engine)
    rotate_after_the_last_backup(project, "compose", project["store"], engine.dir / "secrets/backup.tar.gz")
    project.remove("store", "store")
    for name in "php-fpm", "worker", "scheduler":
        project.remove(name)
    restore, along, choose, *check = blocks("compose", "Restore from a backup")
    paste(project, [restore.replace("restore /tmp/backup", "restore")])
    assert project["store"].ctl("env", "get", "shop/prod", "DB_USERNAME") == "shop2\n"
    choose = choose.replace("exec -T php-fpm", inline(PAGES["troubleshooting"], "run --rm --no-deps"))
    paste(project, [along, choose, *check])
    assert project["php-fpm"].page() == run_job(shop, project["php-fpm"]) == NEWEST


@pytest.mark.long
def test_compose_upgrades_the_store_and_then_the_application(world, engine):
    project, shop = on_compose(world, engine)
    project.images |= {"cfgstore": Server(), "shop": copy.copy(shop)}
    assert beside_a_job(project, shop, blocks("compose", "Upgrade cfgstore")) == "First swordfish"
    assert [project[it].image for it in ("store", "worker")] == [project.images[it] for it in ("cfgstore", "shop")]


def test_kubernetes_restores_a_rotated_password(world, engine):
    cluster, shop = on_kubernetes(world, engine)
    secret, web = cluster.secrets / "shop-copy/copy", cluster.pods["shop"]
    outdated = secret.read_text()
    rotate_after_the_last_backup(cluster, "kubernetes", cluster.pods["cfgstore-0"], engine.dir / "backup.tar.gz")
    assert "shop2" in secret.read_text()
    cluster.lose_members()
    restore, add, choose, check = blocks("kubernetes", "Restore from a backup")
    paste(cluster, [restore, add])
    eventually(lambda: "--variables=backup" in cluster.shell.run("ctl env status shop/prod 2>&1 || true"))
    assert web.page() == NEWEST
    assert cluster.shell.run("ctl env export shop/prod --outage-copy || echo refused").endswith("refused\n")
    cluster.replace("shop-worker").container.until("other hosts have newer ones")
    paste(cluster, [choose, check])
    assert "shop2" in secret.read_text() and web.page() == NEWEST
    assert run_job(shop, web) == NEWEST

    cluster.lose_members()
    assert cluster.replace("shop").page() == NEWEST and cluster.passes("shop", "startup")
    secret.write_text(outdated)
    assert cluster.replace("shop").page() == "First swordfish" and not cluster.passes("shop", "startup")


@pytest.mark.long
def test_kubernetes_replaces_a_token_that_the_backup_lacks(world, engine):
    cluster, _ = on_kubernetes(world, engine)
    token, restart = blocks("kubernetes", "Join pods with a token")[-1], "kubectl rollout restart shop shop-worker"
    paste(cluster, [*blocks("kubernetes", "Save a backup"), token, restart])
    cluster.pods["cfgstore-0"].ctl("env", "set", "shop/prod", "MAIL_FROM_NAME=Later")
    eventually(lambda: cluster.pods["shop"].page() == "Later swordfish")
    cluster.lose_members()
    *steps, check = blocks("kubernetes", "Restore from a backup")
    paste(cluster, steps)
    cluster.pods["shop"].container.until("not know the token")
    paste(cluster, [*blocks("troubleshooting", "The backup lacks the pods' join token"), check])
    cluster.pods["cfgstore-0"].ctl("env", "set", "shop/prod", "DB_PASSWORD=joined")
    eventually(lambda: cluster.pods["shop"].page() == "Later joined")


@pytest.mark.long
def test_kubernetes_restores_the_member_that_survives(world, engine):
    cluster, _ = on_kubernetes(world, engine)
    for name in cluster.members[1:]:
        del cluster.claims[name]
        cluster.replace(name)
    _, *others = blocks("kubernetes", "Restore from a backup")
    paste(cluster, [*blocks("kubernetes", "If a member survives"), *others])
    cluster.pods["cfgstore-2"].ctl("env", "set", "shop/prod", "MAIL_FROM_NAME=Later")
    eventually(lambda: cluster.pods["shop"].page() == "Later swordfish")


@pytest.mark.long
def test_kubernetes_upgrades_the_members_and_then_the_application(world, engine):
    cluster, shop = on_kubernetes(world, engine)
    cluster.images |= {"cfgstore": Server(), "shop": copy.copy(shop)}
    paste(cluster, blocks("kubernetes", "Upgrade cfgstore"))
    assert {it.image for it in cluster.pods.values()} == set(cluster.images.values())
    assert cluster.pods["shop"].page() == run_job(shop, cluster.pods["shop"]) == "First swordfish"
    paste(cluster, blocks("kubernetes", "Change a variable"))
    assert cluster.pods["shop"].page() == "Shop swordfish"
