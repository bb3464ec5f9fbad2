"""A new CA, and moves of all nodes, by their pages. machines.py calls this."""

import json
import ssl
from pathlib import Path

from common import Aws, Load, blocks, say, sh, until

CA = "workstation/home/ann/pki/ca.pem"
NODES = 1, 2, 3


class Application:
    """Checks host names. Like a load balancer, it tries the next node if one is down, but never after a bad certificate."""

    def __init__(self, key, endpoints, first):
        self.key, self.endpoints, self.first = key, endpoints, first

    def at(self, name, address):
        return Aws((address, 7400), CA, self.key, name)

    def call(self, operation, **parameters):
        for _, endpoint in sorted(self.endpoints.copy().items(), key=lambda it: it[0] != self.first):
            try:
                return self.at(*endpoint).call(operation, **parameters)
            except ssl.SSLCertVerificationError:
                raise
            except OSError as error:
                last = error
        raise last


def run(workstation, shares):
    all_shares = f"{shares} --share-file shares/alice.holder --identity alice.key"
    key = json.loads(workstation("strongroom access-key create app --output json"))
    endpoints = {node: (f"kms-{node}", f"10.77.0.{node + 1}") for node in NODES}
    applications = [Application(key, endpoints, node) for node in NODES]

    def move(node, name, address):
        """The machine loses its old address."""
        old, _ = endpoints.pop(node)
        workstation(f"ssh {old} sudo systemctl stop strongroom")
        sh(f"ip -n kms-{node} -4 address flush dev eth0; ip -n kms-{node} address add {address}/24 dev eth0")
        sh(f"for it in workstation kms-?; do echo {address} {name} >>$it/etc/hosts; done")
        return old

    def serves(node, name, address):
        until(f"{name} is unsealed", lambda: workstation(f"strongroom --address {name}:7400 unseal {shares}"))
        until(f"{name} is accepted", lambda: applications[0].at(name, address).call("GenerateDataKey", KeyId="alias/first", NumberOfBytes=32), 40)
        endpoints[node] = name, address

    [edit] = blocks("operations/members.md", "sh")
    with Load(applications, "alias/first") as load:
        old_ca = Path(CA).read_text()
        for step in blocks("security/certificates.md", "sh"):
            said = workstation(step)
            if "sleep" in step:
                assert "their file since: alice, bob, carol" in workstation("strongroom doctor 2>&1 || true")
            workstation(f"strongroom share verify {all_shares}")
            load.goes_on()
        assert old_ca not in Path(CA).read_text() and Path("kms-2/var/lib/strongroom/node/ca.pem").read_text() == Path(CA).read_text()
        say(said + workstation("strongroom --profile operator cluster ca status"))

        for node in NODES:
            name, address = f"new-{node}", f"10.77.0.1{node}"
            old = move(node, name, address)
            hosts = " ".join([name] + [host for host, _ in endpoints.values()])
            workstation(f"OLD={old} NEW={name} HOSTS='{hosts}'\n{edit}\nssh {name} sudo systemctl start strongroom")
            serves(node, name, address)
            load.goes_on()
        say("each node has moved")

    for node in NODES:
        move(node, f"far-{node}", f"10.77.0.2{node}")
    for node in NODES:
        workstation(f"OLD=new-{node} NEW=far-{node} HOSTS='far-1 far-2 far-3'\n{edit}")
    workstation("for n in 1 2 3; do ssh far-$n sudo systemctl start strongroom; done")
    for node in NODES:
        serves(node, f"far-{node}", f"10.77.0.2{node}")
    # All addresses in the holders' files are gone, so they name a node once.
    workstation(f"strongroom --address far-1:7400 share verify {all_shares}")
    until("the doctor is content", lambda: workstation("strongroom doctor"), 30)
    say("the cluster has moved as a whole")
