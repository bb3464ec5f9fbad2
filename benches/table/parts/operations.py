"""Key operations under load, by `strongroom-bench`, whose client speaks gRPC too."""

from ..figures import Beside, Section, Work
from ..machine import Setup

# The name in an argument, the name in the figures, and the feature.
WORKLOADS = [
    ("data-key", "DataKey", "data key"),
    ("decrypt", "Decrypt", "Decrypt"),
    ("mac", "Mac", "GenerateMac"),
    ("ed25519", "Ed25519", "Sign, Ed25519"),
    ("p256", "P256", "Sign, P-256"),
    ("rsa2048", "Rsa2048", "Sign, RSA-2048"),
]
IN_FLIGHT = (8, 80)
# A discarded round would leave a row without its figure.
ROUNDS = "--rounds 3 --slice-ms 500 --foreign-max 100 --stolen-max 100"


def measure(setup: Setup, section: Section) -> None:
    only = ",".join(argument for argument, _, _ in WORKLOADS)
    counts = ",".join(map(str, IN_FLIGHT))
    figures = setup.bench_figures(f"peers --only {only} --in-flight {counts} {ROUNDS}")
    for _, workload, feature in WORKLOADS:
        interfaces = ["gRPC", "AWS's protocol"] + (["transit"] if workload == "DataKey" else [])
        for in_flight in IN_FLIGHT:
            record = section.at(in_flight, "in flight")
            row = f"{workload}, {in_flight} in flight"
            openbao = Beside("OpenBao", figures[f"{row}: OpenBao: calls a second"])
            for interface in interfaces:
                rate = figures[f"{row}: {interface}: calls a second"]
                record.add(feature, interface, rate, "/s", Work.SAME, openbao)

    for items in setup.sizes(25):
        figures = setup.bench_figures(f"uses --batch {items} --in-flight 16 {ROUNDS}")
        assert figures["cluster: refused calls"] == 0, figures
        rate = items * figures["cluster: calls a second"]
        echo = Beside("calls of the echo", figures["echo: calls a second"])
        section.at(items, "items").add("batch of data keys", "gRPC", rate, "/s", Work.SAME, echo)
