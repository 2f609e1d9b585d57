#!/usr/bin/env python3
"""Holds cluster locks around parts of a Python program. The argument is the number of steps to work."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import functools
import inspect
import math
import os
import re
import select
import socket
import subprocess
import sys
import threading
import time
import urllib.parse
from collections.abc import Callable, Generator
from types import TracebackType
from typing import Any, NamedTuple, Optional, TypeVar

CHECK_TIMEOUT, ANSWER_TIMEOUT = 5, 10  # seconds; both cover a restart of the node daemon
_NO_ANSWER = "no answer from the node daemon"
_SECONDS = {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "m": 60, "h": 3600, "d": 86400}


class Lock(NamedTuple):
    token: int
    slot: int
    check: Callable[[], None]  # raises OSError unless the lock is valid; for any thread or worker process


class LockError(subprocess.CalledProcessError):
    """The lock was not granted, or was not valid at the end. returncode is that of gulm_tool run: 124 if another job has the lock."""

    def __str__(self) -> str:
        return str(self.stderr)


# The steps of a request serve both threads and tasks. Each yields a connection that is to become readable, if any, and a timeout.
_T = TypeVar("_T")
_Steps = Generator[tuple[Optional[socket.socket], float], None, _T]


def _run(steps: _Steps[_T]) -> _T:
    with contextlib.closing(steps):
        while True:
            try:
                connection, timeout = next(steps)
            except StopIteration as end:
                return end.value  # type: ignore[no-any-return]
            readable = select.poll()
            if connection:
                readable.register(connection, select.POLLIN)
            readable.poll(timeout * 1000)


async def _run_async(steps: _Steps[_T]) -> _T:
    loop = asyncio.get_running_loop()
    with contextlib.closing(steps):
        while True:
            try:
                connection, timeout = next(steps)
            except StopIteration as end:
                return end.value  # type: ignore[no-any-return]
            woken = asyncio.Event()
            timer = loop.call_later(timeout, woken.set)  # asyncio.wait_for can swallow a cancellation
            if connection:
                loop.add_reader(connection, woken.set)
            try:
                await woken.wait()
            finally:
                timer.cancel()
                if connection:
                    loop.remove_reader(connection)


def _answer(connection: socket.socket, deadline: float) -> _Steps[str]:
    """Returns "" if the connection ends or the deadline comes first."""
    unread = b""
    while (left := deadline - time.monotonic()) > 0:
        yield connection, min(left, 60)
        with contextlib.suppress(BlockingIOError):
            if not (data := connection.recv(65536)):
                break
            if data[0] == 0:  # the first frame of HTTP/2
                return "failed 125 the running node daemon is older than 0.7.0: restart it (systemctl restart gulm_noded)"
            *lines, unread = (unread + data).split(b"\n")
            for line in map(bytes.decode, lines):
                if not line.startswith("waiting "):
                    return line
                print(line, file=sys.stderr)
    return ""


# A few connections that owe no answer, since a new one costs more than a request. The daemon knows who has opened each.
_idle: dict[tuple[str, int, int], list[socket.socket]] = {}


def _ask_once(path: str, request: bytes, deadline: float) -> _Steps[str]:
    idle = _idle.setdefault((path, os.getpid(), os.geteuid()), [])
    try:
        connection, is_new = idle.pop(), False
    except IndexError:
        connection, is_new = socket.socket(socket.AF_UNIX), True
    answer = ""
    try:
        if is_new:
            connection.setblocking(False)
            connection.connect(path)
        with contextlib.suppress(ConnectionError):  # a daemon that rejects the connection has answered already
            connection.sendall(request, socket.MSG_NOSIGNAL)
        answer = yield from _answer(connection, deadline)
    finally:
        if answer.startswith(("locked", "valid", "released")) and len(idle) < 4:
            idle.append(connection)
        else:
            connection.close()  # so its answer, if it comes, is not taken for that to a later request
    return answer


@atexit.register
def _close_idle() -> None:
    for connection in [each for idle in _idle.values() for each in idle]:
        connection.close()


def _beside(path: str, *names: str) -> str:
    return os.path.join(os.path.dirname(path), *names)


def _ask(path: str, patience: float, *words: str) -> _Steps[str]:
    """Sends a request on one connection after the other, until it is answered."""
    request = " ".join(urllib.parse.quote(os.fsencode(word)) for word in words).encode() + b"\n"
    deadline, pause = time.monotonic() + patience, 0.001
    while True:
        try:
            if answer := (yield from _ask_once(path, request, deadline)):
                return answer
        except PermissionError:
            return f"failed 125 this user may not use {path}: add it to the group of the socket"
        except (ConnectionError, FileNotFoundError, BlockingIOError):
            if not any(os.path.exists(_beside(path, trace)) for trace in ("proof", "login", "drained")):
                return f"failed 125 no node daemon listens at {path}, and none was started there (systemctl start gulm_noded)"
        if time.monotonic() >= deadline:
            return f"failed 125 {_NO_ANSWER}"
        yield None, pause
        pause = min(2 * pause, 0.2)


def _check(path: str, name: str, grant: str) -> None:
    if (answer := _run(_ask(path, CHECK_TIMEOUT, "check", grant))) != "valid":
        raise OSError(f"lock {name}: {answer}")


class _Request:
    """One lock."""

    def __init__(self, name: str, flags: tuple[str, ...]) -> None:
        self.name, self.flags, self.owner = name, ["--lock", name, *flags], os.getpid()
        self.path = os.path.abspath(os.environ.get("GULM_SOCKET") or "/run/gulm/node.sock")
        self.id, self.grant = os.urandom(16).hex(), ""

    def patience(self) -> float:
        """A daemon that works ends a limited wait itself."""
        waits = re.findall(r"\0--wait[\0=]([^\0]*)", "\0".join(self.flags))
        parts = re.findall(r"(\d*\.?\d+)([a-z]*)", waits[-1]) if waits else [(math.inf, "")]
        return ANSWER_TIMEOUT + sum(float(number) * _SECONDS.get(unit, 1) for number, unit in parts)

    def take(self) -> _Steps[Lock]:
        answer = yield from _ask(self.path, self.patience(), "lock", "--id", self.id, *self.flags)
        if answer.endswith(_NO_ANSWER) and os.path.exists(_beside(self.path, "drained")):  # its daemon may be stopped
            answer = f"failed 124 this node is drained; {_NO_ANSWER}"
        if not answer.startswith("locked "):
            raise self.failure(answer)
        _, token, slot, self.grant = answer.split()
        return Lock(int(token), int(slot), functools.partial(_check, self.path, self.name, self.grant))

    def cancel(self, error: BaseException) -> _Steps[None]:
        """Withdraws the request, and gives up a grant that is on its way."""
        if not isinstance(error, LockError) or _NO_ANSWER in str(error):
            yield from _ask(self.path, 0.25 if isinstance(error, LockError) else ANSWER_TIMEOUT, "cancel", self.id)

    def release(self, error: BaseException | None) -> _Steps[None]:
        if os.getpid() != self.owner:  # a forked child
            return
        failed = error is not None and not (isinstance(error, SystemExit) and not error.code)
        request = ["release", self.grant, repr(error)[:200].encode(errors="replace").decode() if failed else ""]
        answer = yield from _ask(self.path, 0.25, *request)
        if answer.endswith(_NO_ANSWER):  # the note releases the lock without the daemon, so that a lease does not end this program
            with contextlib.suppress(OSError), open(_beside(self.path, "families", self.grant), "r+") as note:
                note.write("logged out\n")
            answer = yield from _ask(self.path, ANSWER_TIMEOUT, *request)
        if error is None and answer != "released":
            raise self.failure(answer)

    def failure(self, answer: str) -> LockError:
        failed = re.fullmatch(r"failed (\d+) (.*)", answer)
        return LockError(int(failed[1]) if failed else 125, ["lock", *self.flags], None, failed[2] if failed else answer)


class gulm_lock:
    """A lock for `with` and `async with`. Flags are those of gulm_tool run. Threads and tasks exclude each other, and can share one object."""

    # It is no generator: the garbage collector, and the end of an event loop or of the program, would close that and release the lock.

    def __init__(self, name: str, *flags: str) -> None:
        self._name, self._flags = name, flags
        self._holds: dict[object, list[_Request]] = {}  # by thread or task

    def _enter(self, user: object, request: _Request, lock: Lock) -> Lock:
        self._holds.setdefault(user, []).append(request)
        return lock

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
            return self._enter(threading.get_ident(), request, _run(request.take()))
        except BaseException as error:
            _run(request.cancel(error))
            raise

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        _run(self._leave(threading.get_ident()).release(error))

    async def __aenter__(self) -> Lock:
        request = _Request(self._name, self._flags)
        try:
            return self._enter(asyncio.current_task(), request, await _run_async(request.take()))
        except BaseException as error:
            await _run_async(request.cancel(error))
            raise

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await _run_async(self._leave(asyncio.current_task()).release(error))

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
