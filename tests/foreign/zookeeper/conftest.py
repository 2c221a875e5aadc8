import socket
from unittest import mock

import pytest


@pytest.fixture(scope="module", autouse=True)
def namespaces(request):
    assert request.node.get_closest_marker("isolated"), "this would rename the machine"
    # HBase and Helix use the address of the host's name, and only loopback exists here.
    socket.sethostname("localhost")
    # Many tests of other projects have deadlines that a slow disk would miss.
    with mock.patch("tempfile.tempdir", "/dev/shm"):
        yield
