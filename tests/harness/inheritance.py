"""Gives the tests of all languages the same signals, umask and environment, however the run was started."""

import os
import re
import signal

import pytest

from .processes import FOREIGN_SETTINGS

# The product's settings, and a person's preferences. Other names with CFGSTORE_ control the tests or the build.
SETTINGS = re.compile(
    r"CFGSTORE_(BACKUP_DIR|CACERT|CERT|CFGSTORED|CONFIG|CONTEXT|DATA_DIR|ENDPOINTS|FAKE.*|JOIN_.*|KEY"
    r"|KEYRING|LAYERS|LINKS?|LOCK_.*|MAINTENANCE|MERGE|PASSWORD.*|PREFIX|REQUIRE_ENDPOINTS|SECRET_.*|SEED|SERVER_NAME"
    r"|STATE_PREFIX|TIMEOUT|TLS|TOKEN|USER)"
    r"|BROWSER|CI|CLICOLOR.*|EDITOR|LANGUAGE|NO_COLOR|PAGER|RUST_LOG|SSH_(CLIENT|CONNECTION|TTY)|VISUAL"
)
SIGNALS = signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGUSR1, signal.SIGUSR2


def pytest_configure():
    os.umask(0o022)
    for name in list(os.environ):
        if name.startswith(FOREIGN_SETTINGS) or SETTINGS.fullmatch(name):
            del os.environ[name]


# The workers have started by now, so they too keep ignoring what nohup or a shell's & has asked for.
@pytest.hookimpl(tryfirst=True)
def pytest_collection():
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    for number in SIGNALS:
        if signal.getsignal(number) == signal.SIG_IGN:
            # A new program inherits an ignored signal, but not a handler.
            signal.signal(number, lambda *_: None)
