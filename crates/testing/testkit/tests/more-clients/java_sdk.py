"""The AWS SDK for Java: docs/applications/aws-clients/java.md, and `Calls.java`.

The SDK is not Maven's, but a shaded copy in a package of Amazon on PyPI. So imports get its prefix; nothing else of the page is changed.
"""

import os
import sysconfig
from pathlib import Path

from sandbox import blocks, fails, run, sh, strongroom

PAGE = "applications/aws-clients/java.md"
SDK = "software.amazon.awssdk"
SHADED = f"smfs.shaded.{SDK}"
JARS = [
    Path(sysconfig.get_path("purelib"), "feature_store_pyspark/jars/sagemaker-feature-store-spark-sdk-3.5.jar"),
    # Debian's libslf4j-java.
    Path("/usr/share/java/slf4j-api.jar"),
]
# A call that is repeated would hide that it failed.
os.environ["AWS_MAX_ATTEMPTS"] = "1"


def the_programs_compile():
    os.environ["CLASSPATH"] = ":".join([".", *(str(it.resolve(strict=True)) for it in JARS)])
    # The copy lacks the file by which the SDK finds its HTTP client.
    services = Path("META-INF/services")
    services.mkdir(parents=True)
    (services / f"{SHADED}.http.SdkHttpService").write_text(f"{SHADED}.http.apache5.Apache5SdkHttpService\n")
    sources = {"Orders.java": blocks(PAGE, "java")[0], "Calls.java": Path(__file__).with_name("Calls.java").read_text()}
    for name, source in sources.items():
        Path(name).write_text(source.replace(f"import {SDK}", f"import {SHADED}"))
    sh("javac -proc:none *.java")


def the_example_needs_the_trust_store():
    fails("PKIX path building failed", sh, "java Orders")
    said = sh(f"{blocks(PAGE, 'sh')[0]}java Orders; declare -p JAVA_TOOL_OPTIONS >java.env")
    assert said == "hello\n", said
    keys = [strongroom(f"key describe {it['key_id']}")["key_metadata"] for it in strongroom("key list")["keys"]]
    assert [it["description"] for it in keys].count("orders") == 1, keys


def the_clients_of_kms_sts_and_s3_work():
    version = sh(". ./java.env; java Calls")
    print("AWS SDK for Java", version, end="")
    assert version.startswith("2.55."), version


run(the_programs_compile, the_example_needs_the_trust_store, the_clients_of_kms_sts_and_s3_work)
