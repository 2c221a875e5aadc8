"""Tests the rule that each lost name of the release's manual has a complete entry in the changelog."""

import pytest

from compat import release
from compat.announcements import faults, losses, upgrade_section
from compat.names import is_shown, name_of, words, words_shown
from compat.observe import SURFACE, lines_of
from compat.workspace import LAST_RELEASE

HEAD = "| change | who is affected | how you notice | what to do |\n|---|---|---|---|\n"
COMMANDS = {("cfgctl", "env"), ("cfgctl", "env", "list"), ("cfgctl", "lock"), ("cfgctl", "keys", "list")}
# A fact of each kind, and its name in an entry.
NAMED = [
    ("function cfgstore_get requires 1 returns mixed", "cfgstore_get()"),
    ("parameter Cfgstore\\Client::lock #1 float $ttl = 10", "Client::lock()"),
    ("property Cfgstore\\Status::$agentPid int", "$agentPid"),
    ("class Cfgstore\\Fake\\FakeClient is a Cfgstore\\ClientInterface", "ClientInterface"),
    ('setting cfgstore.timeout = "5"', "cfgstore.timeout"),
    ("setting prefix of Laravel from $CFGSTORE_PREFIX", "CFGSTORE_PREFIX"),
    ("artisan cfgstore:import --force", "cfgstore:import --force"),
    ("function cfgstore_put(const cfgstore_t *) returns cfgstore_status_t", "cfgstore_put"),
    ("field cfgstore_item_t.lease int64_t at 56, 8 bytes", "cfgstore_item_t.lease"),
    ("name Client.get_str", "Client.get_str"),
    ("cfgctl env link --tool VALUE", "env link --tool"),
    ("cfgctl --endpoints from $CFGSTORE_ENDPOINTS", "CFGSTORE_ENDPOINTS"),
    ("cfgstored --backup-keep defaults to 7", "cfgstored --backup-keep"),
    ("cfgctl lock deploy --ttl 5 -- true: exits with 0", "cfgctl lock"),
    ("cfgctl env list blog --reveal: .variables[].name is a string", "env list .variables[].name"),
    ("cfgctl --keyring keys.json keys list: exits with 0", "cfgctl keys list"),
    ("variable CFGSTORE_LINK", "CFGSTORE_LINK"),
    ("hook variable CFGSTORE_REVISION", "CFGSTORE_REVISION"),
    ("webhook body .changes[].kind is a string", "changes[].kind"),
    ("route POST /v3/schemas/list", "/v3/schemas/list"),
    ("route GET /readyz responds with 200", "/readyz"),
    ("GET catalog/services: responds with 200", "catalog/services"),
    ("metric of a member: cfgstore_build_info gauge", "cfgstore_build_info"),
    ("metric of the catalog: cfgstore.build_info gauge", "cfgstore.build_info"),
    ("label of a member: cfgstore_hook_runs_total result", "cfgstore_hook_runs_total{result}"),
    # The manual has these only in plain text.
    ("variable CFGSTORE_LOCK_TOKEN", "CFGSTORE_LOCK_TOKEN"),
    ("variable CFGSTORE_BACKUP_DIR", "CFGSTORE_BACKUP_DIR"),
    ("variable DD_DOGSTATSD_URL", "DD_DOGSTATSD_URL"),
    ("variable OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"),
    ("cfgctl --endpoint VALUE", "--endpoint"),
    ("cfgctl flag init --share VALUE", "flag init --share"),
    # It promises these as parts of something else.
    ("GET catalog/node/web1: header x-consul-index", "x-consul-index"),
    ("GET agent/services: .db1.Port is a number", ".Port"),
    ("GET health/checks/web: [].CreateIndex", ".CreateIndex"),
    ("GET session/info/SESSION: responds with 200", "session/info/SESSION"),
    ("route POST /v3/kv/deleterange", "/v3/kv/deleterange"),
    ("cfgstored --experimental-max-learners VALUE", "--experimental-max-learners"),
    ("metric of a member: etcd_server_is_learner gauge", "etcd_server_is_learner"),
    ("webhook header cfgstore-signature", "cfgstore-signature"),
    ("cfgctl change list: .change_sets", ".change_sets"),
    ("cfgctl apply -f config --dry-run: .dry_run is a boolean", ".dry_run"),
    ("cfgctl blame /shop/database: [].change.author", "blame [].change.author"),
    ("class Cfgstore\\Fake\\FakeServices", "FakeServices"),
    ("function Cfgstore\\Fake\\FakeView::get requires 1 returns mixed", "FakeView::get()"),
    ("function Cfgstore\\Fake\\FakeTransaction::commit requires 0 returns int", "FakeTransaction::commit()"),
    ("class LockBusyError is a OSError", "OSError"),
    ("name Canceled.__str__", "Canceled.__str__"),
]


def entry(*names):
    return f"| {', '.join(f'**`{name}`**' for name in names)} went. | Its callers | A call fails. | Call another. |\n"


def kinds(lost, rows="", observed=(), shown=None, not_shown=()):
    """Returns the first word of each fault. By default, the manual shows everything."""
    shown = set(words(" ".join(lost))) if shown is None else shown
    found = list(losses(lost, observed, COMMANDS, shown))
    return [fault.split(":")[0] for fault in faults(found, HEAD + rows, not_shown)]


@pytest.fixture(scope="module")
def manual():
    return release.words_of_manual()


