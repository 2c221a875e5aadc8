"""`cfgctl redact` removes a key's old values from every call and file, and harms nothing else."""

import base64
import datetime
import json

import harness
import pytest
from compat.workspace import Receiver

KEY, OTHER, SECRET = "/shop/mail", "/shop/other", "leaked-Pa55"
LEAKED, CLEAN = json.dumps({"host": "mx", "password": SECRET}), '{"host":"mx"}'
REPLACED = "replaced the files that held redacted values"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def leak(host):
    """Writes the revisions 2 to 5."""
    host.ctl("put", KEY, LEAKED, "--comment", "a mistake")
    host.ctl("put", OTHER, 1)
    host.ctl("put", KEY, CLEAN)
    host.ctl("put", OTHER, 2)
    return host


def redact(host, *flags, key=KEY):
    return json.loads(host.ctl("redact", key, "--json", *flags))


def history(host, key=KEY):
    return [json.loads(line) for line in host.ctl("history", key, "--json").splitlines()]


def places(host):
    """Returns the entries of the data directory that hold the secret."""
    found = harness.run("grep", "-rlsF", SECRET, cwd=host.dir, check=False).stdout
    return {path.split("/")[0] for path in found.split()}


def assert_clean(host, redactions=1):
    harness.eventually(lambda: host.log().count(REPLACED) == redactions, "new files")
    assert not places(host)


def assert_refused(host, *command):
    done = host.try_ctl(*command)
    assert done.returncode == 2 and "was redacted" in done.stderr, done


@pytest.mark.parametrize("compacts", [False, True])
def test_old_values_go_and_the_audit_trail_stays(world, compacts):
    host = leak(world.store())
    if compacts:
        host.ctl("compaction", 5)
    before, other = history(host.restart()), history(host, OTHER)
    assert redact(host, "--dry-run")["values"] == 1
    assert history(host) == before and places(host) >= {"wal", "checkpoint"}

    said = host.ctl("redact", KEY, "--comment", "incident 7")
    assert all(it in said for it in ("1 old value of", "plaintext", "backups", "Change the password"))
    assert_clean(host)
    [audit] = history(host, "/_cfgstore/redact/last")
    assert (audit["after"], audit["comment"]) == (KEY, "incident 7")
    assert any("History/Redact" in line and KEY in line for line in host.log().splitlines())

    backup, restored = world.dir / "backup.db", world.host("restored")
    host.ctl("snapshot", "save", backup)
    assert SECRET.encode() not in backup.read_bytes()
    harness.run(host.build / "cfgctl", "snapshot", "restore", backup, "--data-dir", restored.dir)
    host.kill()
    for store in host.start(), restored.start():
        after = history(store)
        assert [it["after"] for it in after] == [json.loads(CLEAN), {"$redacted": "revision 2"}]
        for field in "revision", "time", "author", "comment":
            assert [it[field] for it in after] == [it[field] for it in before]
        assert history(store, OTHER) == other
        assert "$redacted" in store.try_ctl("diff", KEY, 2).stdout and "?" in store.ctl("blame", KEY)
        assert_refused(store, "rollback", KEY, "--to", 2, "--propose", "--comment", "back")
        assert_refused(store, "rollback", "--prefix", "/shop/", "--to", 3)
        assert_refused(store, "put", KEY, '{"$redacted":"revision 2"}')
        store.ctl("rollback", "--prefix", "/shop/", "--to", 4)
        assert store.ctl("get", OTHER).strip() == "1"
    assert_clean(host)


def test_etcds_reads_and_watches_go_on(world):
    [host] = world.cluster(1)
    redact(leak(host))
    old = host.call("kv/range", {"key": encoded("/shop/"), "range_end": encoded("/shop0"), "revision": 3})
    assert [it["value"] for it in old["kvs"]] == [encoded('{"$redacted":"revision 2"}'), encoded("1")]
    watch = world.spawn("etcdctl", "--endpoints", host.url, "watch", "--prefix", "/shop/", "--rev=2", "--prev-kv")
    harness.eventually(lambda: watch.log().endswith("\n2\n"), "the last event")
    assert watch.log().split() == ["PUT", OTHER, "1", "PUT", KEY, CLEAN, "PUT", OTHER, "1", OTHER, "2"]


def test_a_dead_letter_is_sent_without_the_value(world):
    host, refusing, accepting = world.store(), Receiver(world, 400), Receiver(world, 204)
    rule = "notify", "set", "mail", "--prefix", KEY, "--values", "--webhook"
    host.ctl(*rule, refusing.url)
    leak(host)
    harness.eventually(lambda: "400" in host.ctl("notify", "dead-letters", "mail"), "a dead letter")
    redact(host)
    host.ctl(*rule, accepting.url)
    host.ctl("notify", "retry", "mail")
    harness.eventually(lambda: "$redacted" in str(accepting.requests), "the notification")


