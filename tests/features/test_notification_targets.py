"""What notification rules do with Slack's channels, and with a mail server that does not say goodbye."""

import json
import socketserver
import threading

from harness import eventually

SLACK = "https://hooks.slack.com/services/T/B/hunter2"


def test_a_channel_is_refused_for_slacks_own_webhooks_unless_the_rule_already_has_it(world):
    secret = world.dir / "secrets/slack"
    secret.parent.mkdir()
    # No key changes, and no target is allowed, so nothing is sent.
    store = world.store("--notify-secrets-dir", secret.parent, "--notify-allowed-targets=none")

    def set_rule(name, url, *options):
        return store.try_ctl("notify", "set", name, "--prefix=/shop/", "--slack", url, *options)

    secret.write_text("http://127.0.0.1/hooks/mattermost")
    assert set_rule("stored", "file:slack", "--channel=ops").returncode == 0
    secret.write_text(SLACK)
    for url in SLACK, "file:slack":
        refused = set_rule("new", url, "--channel=ops")
        assert refused.returncode == 2
        assert "Slack ignores it" in refused.stderr and "hunter2" not in refused.stderr

    assert set_rule("new", "file:slack").returncode == 0
    assert set_rule("stored", "file:slack", "--values").returncode == 0
    assert set_rule("stored", "file:slack", "--channel=other").returncode == 2
    assert set_rule("stored", "file:slack", "--channel=").returncode == 0


class MailSession(socketserver.StreamRequestHandler):
    """Accepts messages, and never answers QUIT."""

    def handle(self):
        self.wfile.write(b"220 mail\r\n")
        for line in self.rfile:
            self.server.commands.append(line[:4])
            if line.startswith(b"DATA"):
                self.wfile.write(b"354 go on\r\n")
                while self.rfile.readline() not in (b".\r\n", b""):
                    pass
            if not line.startswith(b"QUIT"):
                self.wfile.write(b"250 ok\r\n")


def test_an_accepted_mail_is_delivered_although_quit_gets_no_answer(world):
    server = world.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), MailSession))
    server.commands = []
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    world.callback(server.shutdown)
    store = world.store()
    smtp = f"--smtp=smtp://127.0.0.1:{server.server_address[1]}"
    store.ctl("notify", "set", "mail", "--prefix=/shop/", smtp, "--from=a@example.com", "--to=b@example.com")
    revision = json.loads(store.ctl("--json", "put", "/shop/limit", "1"))["revision"]

    eventually(lambda: f"done through revision {revision}, 0 dead letters" in store.ctl("notify", "list"))
    eventually(lambda: b"QUIT" in server.commands)
    assert server.commands.count(b"DATA") == 1
