"""PostgreSQL on fscrypt, as docs/integrations/databases.md prints it, on two hosts with systemd."""

import shlex

from hosts import Host, system
from recipes import CONTROL, SECRET, begin, control_is_found, no_trace, printed, until

from common import fails, say, sh

UNIT = "postgresql@15-shop"
ROWS = 5000


def mount(disk):
    """Mounts DISK.img, and returns the flag that gives it to a host."""
    sh(f"mkdir -p {disk}; mount -o loop {disk}.img {disk}")
    return f"--bind $PWD/{disk}:/srv/data"


def psql(host, *commands, instance="shop"):
    flags = " ".join(f"--command {shlex.quote(it)}" for it in commands)
    return host(f"psql --cluster 15/{instance} --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 {flags}", "postgres")


def write(host, instance, text):
    """Puts the text into a table, the WAL, a temporary file and the log."""
    insert = f"insert into orders select '{text}' || n from generate_series(1, {ROWS}) n"
    psql(host, "create table if not exists orders (note text)", insert, "checkpoint", instance=instance)
    fails("invalid input syntax", lambda it: psql(host, it, instance=instance), "select note::int from orders")
    # A hard link keeps the sort's file for the search.
    data = psql(host, "show data_directory", instance=instance).strip()
    sort = "set work_mem = 64; begin; declare sorted cursor for select note from orders order by note; fetch sorted"
    psql(host, sort, f"\\! ln --backup=numbered {data}/base/pgsql_tmp/* {data}/", instance=instance)
    host(f"grep -q {text} {data}/pgsql_tmp*; sync --file-system /srv/data")
    host.export_journal()


def has_all_rows(host):
    return sorted(psql(host, "select note from orders").split()) == sorted(2 * [f"{SECRET}{n + 1}" for n in range(ROWS)])


def is_locked(host):
    return "Unlocked: No" in host("fscrypt status /srv/data/shop") and "postgresql.log" not in host("ls /srv/data/shop")


def does_not_start(host, reason):
    fails("failed", host, f"systemctl restart {UNIT}")
    host.logs(reason)
    fails("connection to server", lambda it: psql(host, it), "select 1")


cluster = begin(system)
set_up, back_up, allow, restore = printed("integrations/databases.md", "## PostgreSQL")
sh("truncate --size 256M disk.img; mkfs.ext4 -q -b 4096 -O encrypt disk.img")
first = Host(cluster, "db-1", mount("disk"))
first(set_up)
first(back_up)
write(first, "shop", SECRET)
cluster.run("key rotate hosts/db-1")
cluster.restart()
first.shut_down()
first.boot()
until("PostgreSQL starts with the host", lambda: psql(first, "select 1"))
write(first, "shop", SECRET)
assert has_all_rows(first)
first(f"grep -q {SECRET} /srv/data/shop/postgresql.log")
no_trace()
say("the rows outlast a rotation and a reboot, and no disk shows them")

first(f"systemctl stop {UNIT}")
assert is_locked(first)
first(f"systemctl start {UNIT}")
first(f"exec 3</srv/data/shop/postgresql.log; systemctl stop {UNIT}; systemctl is-failed {UNIT}; grep -q {SECRET} <&3")
first(f"systemctl start {UNIT}")
say("a stop locks the directory, or reports that a file is open")

cluster.run("key disable hosts/db-1")
assert has_all_rows(first)
does_not_start(first, "KEY_DISABLED")
assert is_locked(first)
cluster.run("key enable hosts/db-1")
until("systemd tries again", lambda: first(f"systemctl is-active {UNIT}") and has_all_rows(first))
say("a disabled key stops the next start, until it is enabled")

cluster.kill(1)
first(f"systemctl kill --signal KILL {UNIT}")
until("a crash locks the directory", lambda: is_locked(first))
cluster.restart()
until("systemd tries again", lambda: first(f"systemctl is-active {UNIT}") and has_all_rows(first))
say("after a crash, the directory stays locked until the cluster responds")

first.export_journal()
first.shut_down()
sh("umount disk; cp --sparse=always disk.img snapshot.img")
second = Host(cluster, "db-2", mount("snapshot"))
sh("rm -r snapshot/.fscrypt; cp db-1/root/shop-keys.tar db-2/root/")
fails("failed", second, restore)
second.logs("ACCESS_DENIED")
second(f"systemctl stop {UNIT}; rm -r /srv/data/.fscrypt")
sh(allow)
does_not_start(second, "not setup for use with fscrypt")
second(f"systemctl stop {UNIT}; rm /etc/shop-key.sre")
second(restore)
assert has_all_rows(second)
say("another host restores the snapshot, but only with the backup and the right")

# One control has its files in the open, so that the search can name them. The other is on the disk.
second("pg_createcluster 15 plain --datadir /srv/data/plain; systemctl start postgresql@15-main postgresql@15-plain")
write(second, "main", CONTROL)
write(second, "plain", CONTROL)
control_is_found(r"main/base/\d", "main/pg_wal/", "main/pgsql_tmp", "postgresql-15-main.log", "snapshot.img")
second.shut_down()
no_trace()
say("without encryption, the search finds rows in tables, WAL, temporary files and the log")
