"""What notification rules do with Slack's channels, a slow webhook, and a mail server that does not say goodbye."""

import http.server
import json
import socketserver
import threading

from harness import BUILD, eventually, run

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


class SlowWebhook(http.server.BaseHTTPRequestHandler):
    """Fails until the server is repaired. It then accepts each message, once it may answer."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        is_repaired = self.server.is_repaired
        if is_repaired:
            self.server.accepted.append(body)
            self.server.may_answer.wait(60)
        self.send_response(204 if is_repaired else 500)
        self.end_headers()


def test_a_dead_letter_reaches_a_slow_target_once_although_the_retry_times_out(world):
    server = world.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), SlowWebhook))
    server.is_repaired, server.accepted, server.may_answer = False, [], threading.Event()
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    world.callback(server.shutdown)
    store = world.store("--notify-give-up-after=1s")
    store.ctl("notify", "set", "site", "--prefix=/shop/", f"--webhook=http://127.0.0.1:{server.server_address[1]}/")
    store.ctl("put", "/shop/limit", "1")
    eventually(lambda: "1 dead letters" in store.ctl("notify", "list"))

    server.is_repaired = True
    impatient = BUILD / "cfgctl", f"--endpoints={store.socket}", "--timeout=0.5", "notify", "retry", "site"
    eventually(lambda: run(*impatient, check=False, env=store.env()).returncode != 0 and bool(server.accepted))
    assert run(*impatient, check=False, env=store.env()).returncode != 0
    server.may_answer.set()
    assert "0 dead letters left" in store.ctl("notify", "retry", "site")
    assert len(server.accepted) == 1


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
