"""See mod.rs."""

import sys

import cfgstore

address, key, *values = sys.argv[1:]
names = ["user", "password", "password_file", "ca_file", "cert_file", "key_file", "server_name"]
config = cfgstore.open(address, call_timeout=60, **{name: value for name, value in zip(names, values) if value})
try:
    revision = config.put(key, 1)
    assert config.sync() >= revision and config[key] == 1
    with config.watch(key, from_revision=revision) as watch, config.lock(key, ttl=60):
        assert next(watch).key == key
    print("done", config)
except cfgstore.Error as error:
    print(repr(error), config)
