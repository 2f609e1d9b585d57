#!/usr/bin/python3
"""Runs work() under the lock "backup", and resumes after a failover. deploy/docs/protocol.md explains each step."""
import os
import queue
import sys
import threading
import time
from typing import Any, Callable, Iterator, Optional, Union

import grpc
from gulm.v1 import core_pb2 as core, core_pb2_grpc, lock_pb2 as lock, lock_pb2_grpc, types_pb2 as types

Result = Union[lock.Reply, lock.Event]
# Other codes end the process, which is safe. Reasons would be more exact, but need the stubs of google.rpc.
TRANSIENT = {"UNAVAILABLE", "ABORTED", "CANCELLED", "DEADLINE_EXCEEDED", "INTERNAL"}


class Rejected(Exception):
    """A request has failed. After a denied conversion, result.mode is the mode that remains."""

    def __init__(self, result: Result) -> None:
        super().__init__(result.reason)
        self.result = result


def retry(call: Callable[..., Any], *arguments: Any) -> Any:
    while True:
        try:
            return call(*arguments)
        except grpc.RpcError as error:
            if error.code().name not in TRANSIENT:
                raise
        time.sleep(0.1)


class Session:
    """A session with one call at a time, for the policy fence. The process exits if its locks are lost."""

    def __init__(self, channel: grpc.Channel, process: str) -> None:
        self.core, self.locks = core_pb2_grpc.CoreServiceStub(channel), lock_pb2_grpc.LockServiceStub(channel)
        self.login_id = os.urandom(16)
        self.login = retry(self.core.Login, core.LoginRequest(login_id=self.login_id, process=process, program=core.Program()))
        self.results: queue.Queue[Result] = queue.Queue()
        self.closing = False

        self.mutex = threading.Lock()  # guards the rest
        self.outbox: Optional[queue.Queue[Any]] = None  # None while the stream takes no requests
        self.asked: Optional[lock.Request] = None  # has no reply yet; its seq is confirmed + 1
        self.asked_in = 0  # the term in which it was first sent
        self.queued: Optional[int] = None  # the lock whose request waits for an event
        self.confirmed = self.term = self.index = self.values_lost = 0
        self.seen_more = False
        threading.Thread(target=self._stay_attached, daemon=True).start()

    def call(self, **fields: Any) -> Result:
        """Sends a join, lock, conversion or unlock and returns its result, which is an event if the request had to wait."""
        with self.mutex:
            request = lock.Request(seq=self.confirmed + 1, **fields)
            self.asked, self.asked_in = request, 0
            self._send()
        result = self.results.get()
        if not result.reason:
            return result
        if isinstance(result, lock.Event) and request.op == lock.OP_LOCK:
            self.call(op=lock.OP_UNLOCK, lock=request.lock)  # acknowledges the denial
        raise Rejected(result)

    def logout(self) -> None:
        self.closing = True
        try:
            retry(self.core.Logout, core.LogoutRequest(session=self.login.session, login_id=self.login_id))
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.NOT_FOUND:  # an earlier attempt has succeeded
                raise

    def _send(self) -> None:
        if self.outbox is None or self.asked is None:
            return
        self.asked_in = self.asked_in or self.term
        may_write = self.asked.op in (lock.OP_CONVERT, lock.OP_UNLOCK) and self.asked.flags & types.FLAG_VALBLK
        if may_write and self.asked_in < self.values_lost:
            self.asked.flags |= types.FLAG_IVVALBLK
        self.outbox.put(lock.SessionRequest(requests=[self.asked], confirmed=self.confirmed))

    def _stay_attached(self) -> None:
        try:
            while True:
                retry(self._run_stream)
                time.sleep(0.1)
        except Exception as error:
            if not self.closing:
                print("locks are lost:", error, file=sys.stderr, flush=True)
                os._exit(1)  # also stops the work in other threads

    def _run_stream(self) -> None:
        outbox: queue.Queue[Any] = queue.Queue()
        outbox.put(lock.SessionRequest(attach=lock.Attach(
            session=self.login.session, login_id=self.login_id, expiry_ms=self.login.expiry_ms,
            confirmed=self.confirmed, seen_term=self.term, seen_index=self.index, seen_more=self.seen_more)))
        stream = self.locks.Session(iter(outbox.get, None))
        try:
            self._read(stream, outbox)
        finally:
            with self.mutex:
                self.outbox = None
            outbox.put(None)
            stream.cancel()

    def _read(self, stream: Iterator[lock.SessionReply], outbox: queue.Queue[Any]) -> None:
        """Handles results in log order. It returns if the session has to attach again."""
        applied, ordered = 0, False
        backlog: list[lock.SessionReply] = []
        for message in stream:
            with self.mutex:
                if message.report:
                    raise RuntimeError("the lock servers have lost log entries")
                if message.HasField("attached"):
                    if message.attached.term < self.term or message.attached.applied < self.confirmed:
                        return  # a former master
                    applied, ordered, backlog = message.attached.applied, message.attached.ordered, []
                    self._resume(message.attached, outbox)
                if 0 < message.index < self.index or not ordered and any(r.seq > applied for r in message.replies):
                    return
                ordered = ordered or message.index > 0

                # With one call at a time, no reply above applied can come before the repeated one.
                for reply in message.replies:
                    self._handle_reply(reply)
                backlog.append(message)
                while backlog and self.confirmed >= applied:
                    self._handle_events(backlog.pop(0))

    def _resume(self, attached: lock.Attached, outbox: queue.Queue[Any]) -> None:
        self.seen_more = self.seen_more and attached.term == self.term
        self.term, self.index, self.values_lost = attached.term, attached.seen_index, attached.values_lost
        self.outbox = None if attached.doubt else outbox
        self._send()

    def _handle_reply(self, reply: lock.Reply) -> None:
        if self.asked is None or reply.seq != self.asked.seq:
            return
        if reply.outcome == lock.OUTCOME_QUEUED:
            self.queued = self.asked.lock
        else:
            self.results.put(reply)
        self.asked, self.confirmed, self.seen_more = None, reply.seq, True

    def _handle_events(self, message: lock.SessionReply) -> None:
        for event in message.events:
            self.seen_more = True
            if event.lock == self.queued and event.kind in (lock.EVENT_KIND_GRANTED, lock.EVENT_KIND_DENIED):
                self.queued = None
                self.results.put(event)
        if message.index:
            self.index, self.seen_more = message.index, False


def work(token: int) -> None:
    print("working with token", token, flush=True)
    input()


def main() -> None:
    session = Session(grpc.insecure_channel("unix:" + os.environ.get("GULM_SOCKET", "/run/gulm/node.sock")), "lock.py")
    space = session.call(op=lock.OP_JOIN, name=b"jobs").number
    work(session.call(op=lock.OP_LOCK, lock=1, lockspace=space, name=b"backup", mode=types.MODE_EX).token)
    session.call(op=lock.OP_UNLOCK, lock=1)
    session.logout()


if __name__ == "__main__":
    main()
