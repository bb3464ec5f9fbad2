"""What the tests of deployments share. `cargo xtask deploy` runs them as root."""

import atexit
import configparser
import fcntl
import hashlib
import hmac
import http.client
import io
import json
import os
import re
import shlex
import shutil
import socket
import ssl
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[5]
DIST = ROOT / "target/dist"
TOOLS = Path(os.environ["STRONGROOM_TOOLS"])
PROGRAM = DIST / "image/usr/bin/strongroom"
# Tests that run at the same time need different names, because each removes its control groups at its end.
CGROUP = os.environ.get("TEST_CGROUP", "strongroom-test")
LATEST_RELEASE = re.search(r'const LATEST: &str = "(\w+)"', (ROOT / "crates/testing/xtask/src/upgrade.rs").read_text())[1]
BEGAN = time.monotonic()


def say(text):
    print(f"{time.monotonic() - BEGAN:5.0f} s  {text}", flush=True)


def sh(script, check=True, **options):
    """Runs a script of bash. Returns its output, and with `check=False` its errors, too."""
    if "input" not in options:
        options["stdin"] = subprocess.DEVNULL
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], capture_output=True, text=True, timeout=900, **options)
    assert done.returncode == 0 or not check, f"{script}\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout if check else done.stdout + done.stderr


