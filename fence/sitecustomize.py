# Python imports this module at start-up. It copies the agent's debug messages to a file in memory, each
# followed by a zero byte, and changes nothing else. The agent's own "verbose" would send them, passwords
# included, to the system log.
import logging
import os
import sys

# Types are in comments, since an agent may run under Python 2.
MYPY = False
if MYPY:
    from typing import Callable


def copying(debug):  # type: (Callable[..., None]) -> Callable[..., None]
    def copy(message, *args, **kwargs):  # type: (str, *object, **object) -> None
        try:
            text = "%s\0" % (message % args if args else message,)
        except (TypeError, ValueError):  # the logging module tolerates a wrong format too
            text = "\0"
        os.write(8, text.replace("\r\n", "\n").replace("\r", "\n").encode("utf-8", "replace"))  # transcriptFD
        debug(message, *args, **kwargs)

    return copy


# A wrapper may have closed the descriptor, or opened a file of its own on it.
if os.path.realpath("/proc/self/fd/8").startswith("/memfd:fence-transcript"):
    logging.debug = copying(logging.debug)

# The system may have a module of this name too.
sys.path.remove(os.path.dirname(__file__))
this = sys.modules.pop(__name__)
try:
    __import__(__name__)
except ImportError:
    sys.modules[__name__] = this
