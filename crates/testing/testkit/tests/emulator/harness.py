"""What these programs share: the emulator's page, and a network that has only loopback, so that port 4566 is free.

They need root. TEST_PROGRAM is the path of `strongroom`.
"""

import contextlib
import os
import re
import sys
from pathlib import Path
from unittest import mock

sys.path.append(str(Path(__file__).resolve().parents[1] / "more-clients"))
from sandbox import PATIENCE_SECONDS, blocks, fails, run_again_in_namespaces, say, sh, start, until

__all__ = ["emulator", "fails", "printed", "run", "server", "sh"]


def printed(kind, words):
    """The page's first block of this kind that has these words."""
    return re.sub(r"^\$ ", "", next(it for it in blocks("applications/emulator.md", kind) if words in it), flags=re.M)


@contextlib.contextmanager
def server(command, ready):
    """Runs a server, and yields its output as soon as that has the words `ready`."""
    log = Path.home() / "server.log"
    log.write_text("")
    process = start(log.with_suffix(""), command)
    until(command, lambda: ready in log.read_text() or process.poll() is not None, PATIENCE_SECONDS)
    assert process.poll() is None, f"{command} has ended"
    yield log.read_text()
    process.terminate()
    process.wait(PATIENCE_SECONDS)


@contextlib.contextmanager
def emulator(flag="--emulator"):
    """Runs the page's command with this flag, and sets the variables that it prints."""
    with server(printed("sh", flag), "# Ready.") as said, mock.patch.dict(os.environ, re.findall(r"^export (\w+)=(.*)", said, re.M)):
        yield


def run(*steps):
    """Takes each step in a directory of its own, which has the page's seed."""
    if "STRONGROOM_ISOLATED" not in os.environ:
        os.environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        sys.exit(run_again_in_namespaces(tools=()))
    sh("ip link set lo up")
    # A call that is repeated would hide that it failed.
    os.environ["AWS_MAX_ATTEMPTS"] = "1"
    for step in steps:
        say(step.__name__.replace("_", " "))
        os.mkdir(step.__name__)
        with contextlib.chdir(step.__name__):
            Path("seed.toml").write_text(printed("toml", "[keys."))
            step()
    say("passed")
