"""Single sign-on with a real Keycloak and Chromium. The faults of a provider are in the console's sso.test.ts."""

import os

import pytest
from harness import FOREIGN, native


@pytest.mark.long
@pytest.mark.fetches("tests/operations/sso/fetch.sh")
def test_people_log_in_at_keycloak():
    native.run("scripts/build-console.sh", "--with-tools")
    # Keycloak builds itself at its first start, which takes minutes on a busy machine.
    patient = {"CFGSTORE_TEST_TIMEOUT_SECS": "1200"} | dict(os.environ)
    program = "core/console/web/tests/harness/run.mjs", "--program", "keycloak"
    native.run("node", *program, FOREIGN / "keycloak/keycloak.tar.gz", env=patient)
