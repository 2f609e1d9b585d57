"""calls.py REQUEST... makes calls, given in protobuf's text format, with the Session of lock.py, and prints their results."""
import os
import sys

import grpc
from google.protobuf import text_format
from lock import Rejected, Session, lock

session = Session(grpc.insecure_channel("unix:" + os.environ["GULM_SOCKET"]), "calls.py")
for text in sys.argv[1:]:
    try:
        result = session.call(**{field.name: value for field, value in text_format.Parse(text, lock.Request()).ListFields()})
        print("token", result.token, "status", result.status)
    except Rejected as error:
        print(error)
session.logout()
