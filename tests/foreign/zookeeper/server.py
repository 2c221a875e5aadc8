#!/usr/bin/python3
"""Becomes the server that a zoo.cfg describes: $SERVER_CFGSTORED, or ZooKeeper if $SERVER_JAVA has its command.

usage: server.py [-DPROPERTY=VALUE…] ZOO_CFG
Other arguments are ignored, so that the suites can call this file as bin/java or bin/zkServer.sh.
"""
import os
import sys
from pathlib import Path

FLAG_BY_SETTING = {
    "minSessionTimeout": "--zookeeper-min-session-timeout={}ms",
    "maxSessionTimeout": "--zookeeper-max-session-timeout={}ms",
    "znode.container.checkIntervalMs": "--zookeeper-reap-interval={}ms",
    "zookeeper.DigestAuthenticationProvider.superDigest": "--zookeeper-super-digest={}",
    "jute.maxbuffer": "--zookeeper-max-packet-bytes={}",
}


def cluster_flags(settings):
    peers = {
        name.removeprefix("server."): f"http://127.0.0.1:{address.split(':')[1]}"
        for name, address in settings.items() if name.startswith("server.")
    }
    if not peers:
        return []
    name = Path(settings["dataDir"], "myid").read_text().strip()
    # Curator's sessions last two seconds, so it asks for faster failure detection than our default provides.
    election_ms = min(1000, int(settings["tickTime"]) * int(settings["syncLimit"]))
    return [
        f"--election-timeout={election_ms}", f"--heartbeat-interval={election_ms // 10}",
        f"--name={name}", f"--listen-peer-urls={peers[name]}", f"--initial-advertise-peer-urls={peers[name]}",
        "--initial-cluster=" + ",".join(map("=".join, sorted(peers.items()))),
        f"--listen-client-urls=http://127.0.0.2:{settings['clientPort']}",
    ]


def tls_flags(settings):
    """kazoo always configures TLS. Its key stores are only converted for the test that uses them."""
    if "SSL" not in os.environ.get("PYTEST_CURRENT_TEST", ""):
        return []
    import jks.util

    def entry(store):
        loaded = jks.KeyStore.load(settings[f"ssl.{store}.location"], settings[f"ssl.{store}.password"])
        return next(iter(loaded.entries.values()))

    flags = [f"--listen-zookeeper-urls=https://127.0.0.1:{settings['secureClientPort']}", "--client-cert-auth"]
    for flag, label, der in (
        ("cert-file", "CERTIFICATE", entry("keyStore").cert_chain[0][1]),
        ("key-file", "PRIVATE KEY", entry("keyStore").pkey_pkcs8),
        ("trusted-ca-file", "CERTIFICATE", entry("trustStore").cert),
    ):
        path = Path(settings["dataDir"], flag)
        path.write_text(jks.util.as_pem(der, label))
        flags.append(f"--{flag}={path}")
    return flags


def cfgstored(settings):
    tick_ms = int(settings["tickTime"])
    settings = {"minSessionTimeout": 2 * tick_ms, "maxSessionTimeout": 20 * tick_ms} | settings
    return [
        os.environ["SERVER_CFGSTORED"],
        f"--data-dir={settings['dataDir']}/store", f"--mirror-dir={settings['dataDir']}/mirror",
        f"--listen-zookeeper-urls=http://127.0.0.1:{settings['clientPort']}",
        *cluster_flags(settings), *tls_flags(settings),
        *(flag.format(settings[name]) for name, flag in FLAG_BY_SETTING.items() if name in settings),
    ]


def main():
    config = Path(sys.argv[-1])
    words = sys.argv + os.environ.get("SERVER_JVMFLAGS", "").split()
    properties = [word for word in words if word.startswith("-D")]
    if java := os.environ.get("SERVER_JAVA"):
        command = (
            *java.splitlines(), "-Dzookeeper.admin.enableServer=false", "-Dzookeeper.4lw.commands.whitelist=*",
            *properties, "org.apache.zookeeper.server.quorum.QuorumPeerMain", config,
        )
    else:
        lines = config.read_text().splitlines() + [word.removeprefix("-D") for word in properties]
        command = cfgstored(dict(line.split("=", 1) for line in lines if "=" in line))
    os.execv(command[0], command)


main()
