"""count.py SEED ROUNDS increments a value block with the Session of lock.py, whose streams break and lose what was on its way."""
import os
import random
import sys

import grpc
from lock import Rejected, Session, lock, types

dice = random.Random(sys.argv[1])


class Lossy(Session):
    def _read(self, stream, outbox):
        def messages():
            for message in stream:
                if (message.replies or message.events) and dice.random() < 0.25:
                    return
                yield message

        super()._read(messages(), outbox)


session = Lossy(grpc.insecure_channel("unix:" + os.environ["GULM_SOCKET"]), "count.py")
space = session.call(op=lock.OP_JOIN, name=b"jobs").number
session.call(op=lock.OP_LOCK, lock=1, lockspace=space, name=b"backup", mode=types.MODE_NL)
for request in dict(op=lock.OP_LOCK, lock=2, lockspace=space, name=b"backup"), dict(op=lock.OP_CONVERT, lock=1):
    try:
        session.call(mode=types.MODE_EX, flags=types.FLAG_TIMEOUT, timeout_ms=20, **request)
        sys.exit("granted beside the holder")
    except Rejected as error:
        assert str(error) == "TIMED_OUT", error
print("denied twice", flush=True)
input()

for _ in range(int(sys.argv[2])):
    grant = session.call(op=lock.OP_CONVERT, lock=1, mode=types.MODE_EX, flags=types.FLAG_VALBLK)
    assert grant.mode == types.MODE_EX, grant
    count = grant.value[0] + 1
    session.call(op=lock.OP_CONVERT, lock=1, mode=types.MODE_NL, flags=types.FLAG_VALBLK, value=bytes([count]))
    print("count", count, flush=True)
session.logout()
