"""Stored data with the records of `cfgctl apply`: plain ones, references to secrets, and those of an open proposal."""

from compat.workspace import b64

FILES = {"backup": ["backup.db", "config", "proposed"]}
CONFIG = {
    "config/limits.json": '{"max":5,"min":1}',
    "config/database.json": '{"host":"db1","password":"first-example"}',
    "config/vault/mail.json": '{"user":"shop","key":"first-example"}',
    "config/flags/pay.json": '{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"on"}',
    "proposed/fee.json": "3",
}


def apply(server, root, folder, *options):
    keyring = f"--keyring={root}/keyring.json"
    return server.json(keyring, "apply", "-f", root / folder, "--prefix=/shop/", *options)[0]


def create(workspace, root):
    """Leaves FILES in `root`, and returns their content."""
    server = workspace.start(root / "store")
    keyring = f"--keyring={root}/keyring.json"
    server.ctl(keyring, "keys", "new", "--pattern=/shop/vault/*")
    for name, text in CONFIG.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    apply(server, root, "config")
    server.ctl("set", "/shop/limits.max", "50")
    server.ctl("set", "/shop/database.password", "second-example")
    server.ctl(keyring, "set", "/shop/vault/mail.key", "second-example")
    server.ctl("flag", "kill", "/shop/flags/pay")
    (root / "config/vault/mail.json").write_text('{"user":"store","key":"first-example"}')
    apply(server, root, "config")
    apply(server, root, "proposed", "--propose", "--comment=Fee")
    server.ctl("snapshot", "save", root / "backup.db")
    original = content(server, root)
    server.kill()
    return original


def content(server, root):
    server.ctl("change", "publish", "1")
    server.ctl("put", "/shop/fee", "4")
    runs = {folder: apply(server, root, folder, "--dry-run") for folder in ("config", "proposed")}
    records = server.v3("keys/appliedfiles", prefix=b64("/shop/"))
    return records | {folder: {"changes": run["changes"], "kept": run["kept"]} for folder, run in runs.items()}


def read(workspace, root):
    workspace.run(workspace.build / "cfgctl", "snapshot", "restore", "backup.db", "--data-dir=store", cwd=root)
    return content(workspace.start(root / "store"), root)
