"""Uses python-etcd3 as a user with rights on app/ and /locks/ only, and prints ../restricted.txt.

It takes the endpoints from ENDPOINTS, and the credentials from etcdctl's environment variables.
"""

import queue
from os import getenv
from urllib.parse import urlsplit

import etcd3
import grpc

KEY = "app/python"


def connect(user, password):
    url = urlsplit(getenv("ENDPOINTS").split(",")[0])
    return etcd3.client(
        url.hostname, url.port, timeout=30, user=user, password=password,
        ca_cert=getenv("ETCDCTL_CACERT"), cert_cert=getenv("ETCDCTL_CERT"), cert_key=getenv("ETCDCTL_KEY"),
    )


def refusal(call, *arguments):
    try:
        call(*arguments)
    except grpc.RpcError as error:
        return error.details()
    return "succeeded"


with connect(getenv("ETCDCTL_USER"), getenv("ETCDCTL_PASSWORD")) as client:
    lease = client.lease(60)
    client.put(KEY, "1", lease)
    print("get:", client.get(KEY)[0].decode())
    responses = queue.Queue()
    client.add_watch_callback(KEY, responses.put)
    print("transaction:", str(client.replace(KEY, "1", "2")).lower())
    print("watch:", responses.get(timeout=30).events[0].value.decode())
    print("keep-alive:", lease.refresh()[0].TTL)
    lock = client.lock("python")
    assert lock.acquire() and lock.release()
    print("lock: released")
    print("forbidden get:", refusal(client.get, "other"))
    print("forbidden put:", refusal(client.put, "other", "1"))
    print("wrong password:", refusal(connect, "python", "wrong"))
