"""A member that serves Consul's API and DNS, and clients for both."""

import json

from harness import CONSUL, DNS, request


class Discovery:
    def __init__(self, workspace, data_dir):
        self.server = workspace.start(data_dir, *CONSUL, *DNS, "--service-host=web1", "--service-host-ttl=1h")

    def call(self, method, path, body=None):
        """Returns the status, the names of the headers and the body."""
        response = request(method, f"{self.server.consul}/v1/{path}", body)
        return response.status, response.headers.keys(), response.text

    def json(self, method, path, **fields):
        status, _, body = self.call(method, path, json.dumps(fields) if fields else None)
        if status != 200:
            raise AssertionError(f"{method} /v1/{path}: {status} {body}")
        return json.loads(body or "null")

    def dig(self, question):
        return self.server.dig("+noall", "+comments", "+answer", "+additional", *question.split())