@pytest.mark.parametrize(("fact", "name"), NAMED)
def test_a_lost_name_of_the_manual_needs_its_entry(manual, fact, name):
    assert kinds([fact], shown=manual) == ["unannounced"]
    assert kinds([fact], entry(name), shown=manual) == []
    assert kinds([fact], entry("another"), shown=manual) == ["stale", "unannounced"]


def test_a_name_that_the_manual_never_showed_may_go(manual):
    lost = ["function Cfgstore\\Client::neverShown requires 0 returns int", "variable CFGSTORE_NEVER_SHOWN"]
    lost += ["cfgctl never-shown: .key", "class NeverShown is a Error", "class Cfgstore\\Fake\\FakeNeverShown"]
    lost += ["route POST /v3/agent/hold"]
    assert kinds(lost, shown=manual) == []
    assert kinds(lost, entry("neverShown()"), shown=manual) == ["stale"]


def test_the_manual_shows_code_and_declarations_but_no_prose():
    page = "Prose with `cfgctl get --exact`.\n\n```sh\nFENCED=1\n```\nMore prose."
    stub = "/** A comment on `mentioned`. */\nfunction declared();"
    shown = {"cfgctl", "get", "--exact", "sh", "FENCED", "1", "mentioned", "function", "declared"}
    assert words_shown([page], [stub]) == shown


def test_options_and_variables_count_in_prose():
    page = "A well-known option - see $HOME or DD_URL [alias: --share, -s]"
    assert words_shown([page], []) == {"HOME", "DD_URL", "--share", "-s"}


def test_all_of_discovery_and_of_the_commands_output_is_promised(manual):
    frozen = SURFACE / LAST_RELEASE
    facts = [*lines_of(frozen / "discovery.txt"), *lines_of(frozen / "running.txt")]
    ignored = [fact for fact in facts if not is_shown(fact, COMMANDS, manual) and not fact.startswith("route ")]
    assert facts and ignored == []


def test_a_fact_without_a_name_is_always_promised():
    assert kinds(["imports in Python 3.9"], shown=set()) == ["unannounced"]
    assert kinds(["imports in Python 3.9"], entry("Python 3.9"), shown=set()) == []


def test_nearly_all_frozen_facts_have_a_name():
    facts = [fact for path in (SURFACE / LAST_RELEASE).glob("*.txt") for fact in lines_of(path)]
    nameless = [fact for fact in facts if not name_of(fact, COMMANDS) and not fact.startswith("DNS ")]
    assert facts and len(nameless) < 30, nameless


@pytest.mark.parametrize(
    "row",
    [
        "| **`LOST`** | | A call fails. | Call another. |",
        "| **`LOST`** | Its callers | - | Call another. |",
        "| **`LOST`** | Its callers | A call fails. | |",
        "| **`LOST`** | Its callers | A call fails. |",
    ],
)
def test_an_entry_fills_every_column(row):
    assert kinds(["variable LOST"], row) == ["incomplete"]


def test_a_change_of_behaviour_needs_no_name_but_every_column():
    assert kinds([], "| `put()` refuses a field. | Its callers | It throws. | Use `a \\| b`. |") == []
    assert kinds([], "| `put()` refuses a field. | Its callers | It throws. | |") == ["incomplete"]


def test_only_a_bold_name_in_the_first_column_counts():
    for text in ("| `LOST` | a | b | c |", "| a | b | c | **`LOST`** |", "**`LOST`** went."):
        assert kinds(["variable LOST"], text) == ["unannounced"]


def test_an_entry_for_a_name_that_remains_is_stale():
    assert kinds([], entry("cfgstore_get()")) == ["stale"]
    assert kinds(["variable LOST"], entry("LOST", "KEPT")) == ["stale"]


def test_the_list_excuses_a_name_until_that_is_back():
    assert kinds(["variable LOST"], not_shown=["LOST"]) == []
    assert kinds([], not_shown=["LOST"]) == ["stale"]


def test_a_command_covers_its_options_only_if_it_is_gone():
    options = ["cfgctl lock --ttl VALUE", "cfgctl lock --wait VALUE"]
    assert kinds(["cfgctl lock", *options], entry("cfgctl lock"), ["cfgctl get"]) == []
    assert kinds(options, entry("cfgctl lock"), ["cfgctl lock"]) == ["stale", "unannounced", "unannounced"]


def test_one_entry_covers_a_method_in_every_class():
    lost = [f"function {name}::pin requires 0 returns int" for name in ("Client", "FakeClient")]
    classes = ["class Client", "class FakeClient"]
    assert kinds(lost, entry("pin()"), classes) == []
    assert kinds(lost, entry("Client::pin()"), classes) == ["unannounced"]


def test_a_failed_command_covers_only_its_own_output():
    failed, observed = ["cfgctl lock a: exits with 0", "cfgctl lock a: .token"], ["cfgctl lock b: exits with 0"]
    assert kinds(failed, entry("cfgctl lock"), observed) == []
    assert kinds([*failed, "cfgctl lock b: .name"], entry("cfgctl lock"), observed) == ["unannounced"]


def test_only_the_section_of_this_version_counts():
    changelog = "## 2.0\n### Upgrade to 2.0\nnew\n#### More\nmore\n## 1.0\n### Upgrade to 1.0\nold\n"
    assert upgrade_section(changelog, "2.0") == "new\n#### More\nmore\n"
    assert upgrade_section(changelog, "3.0") == ""
