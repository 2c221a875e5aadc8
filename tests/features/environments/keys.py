"""What the tests of encryption keys share."""

import base64
import json
import shutil

from harness import eventually, run

PROD, STAGING, PASSWORD = "shop/prod", "shop/staging", "correct-horse-4711"
# libsodium tries every key in every file that its user can read.
DECRYPT = r"""
[, $id, $nonce, $text] = explode('.', $argv[2]);
[$nonce, $text] = array_map(fn ($it) => base64_decode(strtr($it, '-_', '+/')), [$nonce, $text]);
$files = array_map(fn ($it) => @file_get_contents($it), array_slice($argv, 3));
preg_match_all('~[\w+/]{43}=~', implode(' ', $files), $keys);
foreach (array_unique($keys[0]) as $key) {
    $plain = sodium_crypto_aead_xchacha20poly1305_ietf_decrypt($text, "v1.$id.$argv[1]", $nonce, base64_decode($key));
    echo json_decode($plain);
}
"""


def declare(host, *environments):
    for environment in environments or [PROD]:
        host.ctl("env", "create", environment)
        host.ctl("env", "set", environment, "NAME=Shop", f"DB_PASSWORD={PASSWORD}")
    return host


def reveal(host, environment=PROD):
    return host.ctl("env", "get", environment, "DB_PASSWORD").strip()


def envelope(host, environment=PROD):
    """Returns the password's key and its encrypted text."""
    key = f"/{environment}/env/DB_PASSWORD"
    (found,) = host.call("kv/range", {"key": base64.b64encode(key.encode()).decode()})["kvs"]
    return key, json.loads(base64.b64decode(found["value"]))["$sealed"]


def decrypt(host, secret, uid=None):
    """Returns what a program decrypts with the keys that a host offers. With `uid`, it tries all key files."""
    if uid is None:
        return run("php", "-n", "-r", DECRYPT, *secret, host.dir / "mirror/keys").stdout
    files = [*(it.resolve() / "keys" for it in host.dir.glob("mirror*")), host.dir / "last.keys"]
    return run("php", "-n", "-r", DECRYPT, *secret, *files, user=uid, group=uid, extra_groups=[]).stdout


def opens(host, master_file, environment=PROD):
    """Returns the password that the holder of a master key gets from a copy of the store, or nothing."""
    key = f"/_cfgstore/env/keys/{environment}"
    (found,) = host.call("kv/range", {"key": base64.b64encode(key.encode()).decode()})["kvs"]
    sealed = (json.loads(it)["$sealed"] for it in base64.b64decode(found["value"]).splitlines())
    as_text = DECRYPT.replace("json_decode($plain)", "$plain")
    data_keys = " ".join(run("php", "-n", "-r", as_text, key, it, master_file).stdout for it in sealed)
    return run("php", "-n", "-r", DECRYPT, *envelope(host, environment), "php://stdin", stdin=data_keys).stdout


def master_keys(host):
    return {file.read_text().split()[-1] for file in host.dir.glob("master-keys/*.key")}


def lose_master_key(members):
    """Takes a new cluster's master key from all its members, so that its first environment must create another."""
    for member in members:
        member.stop()
        shutil.rmtree(member.dir / "master-keys")
    for member in members:
        member.start(wait=False)
    eventually(lambda: all(member.try_ctl("put", "/up", "1").returncode == 0 for member in members))
    return members


def switch_off(host):
    """Kills a host, and empties its shared memory."""
    host.kill()
    for link in host.dir.glob("mirror*"):
        shutil.rmtree(link.resolve(), ignore_errors=True)
    return host


def refusal(host, *arguments):
    done = host.try_ctl(*arguments)
    assert done.returncode, done.stdout
    return done.stderr
