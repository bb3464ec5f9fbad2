"""Spark, as docs/integrations/parquet.md prints it, with the class in examples/spark."""

import json
import os
from pathlib import Path

import pyspark
from recipes import CONTROL, SECRET, Application, begin, control_is_found, no_trace, printed, until

from common import ROOT, fails, say, sh

ROWS = 100
SESSION = """
from pyspark import StorageLevel
from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()

def column(name, path="staff", **options):
    return sorted(row[0] for row in spark.read.options(**options).parquet(path).select(name).collect())
"""


def values(column, batches=(1, 2)):
    return sorted(f"{SECRET}-{column}-{batch}-{n}" for batch in batches for n in range(ROWS))


def submit(batch):
    rows = zip(values("name", [batch]), values("salary", [batch]))
    Path("staff.json").write_text("\n".join(json.dumps({"name": name, "salary": salary}) for name, salary in rows))
    sh(f"exec > >(tee --append submit.log) 2>&1\n{run}")
    Path("staff.json").unlink()


def spread(app, path):
    """Has Spark put the rows into the temporary files of a shuffle and a cache. They stay until the job ends."""
    app(f"cached = spark.read.parquet('{path}').repartition(2).persist(StorageLevel.DISK_ONLY); cached.count()")
    assert any(Path("tmp").rglob("shuffle_*.data")) and any(Path("tmp").rglob("rdd_*"))


cluster = begin()
allow, lake, set_up, job, run = printed("integrations/parquet.md")
variables = run[: run.index("spark-submit")]
os.environ.update(
    SPARK_HOME=str(Path(pyspark.__file__).parent),
    SPARK_LOCAL_IP="127.0.0.1",
    # Java ignores TMPDIR. The other flags save CPU time in short runs.
    JAVA_TOOL_OPTIONS=f"-Djava.io.tmpdir={os.environ['TMPDIR']} -XX:-UsePerfData -XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
)
sh(f"cp {ROOT}/examples/spark/StrongroomKmsClient.java .")
Path("lake.py").write_text(lake)
Path("staff.py").write_text(job)
sh(allow)
sh(set_up)
sh('javac -Xlint:all,-path -Werror -proc:none -cp "$SPARK_HOME/jars/*" -d linted StrongroomKmsClient.java')
submit(1)
cluster.run("key rotate lake")
cluster.run("key rotate lake-salaries")
cluster.restart()
submit(2)

with Application(variables, SESSION) as app:
    assert app("column('salary')") == values("salary")
    cluster.run("key disable lake-salaries")
    assert app("column('salary')") == values("salary")
    say("the rows outlast a rotation and a restart, and a cached key outlives a disabled one")

    # Parquet has a cache for each access token. So this read begins with an empty one, which expires soon.
    options = {"parquet.encryption.key.access.token": "brief", "parquet.encryption.cache.lifetime.seconds": "2"}
    name, salary = (f"column('{it}', **{options})" for it in ("name", "salary"))
    fails("DisabledException", app, salary)
    assert app(name) == values("name")
    cluster.run("key enable lake-salaries")
    assert app(salary) == values("salary")
    cluster.run("key disable lake")
    until("the cached key expires", lambda: fails("DisabledException", app, name) is None)
    cluster.run("key enable lake")
    assert app(name) == values("name")
    say("without a cached key, each column closes with its key, until that is enabled")

    app("import glob, lake; table = lake.pa.concat_tables(lake.read(it, ['name', 'salary']) for it in glob.glob('staff/*.parquet'))")
    app("lake.write(table, 'arrow.parquet')")
    assert app("column('salary', 'arrow.parquet')") == values("salary")
    say("Spark and pyarrow read each other's files")

    spread(app, "staff")
    cluster.run("key disable lake-salaries")
    app("spark._jvm.org.apache.parquet.crypto.keytools.KeyToolkit.removeCacheEntriesForAllTokens()")
    assert app("sorted(row.salary for row in cached.collect())") == values("salary")
    keys = {"parquet.encryption.footer.key": "lake", "parquet.encryption.column.keys": "lake-salaries:salary"}
    fails("DisabledException", app, f"cached.write.options(**{keys}).parquet('refused')")
    no_trace()
say("a cached DataFrame stays readable, and no file shows its rows")

with Application("", SESSION) as app:
    app(f"spark.range({ROWS}).selectExpr(\"concat('{CONTROL}', id) as salary\").write.parquet('plain')")
    spread(app, "plain")
    fails("CAST_INVALID_INPUT", app, "cached.selectExpr('int(salary)').collect()")
    control_is_found("plain/part-", "tmp/.*/shuffle_", "tmp/.*/rdd_", "application.log")
    fails("encrypted footer", app, "column('name')")
no_trace()
say("without encryption, the search finds rows in Parquet's files, in temporary files and in the log")
