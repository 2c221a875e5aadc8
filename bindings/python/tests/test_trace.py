"""Requests join the caller's distributed trace."""

import contextvars
import json
import sys
import unittest
from unittest import mock

import cfgstore
from .support import TIMEOUT, start_server


def headers(span_id):
    return {"traceparent": f"00-{7:032x}-{span_id:016x}-01", "tracestate": "a=1"}


class Trace(unittest.TestCase):
    def setUp(self):
        self.server = start_server(self, "--log-format=json", "--log-level=cfgstore_server::trace=debug")
        self.log = open(self.server.log_file, encoding="utf-8")
        self.addCleanup(self.log.close)
        self.config = cfgstore.open(self.server.socket, call_timeout=TIMEOUT)
        self.addCleanup(self.config.close)

    def traced(self):
        """Returns the method and the parent span of each traced request since the last call."""
        return [(line["call"].split("/")[2], int(line["dd.span_id"])) for line in map(json.loads, self.log)]

    def test_the_variable_applies_to_the_requests_of_its_context(self):
        def handle():
            cfgstore.trace_headers.set(headers(1))
            revision = self.config.put("a", 1)
            self.assertEqual(self.config.get("a"), 1)
            self.assertEqual(self.traced(), [("Write", 1)])
            with cfgstore.open(self.server.url, call_timeout=TIMEOUT) as remote:
                remote.get("a")
            self.assertEqual(self.traced(), [("Range", 1)])
            with self.config.watch(from_revision=revision, timeout=TIMEOUT) as watch:
                next(watch)
            self.assertIn(("Watch", 1), self.traced())

        contextvars.Context().run(handle)
        self.config.put("a", 2)
        self.assertEqual(self.traced(), [])

    def test_imported_tracers_are_asked_for_requests_but_not_for_reads(self):
        tracers = mock.Mock()
        datadog, opentelemetry = tracers.HTTPPropagator.inject, tracers.TraceContextTextMapPropagator().inject
        datadog.side_effect = lambda _context, carrier: carrier.update(headers(2))
        opentelemetry.side_effect = lambda carrier: carrier.update(headers(3))
        names = ["ddtrace", "ddtrace.propagation.http", "opentelemetry", "opentelemetry.trace"]
        names.append("opentelemetry.trace.propagation.tracecontext")
        with mock.patch.dict(sys.modules, dict.fromkeys(names, tracers)):
            revision = self.config.put("a", 1)
            self.assertEqual((self.config.get("a"), self.config.revision(), datadog.call_count), (1, revision, 1))
            datadog.side_effect = AttributeError("another version")
            self.config.put("a", 2)
            opentelemetry.side_effect = lambda carrier: carrier.update(traceparent=None)
            self.config.put("a", 3)
            opentelemetry.side_effect = KeyboardInterrupt
            self.assertRaises(KeyboardInterrupt, self.config.put, "a", 4)
        self.assertEqual(self.traced(), [("Write", 2), ("Write", 3)])
