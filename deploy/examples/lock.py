#!/usr/bin/python3
"""Runs work() under the lock "backup", and resumes after a failover. proto/protocol.md explains each step."""
import contextlib
import itertools
import os
import queue
import struct
import sys
import threading
import time
import zlib
from typing import Any, Callable, Iterator, Optional, Union

import grpc
from gulm.v1 import core_pb2 as core, core_pb2_grpc, lock_pb2 as lock, lock_pb2_grpc, types_pb2 as types

Result = Union[lock.Reply, lock.Event]
SOCKET = os.environ.get("GULM_SOCKET", "/run/gulm/node.sock")
TRANSIENT = {"UNAVAILABLE", "ABORTED", "CANCELLED", "DEADLINE_EXCEEDED", "INTERNAL"}
SESSION_OVER = {"NO_SESSION", "STALE_INCARNATION", "NODE_EXPIRED"}


class Rejected(Exception):
    """A request has failed. After a denied conversion, result.mode is the mode that remains."""

    def __init__(self, result: Result) -> None:
        super().__init__(result.reason)
        self.result = result


def field(message: bytes, number: int) -> bytes:
    """Returns a field of an encoded message that has only integers, strings and messages."""
    rest = iter(message)

    def varint() -> int:
        byte = next(rest, 0)
        return byte if byte < 128 else byte - 128 + 128 * varint()

    while tag := varint():
        size = varint()  # or the value of an integer
        content = bytes(itertools.islice(rest, size if tag % 8 == 2 else 0))
        if tag // 8 == number:
            return content
    return b""


def reason(error: grpc.RpcError) -> str:
    """Returns the reason in the ErrorInfo of a failed call, "" for none. The package grpcio-status can do that too."""
    status = dict(error.trailing_metadata() or ()).get("grpc-status-details-bin", b"")
    return field(field(field(status, 3), 2), 1).decode()  # Status.details, Any.value, ErrorInfo.reason


def since_boot() -> int:
    """Returns CLOCK_BOOTTIME of the initial time namespace, in nanoseconds."""
    offset = 0
    with contextlib.suppress(FileNotFoundError), open("/proc/self/timens_offsets") as offsets:
        offset = sum(int(s) * 10**9 + int(ns) for clock, s, ns in map(str.split, offsets) if clock == "boottime")
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) - offset


def read_numbers(name: str, count: int) -> tuple[int, ...]:
    """Returns the numbers in a file of the node daemon, none if it is missing or damaged."""
    size = 8 * count
    with contextlib.suppress(FileNotFoundError), open(os.path.join(os.path.dirname(SOCKET), name), "rb") as file:
        for _ in range(3):  # the daemon may be writing
            content = os.pread(file.fileno(), size + 4, 0).ljust(size + 4)
            *numbers, checksum = struct.unpack(f"<{count}QI", content)
            if checksum == zlib.crc32(content[:size]):
                return tuple(numbers)
    return ()


def retry(call: Callable[..., Any], *arguments: Any) -> Any:
    while True:
        try:
            return call(*arguments)
        except grpc.RpcError as error:
            if error.code().name not in TRANSIENT:
                raise
        time.sleep(0.1)


