"""The reviewer of proposed variables gets their author's warnings, and no part of a secret."""

import json

import pytest
from harness import eventually

from features.environments.keys import PROD, declare

SECRET = "Zq7xW"
EDITOR, APPROVER, VIEWER = (f"--user={name}:{name}-password" for name in ("editor", "approver", "viewer"))


@pytest.fixture(scope="module")
def host(shared_world):
    host, file = shared_world.store("--bcrypt-cost=4"), shared_world.dir / ".env"
    file.write_text("DB_PASSWORD=first\nDB_URL=mysql://shop:${DB_PASSWORD}@db\nMAIL_PASSWORD=first\nREGION=eu\n")
    host.ctl("env", "import", PROD, file, "--except=REGION")
    host.enable_auth({"editor": {"/shop/": "readwrite"}, "approver": {"/shop/": "read"}, "viewer": {"/shop/": "read"}})
    host.ctl("--user=root:root-password", "protect", "set", f"/{PROD}/", "--approvals=1", "--role=approver")
    return host


def propose(host, *arguments):
    done = host.ctl(*arguments, "--propose", "--comment=Rotate", "--json")
    return json.loads(done)["change_set"]


@pytest.mark.parametrize(
    ("arguments", "warning"),
    [
        ([f'MAIL_PASSWORD="{SECRET}"'], "quotes around the value of MAIL_PASSWORD"),
        ([f"MAIL_PASSWORD=‘{SECRET}’"], "quotes around the value of MAIL_PASSWORD"),
        ([f"MAIL_PASSWORD={SECRET} "], "MAIL_PASSWORD begins or ends with a space"),
        ([f"MAIL_PASSWORD={SECRET}\n"], "MAIL_PASSWORD begins or ends with a space"),
        (["MAIL_PASSWORD=", "--secret"], "empty the secret MAIL_PASSWORD"),
        ([f"DB_PASSWORD={SECRET}#1", "--literal"], "DB_URL has DB_PASSWORD in a URL"),
        ([f"MAIL_PASSWORT={SECRET}", "--secret"], "did you mean MAIL_PASSWORD"),
        (['TITLE="Shop"'], "quotes around the value of TITLE"),
        (["REGION=us"], "an import has left out REGION"),
    ],
)
def test_the_approver_is_warned(host, arguments, warning):
    number = propose(host, EDITOR, "env", "set", PROD, *arguments)
    shown = host.ctl(APPROVER, "change", "show", number)
    assert shown.count(warning) == 1 and SECRET not in shown
    assert warning in "".join(json.loads(host.ctl(APPROVER, "change", "show", number, "--json"))["warnings"])
    assert warning not in host.ctl(VIEWER, "change", "show", number)

    approved = host.try_ctl(APPROVER, "change", "approve", number)
    assert approved.returncode == 0 and warning in approved.stderr and SECRET not in approved.stderr
    host.ctl(EDITOR, "change", "discard", number)
    assert warning not in host.ctl(APPROVER, "change", "show", number)


def test_a_good_secret_has_no_warning(host):
    number = propose(host, EDITOR, "env", "set", PROD, f"MAIL_PASSWORD={SECRET}")
    shown = host.ctl(APPROVER, "change", "show", number)
    assert "MAIL_PASSWORD" in shown and "warning" not in shown


def test_the_approver_learns_of_an_override(world):
    host = declare(world.store())
    host.ctl("env", "override", PROD, "NAME=Local")
    number = propose(host, "env", "set", PROD, "NAME=New")
    eventually(lambda: "an override outranks this" in host.ctl("change", "show", number))
    assert "override" not in host.ctl("change", "show", propose(host, "env", "set", PROD, "OTHER=1"))
