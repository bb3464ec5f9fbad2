"""docs/integrations/parquet.md and docs/integrations/cold-archives.md as printed."""

import os
from pathlib import Path

from common import Cluster, blocks, commands, fails, isolate, python_packages, say, sh

PACKAGES = "pyarrow==27.0.0 boto3==1.45.16 mypy ruff"
SECRET = "a-secret-that-no-disk-may-show"

isolate(lambda: python_packages("parquet", PACKAGES))
os.environ["PATH"] = f"{python_packages('parquet', PACKAGES)}:{os.environ['PATH']}"
cluster = Cluster("pki", 7400).form()
cluster.export()

sh(commands("integrations/parquet.md")[0])
Path("lake.py").write_text(blocks("integrations/parquet.md", "python")[0])
sh("ruff check lake.py; mypy --strict --ignore-missing-imports --allow-subclassing-any lake.py")
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


def lake(code):
    return sh(". ./etl.env; python -", input=f"from lake import *\n{code}")


lake(f"write(pa.table({{'name': ['name-{SECRET}'], 'salary': ['salary-{SECRET}']}}), 'staff.parquet')")
assert not any(it in Path("staff.parquet").read_bytes() for it in (SECRET.encode(), b"salary"))
cluster.run("key rotate lake-salaries")
cluster.restart()
name, salary = (f"print(read('staff.parquet', ['{it}']).to_pylist())" for it in ("name", "salary"))
assert f"salary-{SECRET}" in lake(salary)
cluster.run("key disable lake-salaries")
fails("DisabledException", lake, salary)
assert f"name-{SECRET}" in lake(name)
say("columns of Parquet are encrypted, and each closes with its key")

prepare, write, read = commands("integrations/cold-archives.md")
os.environ.update(RCLONE_CONFIG_COLD_TYPE="alias", RCLONE_CONFIG_COLD_REMOTE=os.path.abspath("cold"))
sh(f"mkdir reports; echo {SECRET} >reports/letter; head -c 20M /dev/urandom >reports/large")
sh(prepare)
os.environ["ARCHIVE"] = sh(f"{write}echo $ARCHIVE").strip()
stored = Path(os.environ["ARCHIVE"].replace(":", "/"))
content = stored.read_bytes()
assert len(content) > 20 << 20 and Path("reports/large").read_bytes()[1 << 20 :][:32] not in content
read = f"rm -rf restored\n{read}diff -r reports restored/reports"
fails("ACCESS_DENIED", sh, read.replace("librarian", "archiver"))
stored.write_bytes(content[:-70_000])
fails("error:", sh, read)
stored.write_bytes(content)

cluster.run("key rotate archive")
cluster.run("backup create cold/cluster.srb")
for node in cluster.nodes:
    cluster.kill(node)
sh("rm -r $(dirname $(find pki -name endpoints.json))")
for node in cluster.nodes:
    cluster.start(node)
cluster.run("--profile operator backup restore cold/cluster.srb")
cluster.unseal()
sh(read)
cluster.run("key disable archive")
fails("KEY_DISABLED", sh, read)
say("an archive is read after a rotation and a restore, and closes with its key")
