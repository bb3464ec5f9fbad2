"""What the tests of docs/integrations/overview.md share.

Each test runs as root, in the environment of requirements.txt, with the path of `strongroom` in TEST_PROGRAM. It has
namespaces of its own, so it can use fixed ports, reaches no other host, and leaves no process or mount behind.
"""

import functools
import json
import os
import re
import secrets
import select
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
# The environment is tmp/engines in the build directory.
os.environ.setdefault("STRONGROOM_TOOLS", str(Path(sys.prefix).parent.parent / "tools"))
os.environ.setdefault("TEST_CGROUP", f"strongroom-engine-{secrets.token_hex(4)}")
sys.path.append(str(HERE.parent / "deploy"))

import common
from common import ROOT, TOOLS, sh

PROGRAM = os.environ["TEST_PROGRAM"] = os.path.abspath(os.environ["TEST_PROGRAM"])
# The data of the encrypted run, and of the control run. No part repeats, so LZ4 and Snappy keep the first occurrence whole.
SECRET = "Xq7vKz2JwR9pLm4T"
CONTROL = "Bn5cYh8DgF3sWa6U"
DEADLINE_SECONDS = 600

until = functools.partial(common.until, seconds=DEADLINE_SECONDS)


def begin(prepare=lambda: None):
    """Calls `prepare`, which may download, and isolates the test. Returns a cluster; later commands are its administrator's."""
    assert os.geteuid() == 0, "this test needs root"
    TOOLS.mkdir(exist_ok=True)
    common.isolate(prepare)
    sh("mkdir bin tmp")
    Path("bin/strongroom").symlink_to(PROGRAM)
    path = [Path.cwd() / "bin", Path(sys.executable).parent, TOOLS / "cosign/bin", os.environ["PATH"], TOOLS / "mongod/bin"]
    os.environ.update(PATH=":".join(map(str, path)), TMPDIR=os.path.abspath("tmp"), AWS_EC2_METADATA_DISABLED="true", STRONGROOM_TIMEOUT="60")
    cluster = common.Cluster("pki", 7400, nodes=1).form()
    cluster.export()
    return cluster


def printed(page, heading="# "):
    """The blocks of a page from this heading on, without prompts."""
    text = (ROOT / "docs" / page).read_text()
    blocks = re.findall(r"^```\w+\n(.*?)^```", text[text.index(heading) :], re.S | re.M)
    return [re.sub(r"^\$ ", "", it, flags=re.M) for it in blocks]


def files_with(text):
    """Searches the test's directory, which is also its home and has its temporary files, and its own /run and /var.

    It does not enter mounts: a host and a disk are searched in the files that back them.
    """
    found = []
    for path in sh("find . /run /var/lib /var/log -ignore_readdir_race -xdev -type f -print0").split("\0")[:-1]:
        try:
            if text in path or text.encode() in Path(path).read_bytes():
                found.append(path)
        except FileNotFoundError:
            pass  # A running server has just removed it.
    return found


def no_trace(text=SECRET):
    found = files_with(text)
    assert not found, f"plaintext in {found}"


def control_is_found(*places):
    """Requires that the search finds the data of the control run in each place, a regular expression for paths."""
    found = files_with(CONTROL)
    for place in places:
        assert any(re.search(place, it) for it in found), f"the search finds nothing in {place}, only in {found}"


class Application:
    """A Python process that keeps its caches between calls, during a `with`. `setup` is shell code that sets its variables."""

    def __init__(self, setup, code):
        with open("application.log", "a") as log:
            command = ["bash", "-ec", f'{setup}\nexec python -B "$0"', HERE / "application.py"]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        try:
            self(code)
        except AssertionError as error:
            self.__exit__(error)
            raise

    def __call__(self, code):
        """Runs statements, or returns the value of an expression. An exception becomes an AssertionError."""
        print(json.dumps(code), file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], DEADLINE_SECONDS)[0], f"no response to {code}"
        line = self.process.stdout.readline()
        assert line, f"the application has exited: {Path('application.log').read_text()[-3000:]}"
        response = json.loads(line)
        assert "error" not in response, response["error"]
        return response["value"]

    def __enter__(self):
        return self

    def __exit__(self, error, *_):
        if error:
            self.process.kill()
        self.process.stdin.close()
        self.process.wait(DEADLINE_SECONDS)
