"""boto3 at the shared address of docs/deployment/install.md, while each machine in turn is sealed or silent. machines.py calls this."""

import json
import os
import subprocess
import time

from common import blocks, python_packages, say, sh

CALLS = """
import json, os, time
done, longest = 0, 0
while not os.path.exists("stop"):
    began = time.monotonic()
    kms.generate_data_key(KeyId="alias/first", NumberOfBytes=32)
    done, longest = done + 1, max(longest, time.monotonic() - began)
    if done == 1:
        print(flush=True)
    time.sleep(0.02)
print(json.dumps([done, longest]))
"""


def run(workstation, unseal):
    key = json.loads(workstation("strongroom access-key create app --output json"))
    environment = os.environ | {
        "AWS_ACCESS_KEY_ID": key["access_key_id"],
        "AWS_SECRET_ACCESS_KEY": key["secret_access_key"],
        "AWS_DEFAULT_REGION": "local",
        "AWS_CA_BUNDLE": "workstation/home/ann/pki/ca.pem",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    [client] = blocks("deployment/install.md", "python")

    def calls_go_on(what, begin, end):
        sh("rm -f stop")
        program = [python_packages("boto3", "boto3") / "python", "-c", client + CALLS]
        with subprocess.Popen(program, env=environment, stdout=subprocess.PIPE, text=True) as caller:
            try:
                caller.stdout.readline()
                begin()
                time.sleep(8)
            finally:
                sh("touch stop")
            result = caller.stdout.read()
        assert caller.returncode == 0, f"a call has failed while {what}"
        say("{}: {} calls, the longest {:.2f} s".format(what, *json.loads(result)))
        end()

    for node in 1, 2, 3:
        calls_go_on(f"kms-{node} is sealed", lambda: workstation(f"strongroom seal --address kms-{node}:7400"), unseal)
    for node in 1, 2, 3:
        nft = f"ip netns exec kms-{node} nft"
        drop = f"{nft} 'add table inet cut; add chain inet cut in {{ type filter hook input priority 0; policy drop; }}; add chain inet cut out {{ type filter hook output priority 0; policy drop; }}'"

        def heal():
            sh(f"{nft} delete table inet cut")
            workstation(f"ssh kms-{node} strongroom health --wait 30")
            time.sleep(3)

        calls_go_on(f"kms-{node} drops all packets", lambda: sh(drop), heal)
