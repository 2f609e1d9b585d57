#!/usr/bin/env python3
"""Holds cluster locks around parts of a Python program. The argument is the number of steps to work."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import os
import secrets
import select
import socket
import struct
import subprocess
import sys
import threading
import time
import urllib.parse
from types import TracebackType
from typing import Any, Callable, NamedTuple

CHECK_TIMEOUT, RELEASE_TIMEOUT = 5, 15  # seconds; only a gulm_tool that is stopped takes that long


class Lock(NamedTuple):
    token: int
    slot: int
    check: Callable[[], None]  # raises OSError unless the lock is valid; for any thread or worker process


class LockError(subprocess.CalledProcessError):
    """The lock was not granted, or was not valid at the end. returncode is that of gulm_tool run: 124 if another job has the lock."""

    def __str__(self) -> str:
        return str(self.stderr)


def mark_children() -> None:
    """Lets the node daemon find the children that this process leaves behind, even without cgroups."""
    marks, own = os.environ.get("GULM_JOB", ""), f"caller-{os.getpid()}-"
    if own not in marks:
        os.environ["GULM_JOB"] = f"{marks}:{own}{secrets.token_hex(16)}".lstrip(":")


class _Address(NamedTuple):
    name: bytes
    uid: int

    def connect(self) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX)
        try:
            connection.settimeout(None)  # the program may have set a default
            connection.connect(self.name)
            _, uid, _ = struct.unpack("iII", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
            if uid != self.uid:  # anyone can take the address of a process that has exited
                raise ConnectionRefusedError
        except BaseException:
            connection.close()
            raise
        return connection


def _send(connection: socket.socket, *words: str) -> None:
    connection.sendall(" ".join(urllib.parse.quote(os.fsencode(word)) for word in words).encode() + b"\n", socket.MSG_NOSIGNAL)


def _check(name: str, address: _Address, lock_id: str) -> None:
    try:
        with address.connect() as connection, connection.makefile("rb") as answers:
            connection.settimeout(CHECK_TIMEOUT)
            _send(connection, "check", lock_id)
            answer = answers.readline().decode().strip()
    except socket.timeout:
        raise TimeoutError(f"lock {name}: gulm_tool does not answer") from None
    except ConnectionError:
        answer = ""
    if not answer and os.geteuid() not in (0, address.uid):
        raise PermissionError(f"lock {name}: only root and the user who has taken it can check it")
    if answer != "valid":
        raise OSError(f"lock {name}: {answer or 'gulm_tool has exited'}")


class _Coprocess:
    """The gulm_tool that serves all locks of this process, and exits with it."""

    running: dict[tuple[int, int, str], _Coprocess] = {}
    starting = threading.RLock()

    def __init__(self) -> None:
        command = ["gulm_tool", "run", "--coprocess", "--listen"]
        mark_children()
        theirs, ours = os.pipe()
        try:
            self.tool = subprocess.Popen(command, stdin=theirs, stdout=subprocess.PIPE)
            assert self.tool.stdout
            with self.tool.stdout as output:
                address = output.readline().partition(b"@")[2].strip()
            if not address:
                raise LockError(self.tool.wait(), command, None, "gulm_tool has exited at its start: its standard error has the reason")
        except BaseException:
            os.close(ours)
            raise
        finally:
            os.close(theirs)
        os.set_inheritable(ours, True)  # it stays open: a child that has it is no daemon
        self.address = _Address(b"\0" + address, os.geteuid())

    @staticmethod
    def key() -> tuple[int, int, str]:
        return os.getpid(), os.geteuid(), os.environ.get("GULM_SOCKET", "")

    @classmethod
    def get(cls, dead: _Coprocess | None = None) -> _Coprocess:
        with cls.starting:
            key = cls.key()
            if cls.running.get(key) in (None, dead):
                cls.running[key] = cls()
            return cls.running[key]


# A child must not inherit the mutex from a thread that it does not have.
os.register_at_fork(before=_Coprocess.starting.acquire, after_in_parent=_Coprocess.starting.release, after_in_child=_Coprocess.starting.release)


class _Request:
    """One lock, with a connection of its own. Its user waits until that is readable, and then calls receive."""

    def __init__(self, name: str, flags: tuple[str, ...]) -> None:
        self.name, self.flags, self.owner = name, ["--lock", name, *flags], os.getpid()
        self.connection: socket.socket | None = None
        self.dead: _Coprocess | None = None
        self.unread = b""
        self.lock: Lock | None = None
        self.result = ""  # the last answer

    def send(self) -> None:
        self.coprocess = _Coprocess.get(self.dead)
        try:
            self.connection = self.coprocess.address.connect()
            _send(self.connection, "lock", *self.flags)
        except ConnectionError:
            self.send_again()

    def send_again(self) -> None:
        """Replaces a coprocess that has exited before it has read the request."""
        self.close()
        if self.dead:
            self.result = f"failed 125 lock {self.name}: gulm_tool exits at once"
        else:
            self.dead = self.coprocess
            self.send()

    def fileno(self) -> int:
        assert self.connection
        return self.connection.fileno()

    def receive(self, ending: bool) -> None:
        assert self.connection
        try:
            data = self.connection.recv(65536, socket.MSG_DONTWAIT)
        except ConnectionResetError:
            if not ending:
                return self.send_again()
            data = b""
        *lines, self.unread = (self.unread + data).split(b"\n")
        for line in map(bytes.decode, lines):
            if line.startswith("locked "):
                _, token, slot, lock_id = line.split()
                self.lock = Lock(int(token), int(slot), functools.partial(_check, self.name, self.coprocess.address, lock_id))
            else:
                self.result = line
        if not data and not self.result:
            stays = ", so the lock stays until this program and its children have exited" if self.lock else " before the grant"
            self.result = f"failed 125 lock {self.name}: gulm_tool has exited{stays}"

    def end(self, word: str) -> None:
        if self.result:
            return
        if not self.connection or os.getpid() != self.owner:  # a forked child shares the connection
            self.result = "released"
            return
        with contextlib.suppress(ConnectionError):  # receive tells why
            _send(self.connection, word)

    def time_out(self) -> None:
        self.result = f"failed 125 lock {self.name}: gulm_tool does not confirm the release"

    def close(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None

    def failure(self) -> LockError:
        _, status, reason = self.result.split(" ", 2)
        return LockError(int(status), ["gulm_tool", "run", "--coprocess", *self.flags], None, reason)


def _wait(request: _Request, ending: bool) -> None:
    readable = select.poll()
    readable.register(request, select.POLLIN)
    if readable.poll(RELEASE_TIMEOUT * 1000 if ending else None):
        request.receive(ending)
    else:
        request.time_out()


async def _wait_async(request: _Request, ending: bool) -> None:
    loop, woken, descriptor = asyncio.get_running_loop(), asyncio.Event(), request.fileno()
    loop.add_reader(descriptor, woken.set)
    timer = loop.call_later(RELEASE_TIMEOUT, woken.set)  # asyncio.wait_for can swallow a cancellation
    try:
        await woken.wait()
    finally:
        timer.cancel()
        loop.remove_reader(descriptor)
    try:
        request.receive(ending)
    except BlockingIOError:
        if ending:
            request.time_out()


def _end(request: _Request, word: str) -> None:
    with contextlib.closing(request):
        request.end(word)
        while not request.result:
            _wait(request, ending=True)


async def _end_async(request: _Request, word: str) -> None:
    with contextlib.closing(request):
        request.end(word)
        while not request.result:
            await _wait_async(request, ending=True)


class gulm_lock:
    """A lock for `with` and `async with`. Flags are those of gulm_tool run. Threads and tasks exclude each other, and can share one object."""

    # It uses no generator: the garbage collector, and the end of an event loop or of the program, would close that and release the lock.

    def __init__(self, name: str, *flags: str) -> None:
        self._name, self._flags = name, flags
        self._holds: dict[object, list[_Request]] = {}  # by thread or task

    def _enter(self, user: object, request: _Request) -> Lock:
        if not request.lock:
            raise request.failure()
        self._holds.setdefault(user, []).append(request)
        return request.lock

    def _leave(self, user: object) -> _Request:
        if user not in self._holds:  # another thread or task has entered for it
            if len(self._holds) != 1:
                raise RuntimeError(f"lock {self._name}: this thread or task does not hold it")
            (user,) = self._holds
        request = self._holds[user].pop()
        if not self._holds[user]:
            del self._holds[user]
        return request

    def __enter__(self) -> Lock:
        request = _Request(self._name, self._flags)
        try:
            request.send()
            while not request.lock and not request.result:
                _wait(request, ending=False)
            return self._enter(threading.get_ident(), request)
        except BaseException:
            _end(request, "cancel")  # that also gives up a grant which is on its way
            raise

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        request = self._leave(threading.get_ident())
        _end(request, "release")
        if kind is None and request.result != "released":
            raise request.failure()

    async def __aenter__(self) -> Lock:
        if _Coprocess.key() not in _Coprocess.running:
            await asyncio.to_thread(_Coprocess.get)
        request = _Request(self._name, self._flags)
        try:
            request.send()
            while not request.lock and not request.result:
                await _wait_async(request, ending=False)
            return self._enter(asyncio.current_task(), request)
        except BaseException:
            await _end_async(request, "cancel")
            raise

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        request = self._leave(asyncio.current_task())
        await _end_async(request, "release")
        if kind is None and request.result != "released":
            raise request.failure()

    def __call__(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Decorates a function, so that it runs under the lock."""

        def locked(*args: Any, **keywords: Any) -> Any:
            with self:
                return function(*args, **keywords)

        async def locked_async(*args: Any, **keywords: Any) -> Any:
            async with self:
                return await function(*args, **keywords)

        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"lock {self._name}: a generator would run after the release; take the lock inside it")
        return functools.wraps(function)(locked_async if inspect.iscoroutinefunction(function) else locked)


if __name__ == "__main__":
    with gulm_lock("report") as lock:
        for step in range(int(sys.argv[1]) if len(sys.argv) > 1 else 3):
            lock.check()
            print(f"step {step + 1} with token {lock.token}", flush=True)
            time.sleep(0.2)
