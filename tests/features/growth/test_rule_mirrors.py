"""A lock changes no mirrored key, so it adds only a header to the mirror of each access rule."""

from harness import eventually

EMPTY_DELTA_BYTES = 192


def test_locks_write_no_values_into_the_mirror_of_a_rule(world):
    store = world.store("--local-access=user:61000=site")
    store.ctl("role", "add", "site")
    store.ctl("role", "grant-permission", "site", "read", "--prefix", "/site/")
    store.ctl("put", "/site/key", f'"{"x" * 5000}"')
    (mirror,) = store.dir.glob("mirror-for-*-61000")
    code = "$c = new Cfgstore\\Client; $c->lock('/site/job')->release(); $c->sync(); echo $c->revision();"
    # The first generations after a large write are whole files, and one generation may hold a lock and its release.
    for _ in range(3):
        store.php(code)
    revision = int(store.php(code))

    def newest():
        return max(mirror.glob("*.snap"), key=lambda file: int(file.stem)).read_bytes()

    # A watch begins at the mirror's revision, so that must not fall behind a compaction.
    eventually(lambda: int.from_bytes(newest()[64:72], "little") == revision)
    assert len(newest()) == EMPTY_DELTA_BYTES
