#!/usr/bin/env python3
"""Holds a cluster lock around part of a Python program. The argument is the number of steps to work."""

import contextlib
import os
import secrets
import select
import subprocess
import sys
import time
from typing import Callable, Iterator, NamedTuple


class Lock(NamedTuple):
    token: int
    slot: int
    check: Callable[[], None]  # raises OSError unless the lock is valid; for one thread of one process


def mark_children() -> None:
    """Lets the node daemon find the children that this process leaves behind, even without cgroups."""
    marks, own = os.environ.get("GULM_JOB", ""), f"caller-{os.getpid()}-"
    if own not in marks:
        os.environ["GULM_JOB"] = f"{marks}:{own}{secrets.token_hex(16)}".lstrip(":")


@contextlib.contextmanager
def gulm_lock(name: str, *flags: str) -> Iterator[Lock]:
    """Flags are those of gulm_tool run. Raises CalledProcessError if the lock is not granted, or is not valid at the end."""
    command = ["gulm_tool", "run", "--coprocess", "--lock", name, *flags]
    owner, unanswered = os.getpid(), False
    mark_children()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as tool:
        assert tool.stdin and tool.stdout
        requests, answers = tool.stdin, tool.stdout
        os.set_inheritable(requests.fileno(), True)  # a child that has it open is no daemon
        answered = select.poll()
        answered.register(answers, select.POLLIN)

        def check() -> None:
            nonlocal unanswered
            if unanswered or os.getpid() != owner:  # it could read the answer to another check
                raise OSError(f"lock {name}: cannot check after an interrupted check, or in a forked child")
            unanswered = True
            requests.write(b"check\n")
            if not answered.poll(5000):
                raise TimeoutError(f"lock {name}: gulm_tool does not answer")
            answer = answers.readline().decode().strip()
            unanswered = False
            if answer != "valid":
                raise OSError(f"lock {name}: {answer or 'gulm_tool has exited'}")

        try:
            granted = answers.readline().split()
            if not granted:
                raise subprocess.CalledProcessError(tool.wait(), command)
            yield Lock(int(granted[1]), int(granted[2]), check)
        finally:
            if os.getpid() == owner:  # a forked child shares the pipe
                with contextlib.suppress(BrokenPipeError):  # the exit status tells why
                    requests.write(b"release\n")
                tool.wait()
    if tool.returncode != 0:
        raise subprocess.CalledProcessError(tool.returncode, command)


if __name__ == "__main__":
    with gulm_lock("report") as lock:
        for step in range(int(sys.argv[1]) if len(sys.argv) > 1 else 3):
            lock.check()
            print(f"step {step + 1} with token {lock.token}", flush=True)
            time.sleep(0.2)
