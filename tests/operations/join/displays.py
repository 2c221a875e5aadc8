"""Reads every display of one member's health, and checks that they agree."""

import json
import os
import shutil
import subprocess

from foreign.monitoring.servers import PROMTOOL, rules
from harness import ROOT, eventually, run

ALERTS = {"problem": "CfgstoreUnhealthy", "warning": "CfgstoreNeedsAttention"}
BADGES = {"Up to date": "current", "Updating": "current", "Not responding": "silent"}
IN_STATUS = {"current": "up", "behind": "behind", "silent": "gone", "stopped": "gone"}


def ask(host, *command):
    arguments = f"--endpoints={host.socket}", "--json", *command
    done = run(host.build / "cfgctl", *arguments, env=host.env(PATH=str(host.build)), check=False)
    assert done.stdout, done.stderr
    return json.loads(done.stdout.splitlines()[0]), done.returncode


def troubles(report):
    return [it for it in report["findings"] if it["level"] in ALERTS]


class Displays:
    def __init__(self, world, member):
        self.world, self.member = world, member
        # The page keeps polling, and would otherwise start a member that the test has stopped.
        options = "--port=0", "--no-open", "--no-start", "--timeout=60"
        ui = world.spawn(member.build / "cfgctl", "ui", *options, env=member.env())
        eventually(lambda: ui.log().endswith("\n"))
        chromium = shutil.which(os.environ.get("CFGSTORE_CHROMIUM", "chromium"))
        command = "node", ROOT / "core/console/web/tests/harness/read-health.mjs", chromium, ui.log().split()[-1]
        self.browser = world.spawn(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        world.callback(self.browser.communicate)
        self.console()

    def console(self):
        print(file=self.browser.stdin, flush=True)
        if line := self.browser.stdout.readline():
            return json.loads(line)
        raise RuntimeError(self.browser.log())

    def check_alerts(self, findings, others):
        """Evaluates the expression of each shipped alert on the member's present metrics."""
        lines = self.member.ctl("metrics").splitlines()
        samples = [line.rsplit(" ", 1) for line in lines if line.startswith(("cfgstore_", "etcd_"))]
        worst = {it["topic"]: ALERTS[it["level"]] for it in reversed(findings)}
        test = {"interval": "1m", "promql_expr_test": []}
        test["input_series"] = [{"series": name, "values": value} for name, value in samples]
        # The free space and the time that a failure has lasted are not the test's choice.
        for rule in (it for it in rules() if it["alert"] not in ("CfgstoreDiskLow", "CfgstoreOldConfiguration")):
            firing = [f'{{topic="{topic}"}}' for topic in worst if worst[topic] == rule["alert"]]
            firing += ["{}"] * (rule["alert"] in others)
            expected = [{"labels": it, "value": 1} for it in firing]
            test["promql_expr_test"].append({"expr": f"group by (topic) ({rule['expr']})", "exp_samples": expected})
        file = self.world.dir / "alerts.json"
        file.write_text(json.dumps({"tests": [test]}))
        run(PROMTOOL, "test", "rules", file)

    def agree(self, expected, alerts=()):
        """`expected` has the start of each "level topic: message". Returns the remedies."""
        status, code = ask(self.member, "cluster", "status")
        findings = troubles(status)
        lines = ["{level} {topic}: {message}".format(**it) for it in findings]
        assert len(lines) == len(expected) and all(map(str.startswith, lines, expected)), lines
        assert code == (not status["healthy"]) == any(it["level"] == "problem" for it in findings)
        self.check_alerts(findings, alerts)

        doctor, doctor_code = ask(self.member, "doctor")
        # In a manual cluster, it also tries its own connection to each member.
        said = [it for it in troubles(doctor) if it["check"] == "cluster" and "does not answer" not in it["message"]]
        assert [(it["level"], it["remedy"]) for it in said] == [(it["level"], it["remedy"]) for it in findings], said
        assert doctor_code == code, troubles(doctor)

        shown = [it for it in status["hosts"] if not it["retired"] or len(status["hosts"]) <= 8]
        page, nodes = self.console(), status["members"] + shown
        notices = ["{message} next: {remedy}".format(**it).replace("`", "").lower().split() for it in findings]
        assert [it.lower().split() for it in page["notices"]] == notices and page["healthy"] == status["healthy"], page
        assert sorted((it[0], it[2]) for it in page["nodes"]) == sorted((it["name"], it["state"]) for it in nodes), page

        # The list of hosts needs a leader.
        if "CfgstoreNoLeader" not in alerts:
            listed, _ = ask(self.member, "hosts")
            assert listed["findings"] == findings, listed
            states = sorted((it["name"], it["state"]) for it in listed["hosts"])
            assert sorted((it[0].split()[0], BADGES.get(it[1], it[1].lower())) for it in page["hosts"]) == states, page
            assert {(it["name"], it["state"]) for it in status["hosts"]} <= {(a, IN_STATUS[b]) for a, b in states}
        return " ".join(it["remedy"] for it in findings)

    def show(self, *expected, alerts=()):
        return eventually(lambda: [self.agree(expected, alerts)], pause=2)[0]