class Session:
    """A session with one call at a time. The process exits if its locks are lost."""

    def __init__(self, channel: grpc.Channel, process: str) -> None:
        self.core, self.locks = core_pb2_grpc.CoreServiceStub(channel), lock_pb2_grpc.LockServiceStub(channel)
        self.login_id = os.urandom(16)
        self.login = retry(self.core.Login, core.LoginRequest(login_id=self.login_id, process=process, program=core.Program()))
        self.results: queue.Queue[Result] = queue.Queue()
        self.modes: dict[int, int] = {}  # of the locks that are held
        self.closing = False
        self.proved = 0  # the newest proof of life since the locks were granted

        self.mutex = threading.Lock()  # guards the rest
        self.outbox: Optional[queue.Queue[Any]] = None  # None while the stream takes no requests
        self.asked: Optional[lock.Request] = None  # has no reply yet; its seq is confirmed + 1
        self.asked_in = 0  # the term in which it was first sent
        self.queued: Optional[int] = None  # the lock whose request waits for an event
        self.confirmed = self.term = self.index = self.values_lost = self.lost_tokens = 0
        self.seen_more = False
        threading.Thread(target=self._stay_attached, daemon=True).start()

    def join(self, name: bytes) -> int:
        """Returns the number of a lockspace. In a leases-only cluster it gets the cluster's lease."""
        lease = self.login.cluster_lease_ms
        return self.call(op=lock.OP_JOIN, name=name, policy=types.POLICY_LEASE if lease else types.POLICY_FENCE, lease_ms=lease).number

    def call(self, **fields: Any) -> Result:
        """Sends a request and returns its result, which is an event if the request had to wait."""
        request = lock.Request(**fields)
        result, stale = self._exchange(**fields), False
        while self._undo_lost_grant(request, result):
            stale = stale or bool(result.value)
            result = self._exchange(**fields)
        if stale:  # the value block may have ended with the undone lock, and come back as zeros
            result.status |= types.STATUS_VALNOTVALID
        self._finish(request, result)
        if result.reason:
            raise Rejected(result)
        return result

    def valid(self) -> bool:
        """Reports whether the locks are certainly held at this moment. It sends nothing."""
        sent = self._proof()
        if self._silence(self.proved, sent) >= self.login.cluster_lease_ms * 10**6 > 0:
            raise RuntimeError("the lease has run out")  # for good, whatever the servers say now
        self.proved = max(self.proved, sent)
        return sent > 0 and 0 <= since_boot() - sent < self.login.expiry_ms * 10**6 * 2 // 3

    def wait_until_valid(self) -> None:
        """Call it before each write. Under a lease nothing else stops a process whose locks may have moved."""
        while not self.valid():
            time.sleep(0.1)

    def logout(self) -> None:
        self.closing = True
        try:
            retry(self.core.Logout, core.LogoutRequest(session=self.login.session, login_id=self.login_id))
        except grpc.RpcError as error:
            if reason(error) != "NO_SESSION":  # an earlier attempt has succeeded
                raise

    def _proof(self) -> int:
        """Returns when the node's newest acknowledged heartbeat was sent, 0 if that is unknown."""
        daemon, sent = read_numbers("proof", 2) or (0, 0)
        return sent if daemon == self.login.daemon else 0

    def _silence(self, earlier: int, later: int) -> int:
        """Returns the longest silence of the node between two proofs."""
        newest, *pairs = read_numbers("silences", 17) or (0,)
        if newest < later:
            return since_boot() - earlier
        return max((length for end, length in zip(pairs[::2], pairs[1::2]) if end > earlier), default=0)

    def _exchange(self, **fields: Any) -> Result:
        with self.mutex:
            self.asked, self.asked_in = lock.Request(seq=self.confirmed + 1, **fields), 0
            self._send()
        return self.results.get()

    def _undo_lost_grant(self, request: lock.Request, result: Result) -> bool:
        """Undoes a grant from before a loss of log entries, since others may have had the lock in between."""
        with self.mutex:
            lost = 0 < result.token <= self.lost_tokens
        if not lost or result.reason or request.flags & types.FLAG_ORPHAN:
            return False
        if request.op == lock.OP_LOCK:
            self._exchange(op=lock.OP_UNLOCK, lock=request.lock, flags=types.FLAG_ORPHAN)
            return True
        if request.op != lock.OP_CONVERT or result.status & types.STATUS_DEMOTED:
            return False
        before = self.modes[request.lock]
        if result.mode <= before or (before, result.mode) == (types.MODE_CW, types.MODE_PR):
            return False  # it has gained nothing, or could not return
        kept = request.flags & (types.FLAG_PERSISTENT | types.FLAG_NOCALLBACKS)
        self._exchange(op=lock.OP_CONVERT, lock=request.lock, mode=before, flags=kept)
        return True

    def _finish(self, request: lock.Request, result: Result) -> None:
        """Notes the lock's new mode, and sends what the end of a call requires."""
        waited, granted = isinstance(result, lock.Event), not result.reason
        if not self.modes and request.op == lock.OP_LOCK:  # earlier silences do not concern a new lock
            self.proved = self._proof()
        if request.op == lock.OP_UNLOCK:
            self.modes.pop(request.lock, None)
            if result.reason == "INVALID":  # the lock is still held
                self._exchange(op=lock.OP_UNLOCK, lock=request.lock, flags=types.FLAG_IVVALBLK)
        elif (request.op == lock.OP_LOCK and granted) or (request.op == lock.OP_CONVERT and (granted or waited)):
            self.modes[request.lock] = result.mode
        elif waited:  # acknowledges the denial of a lock, or either event of a range
            self._exchange(op=lock.OP_UNLOCK, lock=request.lock)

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
                self._run_stream()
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
        except grpc.RpcError as error:
            if reason(error) in SESSION_OVER:
                raise RuntimeError(reason(error)) from error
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
                if any(r.reason == "OUT_OF_ORDER" for r in message.replies):
                    return  # that request is still unanswered
                ordered = ordered or message.index > 0

                # With one call at a time, no reply above applied can come before the repeated one.
                for reply in message.replies:
                    self._handle_reply(reply)
                backlog.append(message)
                while backlog and self.confirmed >= applied:
                    self._handle_events(backlog.pop(0))

    def _resume(self, attached: lock.Attached, outbox: queue.Queue[Any]) -> None:
        self.seen_more = self.seen_more and attached.term == self.term
        self.term, self.index = attached.term, attached.seen_index
        self.values_lost, self.lost_tokens = attached.values_lost, attached.lost_tokens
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


def work(session: Session, token: int) -> None:
    session.wait_until_valid()
    print("working with token", token, flush=True)
    input()
    session.wait_until_valid()
    print("done with token", token, flush=True)


def main() -> None:
    session = Session(grpc.insecure_channel("unix:" + SOCKET), "lock.py")
    space = session.join(b"jobs")
    work(session, session.call(op=lock.OP_LOCK, lock=1, lockspace=space, name=b"backup", mode=types.MODE_EX).token)
    session.call(op=lock.OP_UNLOCK, lock=1)
    session.logout()


if __name__ == "__main__":
    main()