def test_a_deleted_protected_key_in_a_full_store(world):
    host = leak(world.store())
    host.ctl("del", KEY)
    host.ctl("protect", "set", "/shop/", "--approvals", 0)
    host.call("maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 1})
    assert host.try_ctl("put", "/a", 1).returncode
    done = redact(host)
    assert (done["values"], done["is_plaintext"]) == (2, False)
    assert_clean(host)
    assert redact(host)["values"] == 0
    for key, cause in (f"{OTHER}.password", "whole key"), ("/_cfgstore/protect//shop/", "cfgstore's own"):
        refused = host.try_ctl("redact", key)
        assert refused.returncode and cause in refused.stderr


def test_change_sets_and_candidates_lose_the_value_once_they_have_finished(world):
    host = world.store("--max-request-bytes", 2000)
    for _ in range(4):
        host.ctl("put", KEY, LEAKED, "--propose", "--comment", "mail")
    host.ctl("change", "discard", 1)
    host.ctl("change", "erase", 1)
    host.ctl("release", "start", 2)
    host.ctl("release", "withdraw", 2)
    host.ctl("change", "publish", 3)
    host.ctl("put", KEY, CLEAN)
    # Together, these need more than one command.
    entries = [{"key": encoded(KEY), "value": encoded(LEAKED)}, {"key": encoded(OTHER), "value": encoded("7" * 1100)}]
    for number in 5, 6:
        host.call("changesets/propose", {"description": "large", "apply": {"entries": entries}})
        host.ctl("change", "discard", number)

    done = redact(host)
    assert (done["change_sets"], done["kept_change_sets"]) == ([2, 3, 5, 6], [4])
    assert_refused(host, "change", "revert", 3)
    shown = host.ctl("change", "show", 5, "--json")
    assert "$redacted" in shown and "7" * 1100 in shown
    harness.eventually(lambda: REPLACED in host.log(), "new files")
    assert places(host) == {"snapshot"}
    host.ctl("change", "discard", 4)
    assert redact(host)["change_sets"] == [4]
    assert_clean(host, 2)


def test_a_temporary_change_keeps_the_value_that_its_end_restores(world):
    host = leak(world.store())
    host.ctl("set", f"{KEY}.host", "spare", "--propose", "--comment", "maintenance")
    start, end = (datetime.datetime.now(datetime.UTC) + datetime.timedelta(days) for days in (1, 2))
    host.ctl("change", "schedule", 1, "--at", start.isoformat(), "--until", end.isoformat())
    host.ctl("change", "publish", 1)
    assert "change set 1, which" in host.ctl("redact", KEY)
    host.ctl("change", "revert", 1)
    assert json.loads(host.ctl("get", KEY)) == json.loads(CLEAN)


def test_a_variable_keeps_its_encrypted_values(world):
    host, key = world.store(), "/shop/prod/env/MAIL"
    host.ctl("env", "create", "shop/prod")
    host.ctl("env", "set", "shop/prod", f"MAIL={SECRET}", "PORT=25", "--plain")
    for value in "second", "third":
        host.ctl("env", "set", "shop/prod", f"MAIL={value}", "--secret")
    done = redact(host, key=key)
    assert (done["values"], done["is_plaintext"]) == (0, False)
    harness.eventually(lambda: not places(host), "new files")
    _, sealed, plain = history(host, key)
    assert "$redacted" in plain["after"]
    then = "env", "get", "shop/prod", "--revision", plain["revision"]
    assert "redacted" in host.try_ctl(*then, "MAIL").stderr and host.ctl(*then, "PORT").strip() == "25"
    assert_refused(host, "rollback", key, "--to", plain["revision"])
    host.ctl("rollback", key, "--to", sealed["revision"])
    assert host.ctl("env", "get", "shop/prod", "MAIL").strip() == "second"


def test_a_member_and_an_agent_that_were_down_catch_up(world):
    members = world.cluster(3)
    late, *others = sorted(members, key=harness.Host.leads)
    late.ctl("put", OTHER, 0)
    redact(late, key=OTHER)
    for member in members:
        assert_clean(member)
    late.ctl("put", KEY, LEAKED)
    agent = world.agent(members)
    for host in agent, late:
        host.stop()
        assert places(host)
    redact(leak(others[0]))
    for member in others:
        assert_clean(member, 2)
    assert_clean(late.start(), 2)
    agent.start()
    harness.eventually(lambda: not places(agent), "the agent's new copy")

    members.kill()
    members.start()
    assert history(late) == history(others[0]) == history(others[1])
    assert len({member.call("maintenance/hash")["hash"] for member in members}) == 1


def test_a_shorter_generation_leaves_no_end_of_the_last_one(world):
    host = world.store()
    for value in LEAKED, "{}":
        host.ctl("put", KEY, value)
    # The files follow the journal a moment after the write.
    mirror = host.dir / "mirror"
    harness.eventually(lambda: all(SECRET.encode() not in file.read_bytes() for file in mirror.glob("recent.*")))
    assert (mirror / "recent.0").exists()