def start(name, command):
    """Starts a server, with NAME.log. It ends with the namespace."""
    log = open(f"{name}.log", "a")
    return subprocess.Popen(["bash", "-c", f"exec {command}"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def fails(words, run, *arguments):
    """Requires that a script fails, and says these words."""
    try:
        said = run(*arguments)
    except AssertionError as error:
        assert words in str(error).replace(arguments[0], ""), error
    else:
        raise AssertionError(f"{arguments} did not fail: {said}")


def until(what, look, seconds=120):
    end, last = time.monotonic() + seconds, None
    while time.monotonic() < end:
        try:
            if last := look():
                return last
        except (AssertionError, OSError, LookupError) as error:
            last = error
        time.sleep(0.5)
    raise AssertionError(f"not within {seconds} s: {what}; last: {last}")


def blocks(page, kind):
    return re.findall(rf"^```{kind}\n(.*?)^```", (ROOT / "docs" / page).read_text(), re.S | re.M)


def commands(page):
    """A script for each block of commands."""
    return [re.sub(r"^\$ ", "", block, flags=re.M) for block in blocks(page, "console")]


def isolate(prepare=lambda: None):
    """Calls `prepare`, which may download. Then goes on in an empty directory, with its own network, mounts and processes."""
    if "STRONGROOM_ISOLATED" not in os.environ:
        prepare()
        work = tempfile.mkdtemp(prefix="strongroom-deploy-")
        os.chmod(work, 0o755)
        tools = [DIST / "image/usr/bin"] + [TOOLS / it / "bin" for it in ("kube-apiserver", "docker-compose", "age", "prometheus/usr")]
        path = ":".join(map(str, tools + ["/usr/sbin", "/usr/bin", os.environ["PATH"]]))
        environment = {"PATH": path, "HOME": work, "STRONGROOM_TOOLS": str(TOOLS), "STRONGROOM_ISOLATED": "1"}
        environment |= {name: os.environ[name] for name in ("STRONGROOM_XTASK", "CARGO_MANIFEST_DIR", "TEST_PROGRAM", "TEST_CGROUP", "STRONGROOM_EARLIER_PROGRAM") if name in os.environ}
        # The shell is process 1, and collects orphans.
        unshare = "unshare --net --mount --pid --uts --kill-child --mount-proc bash -c".split() + ['"$@"; exit $?', "-"]
        code = subprocess.run(unshare + [sys.executable, "-B", os.path.abspath(sys.argv[0])], cwd=work, env=environment).returncode
        sh(f"find /sys/fs/cgroup -depth -type d -regex '.*/\\({CGROUP}\\|k8s.io\\).*' -delete", check=False)
        if code == 0:
            shutil.rmtree(work)
        else:
            print(f"the logs are in {work}")
        sys.exit(code)
    sh("ip link set lo up; hostname test; for it in /run /var/log /var/lib; do mount -t tmpfs -o mode=755 none $it; done")
    Path("hosts").write_text("127.0.0.1 localhost test\n")
    sh("mount --bind hosts /etc/hosts")


def debian(name, packages):
    """The directory of a system with systemd and these packages."""
    folder = TOOLS / f"debian-with-{name}"
    with open(f"{folder}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            sh(f"rm -rf {folder}.part; mmdebstrap --variant=apt --include=systemd-sysv,dbus,adduser,libstdc++6,{packages} bookworm {folder}.part; mv {folder}.part {folder}")
    return folder


class Machine:
    """Boots the system in the directory NAME."""

    def __init__(self, name, flags):
        # Each systemd needs a control group of its own.
        join = f"for it in /sys/fs/cgroup/{{,systemd/,unified/}}; do [ -f $it/cgroup.procs ] || continue; mkdir -p $it/{CGROUP}-{name}; echo $$ >$it/{CGROUP}-{name}/cgroup.procs; done"
        nspawn = f"systemd-nspawn --quiet --boot --register=no --keep-unit --resolv-conf=off --console=pipe --capability=CAP_IPC_LOCK --directory {name} {flags}"
        self.process = start(name, f"bash -c '{join}; exec {nspawn}'")

    def run(self, script, user="root", check=True, **options):
        pid = sh(f"pgrep --parent {self.process.pid}").split()[0]
        return sh(f"nsenter --all --target {pid} runuser --login {user} --command {shlex.quote('set -eo pipefail; ' + script)}", check, **options)


def prepare_host(cluster, machine, name):
    """Gives the machine in the directory NAME its key and its token, as docs/integrations/disks.md says."""
    create, install = (it.replace("db-1", name) for it in blocks("integrations/disks.md", "sh")[:2])
    create_key, allow = create.split("\n", 1)
    key = re.search("[0-9a-f-]{36}", sh(f"{cluster.variables} {create_key}"))[0]
    sh(f"export {cluster.variables}\n{allow.replace('KEY', key)}")
    sh(f"mv host.token {name}/root/; cp {cluster.name}/ca.pem {name}/root/")
    addresses = json.dumps([cluster.address(it) for it in cluster.nodes])
    machine.run(re.sub("address = .*", f"address = {addresses}", install))


def unpack_registry():
    """Installing it would start a server."""
    if not (TOOLS / "registry").exists():
        with tempfile.TemporaryDirectory(dir=TOOLS) as folder:
            sh(f"apt-get download docker-registry || (apt-get update; apt-get download docker-registry); dpkg-deb -x *.deb registry; mv registry {TOOLS}/", cwd=folder)


def prometheus_programs():
    """Unpacked, because installing them would start servers."""
    if not (TOOLS / "prometheus/usr/bin/prometheus-alertmanager").exists():
        with tempfile.TemporaryDirectory() as folder:
            sh(f"apt-get download prometheus prometheus-alertmanager; for it in *.deb; do dpkg-deb -x $it {TOOLS}/prometheus; done", cwd=folder)


def python_packages(name, packages):
    """The directory of the programs of an environment."""
    folder = TOOLS / name
    if not (folder / "made").exists():
        sh(f"python3 -m venv {folder}; {folder}/bin/pip install --quiet {packages}; touch {folder}/made")
    return folder / "bin"


def image_of(name, program, more=()):
    """Writes an image with a program of this machine and these folders, and returns its file."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as files:
        files.add(program, "program")
        for library in re.findall(r"\s(/\S+) \(", sh(f"ldd {program}", check=False)):
            files.add(library)
        for source, target in more:
            files.add(source, target)
    rootfs = {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer.getvalue()).hexdigest()]}
    architecture = sh("dpkg --print-architecture").strip()
    config = {"architecture": architecture, "os": "linux", "config": {"Entrypoint": ["/program"]}, "rootfs": rootfs}
    manifest = [{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]
    path = re.sub(r"\W", "-", name) + ".tar"
    with tarfile.open(path, "w") as archive:
        for entry, content in ("layer.tar", layer.getvalue()), ("config.json", json.dumps(config).encode()), ("manifest.json", json.dumps(manifest).encode()):
            info = tarfile.TarInfo(entry)
            info.size = len(content)
            archive.addfile(info, io.BytesIO(content))
    return path


def docker():
    """Starts an engine, and loads our image."""
    Path("daemon.json").write_text("{}")
    start("docker", f"dockerd --config-file daemon.json --data-root $PWD/docker --cgroup-parent /{CGROUP} --dns 127.0.0.1")
    until("Docker", lambda: sh("docker info"))
    sh(f"mkdir -p .docker/cli-plugins; ln -s {TOOLS}/docker-compose/bin/docker-compose .docker/cli-plugins/")
    sh(commands("deployment/containers.md")[0], cwd=DIST)


def get(url):
    return json.loads(sh(f"curl --silent --fail --max-time 10 '{url}'"))


def credentials(path):
    profile = configparser.ConfigParser()
    profile.read(path)
    return {"access_key_id": profile["default"]["aws_access_key_id"], "secret_access_key": profile["default"]["aws_secret_access_key"]}


class Aws:
    """A client of AWS's protocols that never repeats a request, so that each failure shows."""

    def __init__(self, address, ca, key, name="localhost"):
        self.address, self.key, self.name = address, key, name
        self.tls = ssl.create_default_context(cafile=ca)

    def request(self, service, method, path, body, headers):
        now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        headers = headers | {"host": self.name, "x-amz-date": now, "x-amz-content-sha256": digest}
        if self.key.get("session_token"):
            headers["x-amz-security-token"] = self.key["session_token"]
        names, scope = ";".join(sorted(headers)), f"{now[:8]}/local/{service}/aws4_request"
        canonical = "\n".join([method, path, "", *(f"{it}:{headers[it]}" for it in sorted(headers)), "", names, digest])
        signature = f"AWS4{self.key['secret_access_key']}".encode()
        for part in *scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}":
            signature = hmac.digest(signature, part.encode(), "sha256")
        headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={self.key['access_key_id']}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        connection = http.client.HTTPConnection(self.name)
        with self.tls.wrap_socket(socket.create_connection(self.address, 30), server_hostname=self.name) as connection.sock:
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
            self.request_id, text = answer.getheader("x-amzn-requestid"), answer.read()
        assert answer.status == 200, f"{answer.status} {text}"
        return text

    def call(self, operation, headers={}, **parameters):
        headers = headers | {"x-amz-target": f"TrentService.{operation}", "content-type": "application/x-amz-json-1.1"}
        return json.loads(self.request("kms", "POST", "/", json.dumps(parameters).encode(), headers))


class Load:
    """Callers that make data keys and decrypt them, during a `with`. None of their requests may fail."""

    def __init__(self, clients, key):
        self.key, self.done, self.failures, self.longest, self.ends = key, 0, [], 0, False
        self.threads = [threading.Thread(target=self.work, args=[it], daemon=True) for it in clients]

    def work(self, client):
        while not self.ends:
            began = time.monotonic()
            try:
                made = client.call("GenerateDataKey", KeyId=self.key, NumberOfBytes=32)
                assert client.call("Decrypt", CiphertextBlob=made["CiphertextBlob"])["Plaintext"] == made["Plaintext"]
                self.done += 2
            except Exception as error:
                self.failures.append(f"at {time.monotonic() - BEGAN:.0f} s: {error!r}")
            self.longest = max(self.longest, time.monotonic() - began)
            time.sleep(0.02)

    def goes_on(self):
        goal = self.done + 100
        until("calls are answered", lambda: self.done > goal or self.failures)
        assert not self.failures, self.failures[:5]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        self.goes_on()
        return self

    def __exit__(self, error, *_):
        if not error:
            self.goes_on()
        self.ends = True
        for thread in self.threads:
            thread.join()
        say(f"{self.done} requests, {len(self.failures)} failed; the slowest pair took {self.longest:.1f} s")
        assert error or not self.failures, self.failures[:5]


class Cluster:
    """Nodes as processes, in the directory NAME, with one share."""

    def __init__(self, name, port, nodes=3, before="", days=397):
        self.name, self.port, self.before, self.processes, self.nodes = name, port, before, {}, range(1, nodes + 1)
        sh(f"{before} strongroom tls init --dir {name} --nodes {nodes} --port {port} --duration {days}d --write-config")
        self.variables = f"STRONGROOM_CLIENT_CONFIG={name}/client.toml"

    def configure(self, text):
        for node in self.nodes:
            with open(f"{self.name}/node-{node}.toml", "a") as file:
                file.write(text)

    def address(self, node, offset=0):
        return f"127.0.0.1:{self.port + 10 * (node - 1) + offset}"

    def start(self, node, program="strongroom", before=None):
        command = f"env {self.before if before is None else before} {program} server --config {self.name}/node-{node}.toml"
        self.processes[node] = start(f"{self.name}-{node}", command)
        until(f"{self.name} {node} runs", lambda: sh(f"strongroom health --live --monitor {self.address(node, 2)}"))

    def kill(self, node):
        self.processes[node].kill()
        self.processes[node].wait()

    def run(self, line, check=True):
        return sh(f"{self.variables} {self.before} strongroom {line}", check)

    def unseal(self):
        until("the share is taken", lambda: self.run(f"unseal --share-file {self.name}/share-1.txt"))
        until("all serve", lambda: all(sh(f"strongroom health --monitor {self.address(it, 2)}") for it in self.nodes))

    def form(self, flags=""):
        for node in self.nodes:
            self.start(node)
        self.run(f"--profile operator init --shares 1 --threshold 1 --share-dir {self.name} {flags}")
        self.variables += f" STRONGROOM_TOKEN_FILE={self.name}/administrator-token.txt"
        self.unseal()
        return self

    def restart(self):
        for node in self.nodes:
            self.kill(node)
        for node in self.nodes:
            self.start(node)
        self.unseal()

    def export(self):
        """Later commands are the administrator's."""
        for name, path in (it.split("=") for it in self.variables.split()):
            os.environ[name] = os.path.abspath(path)

    def leader(self):
        return until("a leader", lambda: get(f"http://{self.address(1, 2)}/status")["raft"]["leader_id"])


def on_failure(script):
    """Keeps the output of a script in `failure.log`."""
    atexit.register(lambda: hasattr(sys, "last_value") and Path("failure.log").write_text(sh(f"set +e; {script}", check=False)))
