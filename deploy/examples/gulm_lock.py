#!/usr/bin/env python3
"""Holds a cluster lock around part of a Python program. The argument is the number of steps to work."""

import contextlib
import os
import socket
import subprocess
import sys
import time
from typing import Callable, Iterator, NamedTuple


class Lock(NamedTuple):
    token: int
    slot: int
    check: Callable[[], None]  # raises OSError unless the lock is valid; for one thread of one process


@contextlib.contextmanager
def gulm_lock(name: str, *flags: str) -> Iterator[Lock]:
    """Flags are those of gulm_tool run. Raises CalledProcessError if the lock is not granted, or is not valid at the end."""
    command = ["gulm_tool", "run", "--coprocess", "--lock", name, *flags]
    owner, unanswered = os.getpid(), False
    ours, theirs = socket.socketpair()
    with theirs:
        tool = subprocess.Popen(command, stdin=theirs.fileno(), stdout=theirs.fileno())
    with tool, ours, ours.makefile(encoding="utf-8") as answers:

        def check() -> None:
            nonlocal unanswered
            if unanswered or os.getpid() != owner:  # it could read the answer to another check
                raise OSError(f"lock {name}: cannot check after an interrupted check, or in a forked child")
            unanswered = True
            ours.sendall(b"check\n")
            answer = answers.readline().strip()
            unanswered = False
            if answer != "valid":
                raise OSError(f"lock {name}: {answer or 'gulm_tool has exited'}")

        try:
            granted = answers.readline().split()
            if not granted:
                raise subprocess.CalledProcessError(tool.wait(), command)
            ours.settimeout(5)
            yield Lock(int(granted[1]), int(granted[2]), check)
        finally:
            if os.getpid() == owner:  # a forked child shares the socket
                ours.shutdown(socket.SHUT_WR)
    if tool.returncode != 0:
        raise subprocess.CalledProcessError(tool.returncode, command)


if __name__ == "__main__":
    with gulm_lock("report") as lock:
        for step in range(int(sys.argv[1]) if len(sys.argv) > 1 else 3):
            lock.check()
            print(f"step {step + 1} with token {lock.token}", flush=True)
            time.sleep(0.2)
