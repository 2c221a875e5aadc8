#!/usr/bin/env bash
# Runs ZooKeeper's clients, their test suites and servers such as Kafka against cfgstored. It needs root.
# --help lists the options, and tests/foreign/zookeeper/README.md describes the parts.
exec /usr/bin/python3 "$(dirname "$0")/../tests/foreign/zookeeper/run.py" "$@"
