"""docs/integrations/gocryptfs.md as printed, on a host with systemd."""

from hosts import Host, system
from recipes import CONTROL, SECRET, begin, control_is_found, no_trace, printed, until

from common import fails, say

READ = f"cat /srv/shared/letter /srv/shared/{SECRET}"
CONTENT = f"{SECRET} before\n{SECRET} after\n"

cluster = begin(system)
host = Host(cluster, "db-1", "--bind /dev/fuse")
(set_up,) = printed("integrations/gocryptfs.md")
host(set_up)
host(f"echo {SECRET} before >/srv/shared/letter")
cluster.run("key rotate hosts/db-1")
cluster.restart()
host.shut_down()
host.boot()
until("the directory is mounted at boot", lambda: host("systemctl is-active shared"))
host(f"echo {SECRET} after >/srv/shared/{SECRET}")
assert host(READ) == CONTENT
no_trace()
say("the files outlast a rotation and a reboot")

cluster.run("key disable hosts/db-1")
assert host(READ) == CONTENT
fails("failed", host, "systemctl restart shared")
host.logs("KEY_DISABLED")
fails("No such file", host, READ)
cluster.run("key enable hosts/db-1")
until("systemd tries again", lambda: host(READ) == CONTENT)
say("a disabled key stops the next mount, until it is enabled")

password = host("strongroom file decrypt --in /srv/shared.password").strip()
host(f"systemctl stop shared; echo {CONTROL} | tee /srv/shared/letter /tmp/letter | systemd-cat; touch /srv/shared/{CONTROL}")
host.logs(CONTROL)
host.export_journal()
control_is_found("srv/shared/letter", f"srv/shared/{CONTROL}", "tmp/letter", "journal.txt")
no_trace()
no_trace(password)
host.shut_down()
say("the search finds no content, name or password, but finds what was written without the mount")
