"""A Ceph with one monitor, one OSD in memory and a gateway, for the tests of docs/integrations/ceph.md."""

import os
import uuid
from pathlib import Path

from common import sh, start, until

SECRET = b"a-secret-that-no-disk-may-show"
READ = "aws s3 cp s3://holiday/first.jpg - | cmp - photo.jpg"
GET = "aws s3api get-object --bucket holiday --key first.jpg stored"


class Ceph:
    """`settings` go into the gateway's section. `upload` encrypts photo.jpg into the bucket `holiday`."""

    def __init__(self, settings, upload):
        here, fsid = os.getcwd(), uuid.uuid4()
        Path("ceph.conf").write_text(f"""[global]
fsid = {fsid}
mon host = v1:127.0.0.1:6789
auth cluster required = none
auth service required = none
auth client required = none
# These commands of a starting OSD can overtake its first message from the monitor, and then fail.
osd class update on start = false
osd crush update on start = false
osd objectstore = memstore
osd pool default size = 1
osd pool default pg num = 4
osd crush chooseleaf type = 0
mon data avail crit = 0
run dir = {here}
log file = {here}/ceph-$name.log
mon data = {here}/mon
osd data = {here}/osd
[client.rgw]
rgw frontends = beast ssl_endpoint=127.0.0.1:7480 ssl_certificate={here}/pki/node-1.pem ssl_private_key={here}/pki/node-1-key.pem
{settings}""")
        os.environ.update(CEPH_CONF=f"{here}/ceph.conf", AWS_ENDPOINT_URL="https://localhost:7480", AWS_CA_BUNDLE="pki/ca.pem", AWS_MAX_ATTEMPTS="1")
        os.environ.update(AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test-vector", AWS_EC2_METADATA_DISABLED="true", AWS_REQUEST_CHECKSUM_CALCULATION="when_required")
        sh(f"mkdir mon osd; monmaptool --create --addv a [v1:127.0.0.1:6789] --fsid {fsid} map; ceph-mon --mkfs --id a --monmap map")
        start("mon", "ceph-mon --foreground --id a")
        osd = uuid.uuid4()
        for command in f"new {osd}", "crush add osd.0 1 root=default":
            sh(f"/usr/bin/python3 /usr/bin/ceph osd {command}")
        sh(f"ceph-osd --id 0 --mkfs --osd-uuid {osd}")
        start("osd", "ceph-osd --foreground --id 0")
        sh("timeout 120 radosgw-admin user create --uid test --display-name test --access-key test --secret test-vector")
        self.gateway = start("rgw", "radosgw --foreground --name client.rgw")
        until("Ceph takes a bucket", lambda: sh("aws s3 mb s3://holiday"))
        Path("photo.jpg").write_bytes(SECRET * 100)
        sh(upload.replace("holiday/", "holiday/first.jpg") + "aws s3 cp photo.jpg s3://holiday/plain.jpg")
        for name, is_clear in ("first.jpg", False), ("plain.jpg", True):
            sh(f"rados --pool default.rgw.buckets.data get $(rados --pool default.rgw.buckets.data ls | grep {name}) stored")
            assert (SECRET in Path("stored").read_bytes(), Path("stored").stat().st_size) == (is_clear, 100 * len(SECRET))

    def restart_gateway(self):
        self.gateway.kill()
        self.gateway = start("rgw", "radosgw --foreground --name client.rgw")
        until("a new gateway reads the object", lambda: sh(READ) == "")
