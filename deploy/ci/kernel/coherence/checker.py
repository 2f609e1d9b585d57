"""Runs each operation on a node and in the reference directory, and compares the results."""

import collections
import json
import socket
import time
from typing import Any

from operations import Files, Operation

PATIENCE = 400  # seconds for a reply, which may have to wait for a fence and a journal replay


class Difference(Exception):
    """A node has returned a wrong result."""


class Connection:
    """A connection to agent.py."""

    def __init__(self, address: str) -> None:
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), PATIENCE)
        self.replies = self.socket.makefile("rb")

    def call(self, operations: list[Operation]) -> list[Any]:
        self.socket.sendall(json.dumps(operations).encode() + b"\n")
        reply = self.replies.readline()
        if not reply:
            raise ConnectionError("the agent has exited")
        return json.loads(reply)


class Checker:
    """Serves one thread. Nodes are numbered from 1."""

    def __init__(self, reference: str, addresses: list[str]) -> None:
        self.reference = Files(reference)
        self.addresses = addresses
        self.connections: dict[int, Connection] = {}
        self.counts: collections.Counter[str] = collections.Counter()  # compared results, by operation
        self.retries: collections.Counter[str] = collections.Counter()  # by operation and error
        self.history: dict[str, list[str]] = collections.defaultdict(list)  # by path

    def compare(self, node: int, operations: list[Operation]) -> None:
        """Sends the operations in as few requests as possible. A rename ends one, since it may have to be repeated."""
        batch = []
        for operation in operations:
            batch.append(operation)
            if operation[0] == "rename":
                self.compare_batch(node, batch)
                batch = []
        if batch:
            self.compare_batch(node, batch)

    def compare_batch(self, node: int, operations: list[Operation]) -> None:
        for operation, got in zip(operations, self.call(node, operations), strict=True):
            want = self.reference.run(operation)
            end = time.monotonic() + PATIENCE
            while got != want and may_retry(operation, got) and time.monotonic() < end:
                self.retries[f"{operation[0]} {got}"] += 1
                time.sleep(0.2)
                [got] = self.call(node, [operation])
            self.expect(node, operation, got, want)

    def succeed(self, node: int, operations: list[Operation]) -> None:
        """Runs operations that change no file, on the node only."""
        for operation, got in zip(operations, self.call(node, operations), strict=True):
            self.expect(node, operation, got, None)

    def expect(self, node: int, operation: Operation, got: Any, want: Any) -> None:
        name, path, *arguments = operation
        self.counts[name] += 1
        self.history[path].append(f"{time.strftime('%T')} node {node}: {name} {arguments}")
        if got != want:
            lines = [f"node {node}: {name} {path}", f"got  {got}", f"want {want}", *self.history[path][-12:]]
            raise Difference("\n    ".join(lines))

    def call(self, node: int, operations: list[Operation]) -> list[Any]:
        try:
            if node not in self.connections:
                self.connections[node] = Connection(self.addresses[node - 1])
            return self.connections[node].call(operations)
        except OSError as error:
            raise ConnectionError(f"node {node} does not answer a request that begins with {operations[:3]}: {error}") from error


def may_retry(operation: Operation, result: Any) -> bool:
    """Reports whether a correct file system may fail in this way for a while, without changing anything."""
    return (operation[0], result) in (
        ("flock", "EAGAIN"),  # the release of another node may still be under way
        ("rename", "ESTALE"),  # see "Known kernel problems" in deploy/docs/kernel.md
    )
