"""The S3 gateway beside SeaweedFS, by `strongroom-bench objects`."""

from ..figures import Beside, Section, Work
from ..machine import Setup

ROUNDS = "--rounds 2 --slice-ms 400"
SMALL_KIB = (4, 40)
# By their names in the figures.
ENCRYPTIONS = {
    "gateway": "SSE-S3",
    "gateway with SSE-KMS": "SSE-KMS",
    "gateway with DSSE-KMS": "DSSE-KMS",
    "gateway with SSE-C": "SSE-C",
}


def measure(setup: Setup, section: Section) -> None:
    def add(
        size: int, noun: str, feature: str, row: str, unit: str, work: Work, ours: str = "gateway"
    ) -> None:
        rate, beside = figures[f"{row}, {ours}"], Beside("SeaweedFS", figures[f"{row}, SeaweedFS"])
        section.at(size, noun).add(feature, "S3 gateway", rate, unit, work, beside)

    listed, large_mib = setup.sizes(1000), setup.sizes(10, least=8)
    kib_list = ",".join(map(str, [*SMALL_KIB, *(1024 * mib for mib in large_mib)]))
    figures = setup.bench_figures(
        f"objects --kib {kib_list} --each-encryption --listed {listed[0]},{listed[1]} {ROUNDS}"
    )
    for method in "PUT", "GET":
        for name, encryption in ENCRYPTIONS.items():
            for kib in SMALL_KIB:
                feature, row = f"{method}, {encryption}", f"{kib} KiB, {method}"
                add(kib, "KiB", feature, row, "/s", Work.LINEAR, name)
        for mib in large_mib:
            add(mib, "MiB", f"{method}, SSE-S3", f"{1024 * mib} KiB, {method}", "MiB/s", Work.SAME)
    for listing in "listing", "listing while they change":
        for size in listed:
            add(size, "objects", listing, f"{size} objects, {listing}", "objects/s", Work.SAME)
