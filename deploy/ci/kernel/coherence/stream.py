"""Chooses random operations. A node's reply is the only signal, and the next node must see the change at once."""

import fcntl
import itertools
import os
import random
from typing import NamedTuple

from checker import Checker
from operations import Operation

FEWEST_FILES, MOST_FILES = 30, 300
SIZES = [0, 10, 700, 3000, 3900, 5000, 20000]  # both file systems keep small files inside the inode
LEDGER_OWNER = 4  # the other files have lower user IDs


class OpenFile(NamedTuple):
    node: int
    path: str  # at the time of the open


class Stream:
    """One sequence of operations. Streams have their own files in common directories, so their inodes share ranges."""

    def __init__(self, checker: Checker, seed: int, number: int) -> None:
        self.checker = checker
        self.random = random.Random(f"{seed} {number}")
        self.prefix = f"s{number}-"
        self.directories = [f"{seed}/{name}" for name in ("common", "other", f"own{number}")]
        self.ledger = f"{seed}/ledger{number}"  # all nodes append to it; see quotas.py
        self.nodes = list(range(1, len(checker.addresses) + 1))  # those that are up
        self.favorite = self.nodes[number % len(self.nodes)]  # it gets most steps, so that it is delegated inodes
        self.serials = itertools.count(1)
        self.paths: list[str] = []  # of all files, oldest first
        self.open_files: dict[int, OpenFile] = {}  # by handle

    def begin(self) -> None:
        """Creates the directories, and tries the simplest case: a write to a file that all nodes cache."""
        self.checker.compare(self.favorite, [["mkdir", directory] for directory in self.directories])
        self.paths.append(self.new_path())
        for _ in range(2):
            self.checker.compare(self.favorite, [["create", self.paths[0], self.seed(), 700]])
            self.read(self.nodes, self.paths)
        self.checker.compare(self.favorite, [["create", self.ledger, 0, 0], ["chown", self.ledger, LEDGER_OWNER]])
        self.use_quota(self.favorite)

    def step(self) -> None:
        if self.favorite not in self.nodes or self.chance(0.03):
            self.favorite = self.random.choice(self.nodes)
        node = self.favorite if self.chance(0.7) else self.random.choice(self.nodes)
        if len(self.paths) < FEWEST_FILES:
            self.create_many(node)
            return
        weights = {
            self.change_some: 38,
            self.use_open_file: 22,
            self.read_many: 13,
            self.create_many: 7 if len(self.paths) < MOST_FILES else 0,
            self.evict_elsewhere: 5,
            self.list_directories: 4,
            self.use_quota: 4,
            self.delete_many: 3,
            self.set_time: 3,
            self.sync: 1,
        }
        self.random.choices(list(weights), list(weights.values()))[0](node)

    def end(self) -> None:
        for handle in list(self.open_files):
            self.close(handle)
        for node in self.nodes:
            self.list_directories(node)
        self.read(self.nodes, self.paths)

    # Crashes

    def close_deleted(self, node: int) -> None:
        """GFS2 does not free a deleted file that a crashed node had open, and fsck could not tell that from a leak."""
        for handle in self.handles_of(node):
            if os.fstat(self.checker.reference.fds[handle]).st_nlink == 0:
                self.close(handle)

    def fill_journal(self, node: int) -> list[str]:
        """Makes durable changes that other nodes see only after a replay of the node's journal, and returns their paths."""
        paths = self.some_paths(10)
        self.checker.compare(node, [["append", path, self.seed(), 500] for path in paths])
        paths += self.create(node, 10)
        self.checker.succeed(node, [["fsync", path] for path in paths + self.directories])
        return paths

    def lose(self, node: int) -> None:
        self.nodes.remove(node)
        del self.checker.connections[node]
        for handle in self.handles_of(node):
            self.checker.reference.close(self.open_files.pop(handle).path, handle)

    # Steps

    def create_many(self, node: int) -> None:
        if self.chance(0.15):  # large files spread their inodes over many ranges
            paths = self.create(node, 8)
            self.checker.compare(node, [["allocate", path, 2 << 20] for path in paths])
        else:
            paths = self.create(node, self.random.choice([10, 30, 60]))
        self.look(self.some_others(node), self.random.choice([paths[:1], paths]))

    def delete_many(self, node: int) -> None:
        paths = self.some_paths(self.random.choice([5, 25]))
        self.checker.compare(node, [operation for path in paths for operation in self.delete(path)])
        self.look(self.some_others(node), paths)

    def read_many(self, _: int) -> None:
        self.look([self.random.choice(self.nodes)], self.some_paths(self.random.choice([3, 20, 60])))

    def list_directories(self, node: int) -> None:
        self.checker.compare(node, [["names", directory, self.prefix] for directory in self.directories])

    def evict_elsewhere(self, node: int) -> None:
        """Lets the node take inodes back into its delegations."""
        for other in self.some_others(node):
            self.checker.succeed(other, [["drop_caches", "", self.random.choice("23")]])

    def use_quota(self, _: int) -> None:
        self.checker.compare(self.random.choice(self.nodes), [["append", self.ledger, self.seed(), 4096], ["stat", self.ledger]])

    def sync(self, node: int) -> None:
        """Also writes the node's quota changes."""
        self.checker.succeed(node, [["syncfs", ""]])

    def set_time(self, node: int) -> None:
        path = self.random.choice(self.paths)
        self.checker.compare(node, [["utime", path, self.seed() * 10**9 + 7]])
        for other in self.some_others(node):
            self.checker.compare(other, [["mtime", path]])

    def change_some(self, node: int) -> None:
        paths = [self.busy_path()] if self.chance(0.3) else self.some_paths(self.random.choice([1, 1, 3, 12]))
        changes = [self.modify] * 11 + [self.replace, self.move, self.move_over, self.link, self.delete]
        operations = [operation for path in paths for operation in self.random.choice(changes)(path)]
        self.checker.compare(node, operations)
        paths += [operation[2] for operation in operations if operation[0] in ("rename", "link")]
        self.read_open_files(paths)
        self.look(self.some_others(node), paths)

    def use_open_file(self, _: int) -> None:
        if len(self.open_files) < self.random.choice([3, 3, 8]):
            self.open(self.random.choice(self.nodes), self.busy_path() if self.chance(0.6) else self.random.choice(self.paths))
            return
        use = self.random.choice([self.write_open] * 3 + [self.flock] * 2 + [self.close])
        use(self.random.choice(list(self.open_files)))

    # Changes of one file. They update self.paths and return operations.

    def modify(self, path: str) -> list[Operation]:
        seed, size, key = self.seed(), self.random.choice(SIZES), self.random.choice(["user.a", "user.b"])
        choices: list[Operation] = [
            ["create", path, seed, size],
            ["write", path, seed, size + 1, self.random.choice([0, 100, 4000])],
            ["append", path, seed, 500],
            ["write_direct", path, seed],
            ["write_mapped", path, seed],
            ["truncate", path, size],
            ["chmod", path, 0o600 | self.random.randrange(0o100)],
            ["chown", path, self.random.randrange(1, LEDGER_OWNER)],
            ["setxattr", path, key, seed, self.random.choice([5, 300])],
            ["removexattr", path, key],
        ]
        return [self.random.choice(choices)]

    def replace(self, path: str) -> list[Operation]:
        new = self.new_path()
        return [["create", new, self.seed(), self.random.choice(SIZES)], ["rename", new, path]]

    def move(self, path: str) -> list[Operation]:
        self.paths.remove(path)
        self.paths.append(self.new_path())
        return [["rename", path, self.paths[-1]]]

    def move_over(self, path: str) -> list[Operation]:
        self.paths.remove(path)
        return [["rename", path, self.random.choice(self.paths)], ["unlink", path]]  # between two links, rename does nothing

    def link(self, path: str) -> list[Operation]:
        self.paths.append(self.new_path())
        return [["link", path, self.paths[-1]]]

    def delete(self, path: str) -> list[Operation]:
        self.paths.remove(path)
        return [["unlink", path]]

    # Open files

    def open(self, node: int, path: str) -> None:
        handle = next(self.serials)
        self.checker.compare(node, [["open", path, handle]])
        self.open_files[handle] = OpenFile(node, path)

    def close(self, handle: int) -> None:
        node, path = self.open_files.pop(handle)
        self.checker.compare(node, [["close", path, handle]])

    def inode_of(self, handle: int) -> int:
        return os.fstat(self.checker.reference.fds[handle]).st_ino

    def flock(self, handle: int) -> None:
        node, path = self.open_files[handle]
        # GFS2 blocks even LOCK_NB behind a lock of the same node that another node has tried; see kernel.md.
        inode = self.inode_of(handle)
        others = [other for other in self.handles_of(node) if other != handle and self.inode_of(other) == inode]
        for other in others:
            self.checker.compare(node, [["flock", path, other, fcntl.LOCK_UN]])
        self.checker.compare(node, [["flock", path, handle, self.random.choice([fcntl.LOCK_UN, fcntl.LOCK_SH, fcntl.LOCK_EX])]])

    def write_open(self, handle: int) -> None:
        node, path = self.open_files[handle]
        size = self.checker.reference.mapped_size(handle)
        if size and self.chance(0.7):
            self.checker.compare(node, [["store", path, handle, self.seed(), size]])
        else:
            self.checker.compare(node, [["write_open", path, handle, self.seed(), 600]])
        self.read_open_files([path])

    def read_open_files(self, paths: list[str]) -> None:
        for handle, (node, path) in self.open_files.items():
            if path not in paths:
                continue
            if size := self.checker.reference.mapped_size(handle):
                self.checker.compare(node, [["load", path, handle, size]])
            self.checker.compare(node, [["read_open", path, handle]])

    def handles_of(self, node: int) -> list[int]:
        return [handle for handle, file in self.open_files.items() if file.node == node]

    # Parts of several steps

    def create(self, node: int, count: int) -> list[str]:
        directory = self.random.choice(self.directories)
        paths = [self.new_path(directory) for _ in range(count)]
        self.checker.compare(node, [["create", path, self.seed(), self.random.choice(SIZES)] for path in paths])
        self.paths += paths
        return paths

    def read(self, nodes: list[int], paths: list[str]) -> None:
        for node in nodes:
            self.checker.compare(node, [["read", path] for path in paths])

    def look(self, nodes: list[int], paths: list[str]) -> None:
        for node in nodes:
            self.checker.compare(node, [[self.random.choice(["read", "read", "stat"]), path] for path in paths])

    # Random choices

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def seed(self) -> int:
        return self.random.getrandbits(30)

    def new_path(self, directory: str = "") -> str:
        return f"{directory or self.random.choice(self.directories)}/{self.prefix}{next(self.serials)}"

    def some_paths(self, count: int) -> list[str]:
        """Returns up to count files, either scattered or created one after the other."""
        if self.chance(0.5):
            return self.random.sample(self.paths, min(count, len(self.paths)))
        first = self.random.randrange(len(self.paths))
        return self.paths[first:first + count]

    def busy_path(self) -> str:
        """Prefers a file that a node has open."""
        return self.random.choice([file.path for file in self.open_files.values() if file.path in self.paths] or self.paths)

    def some_others(self, node: int) -> list[int]:
        others = [other for other in self.nodes if other != node]
        return self.random.sample(others, self.random.choice([0, 1, 1, len(others)]))
