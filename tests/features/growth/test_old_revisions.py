"""The old revisions of a default store take about as much as its live data, or 64 MiB if that is more."""

import base64
import json

from harness import eventually

MIB = 1 << 20


def put_megabytes(host, count, key, ttl="null"):
    """Puts values of 1 MiB under `key`, in which PHP replaces `$i`. Returns the last revision."""
    return int(host.php(f"""$c = new Cfgstore\\Client();
        for ($i = 0; $i < {count}; $i++) $revision = $c->putBytes("{key}", str_repeat('x', {MIB}), ttl: {ttl});
        echo $revision;"""))


def old_bytes(host):
    return json.loads(host.ctl("status", "--json"))["old_revisions"]["size_bytes"]


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def test_a_rewritten_document_leaves_its_newest_revisions_and_the_history(world):
    store = world.store()
    for value in "12":
        store.ctl("put", "/fee", value)
    last = put_megabytes(store, 70, "/feed")
    eventually(lambda: old_bytes(store) <= 64 * MIB)

    watched = store.php(f"""foreach ((new Cfgstore\\Client())->watch('/feed', 60, {last - 24}) as $change) {{
        $count = ($count ?? 0) + 1;
        if ($change->revision === {last}) exit("$count");
    }}""")
    assert watched == "25"
    assert store.php("echo count([...(new Cfgstore\\Client())->history('/fee')]);") == "2"


def test_deleted_values_leave_the_memory_and_the_disk_of_an_idle_store_unless_it_is_configured_like_etcd(world):
    like_etcd, store = world.store("--listen-client-urls", "http://127.0.0.1:0"), world.store()
    for host in like_etcd, store:
        put_megabytes(host, 68, "/cache/$i", ttl=3600)
        host.call("kv/deleterange", {"key": encoded("/cache/"), "range_end": encoded("/cache0")})
    eventually(lambda: old_bytes(store) < MIB)
    assert old_bytes(like_etcd) > 68 * MIB

    def sizes(pattern):
        return [file.stat().st_size for file in store.dir.glob(pattern)]

    # Two snapshots remain, so that one may be damaged, and the log has its active and its spare segment.
    eventually(lambda: [size < MIB for size in sizes("snapshot/*.snap")] == [True, True])
    eventually(lambda: len(sizes("wal/*")) == 2)
    store.ctl("put", "/fee", "1")
    store.kill()
    assert store.start().ctl("get", "/fee").strip() == "1"


def test_apply_does_not_undo_a_deletion_that_is_compacted(world):
    store = world.store()
    planned = int(store.call("kv/put", {"key": encoded("/fee"), "value": encoded("1")})["header"]["revision"])
    store.ctl("del", "/fee")
    store.ctl("compaction", planned + 1)

    def apply(key):
        entries = [{"key": encoded(key), "value": encoded("2")}]
        return store.request("POST", "/v3/history/apply", {"entries": entries, "if_unchanged_since": planned})

    assert "/fee was deleted after revision" in apply("/fee").text
    assert len(apply("/new").json()["changes"]) == 1
