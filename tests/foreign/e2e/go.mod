// Pins etcd's end-to-end suite for scripts/test/test-etcd-e2e.sh. The module has no code, so `go mod tidy` would empty it.
module example.org/cfgstore/tests/foreign/e2e

go 1.26.0

require go.etcd.io/etcd/tests/v3 v3.7.3
