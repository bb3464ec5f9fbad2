#!/usr/bin/env bash
# Boots Debian with our package in qemu, twice: while its key works, and after the key was disabled.
# The root disk is opened by the key script, a second disk by systemd, and a service gets a credential.
# `cargo xtask boot` runs this as root. It needs no device mapper and no KVM.
#
# Usage: run.sh FOLDER_WITH_THE_PACKAGE WORK_FOLDER
set -euo pipefail

package=$(echo "$1"/strongroom_*.deb)
here=$(dirname "$(realpath "$0")")
mkdir -p "$2" && cd "$2"

# Test vectors.
readonly RECOVERY=recovery-passphrase SECRET=password-of-the-shop
readonly ROOT_UUID=00000000-0000-4000-8000-000000000001 DATA_UUID=00000000-0000-4000-8000-000000000002
# The loopback of this machine, as qemu shows it to the guest.
readonly HOST=10.0.2.2

started=()
trap 'kill "${started[@]}" 2>/dev/null || true' EXIT

# await FILE TEXT SECONDS
await() {
    for _ in $(seq "$3"); do
        grep -aqs -- "$2" "$1" && return
        sleep 1
    done
    echo "no '$2' in $PWD/$1 after $3 s" >&2
    return 1
}

# Runs a command in the guest's files. The mounts end with it.
inside() {
    unshare --mount sh -c 'for it in dev proc sys; do mount --rbind /$it root/$it; done; exec chroot root "$@"' - "$@"
}

install_system() {
    if [ ! -f system.tar ]; then
        mmdebstrap --variant=apt --include=systemd-sysv,udev,linux-image-cloud-amd64,cryptsetup-initramfs,adduser,curl \
            bookworm part.tar
        mv part.tar system.tar
    fi
    rm -rf --one-file-system root cluster ./*.img ./*.log
    mkdir root && tar -xf system.tar -C root
    cp "$package" root/package.deb && inside dpkg --install /package.deb && rm root/package.deb
    cp -r "$here/guest/." root/
}

strongroom() {
    root/usr/bin/strongroom "$@"
}

administrator() {
    STRONGROOM_CLIENT_CONFIG=$profiles strongroom --profile administrator "$@"
}

# As docs/integrations/disks.md and docs/integrations/s3-gateway.md say.
prepare_host() {
    root/usr/bin/strongroom dev --dir cluster --listen 127.0.0.1:0 --monitor 127.0.0.1:0 >cluster.log 2>&1 &
    started+=($!)
    await cluster.log AWS_CA_BUNDLE 60
    profiles=$(sed -n 's/^export STRONGROOM_CLIENT_CONFIG=//p' cluster.log)
    local port host=root/etc/strongroom-host gateway=root/etc/strongroom-s3
    port=$(sed -n 's/.*STRONGROOM_ADDRESS=.*://p' cluster.log)

    install -d -m 0700 $host
    key=$(administrator key create --output json | jq -r .key_metadata.key_id)
    administrator alias create alias/hosts/db-1 "$key"
    administrator token create --user db-1 --role policy --token-out $host/host.token
    administrator grant create "$key" --user db-1 --operation GenerateDataKey --operation Decrypt
    cp cluster/tls/ca.pem $host/
    printf '[profiles.default]\naddress = ["%s"]\nca = "ca.pem"\ntoken_file = "host.token"\n' "$HOST:$port" >$host/client.toml
    export STRONGROOM_CLIENT_CONFIG=$PWD/$host/client.toml STRONGROOM_ADDRESS=127.0.0.1:$port
    printf %s $SECRET | strongroom credential encrypt shop.service password --key-id alias/hosts/db-1 --dir $host/credentials

    administrator token create --user s3-gateway --role policy --token-out $gateway/gateway.token
    administrator policy attach strongroom/ObjectGateway --user s3-gateway
    cp cluster/tls/ca.pem $gateway/
    cp cluster/tls/node-1.pem $gateway/s3.pem
    cp cluster/tls/node-1-key.pem $gateway/s3-key.pem
    sed "s/^nodes = .*/nodes = [\"$HOST:$port\"]/" root/usr/share/doc/strongroom/strongroom-s3.toml >$gateway/strongroom-s3.toml
    inside sh -c 'chown :strongroom-s3 /etc/strongroom-s3/* && chmod 0640 /etc/strongroom-s3/*'
    inside install -d -o strongroom-s3 -g strongroom-s3 -m 0700 /var/lib/strongroom-s3
    inside runuser -u strongroom-s3 -- strongroom s3 init --config /etc/strongroom-s3/strongroom-s3.toml

    echo "root UUID=$ROOT_UUID none luks,initramfs,keyscript=strongroom" >root/etc/crypttab
    echo "data UUID=$DATA_UUID /run/strongroom-host/luks.sock luks,_netdev,headless" >>root/etc/crypttab
    inside systemctl enable strongroom-luks.socket strongroom-credential.socket strongroom-s3 \
        remote-cryptsetup.target systemd-networkd report
}

# make_disk NAME FOLDER MEBIBYTES UUID
make_disk() {
    printf %s $RECOVERY >recovery
    mkfs.ext4 -q -d "$2" "$1.img" "$3M"
    truncate --size +32M "$1.img"
    cryptsetup reencrypt --encrypt --batch-mode --reduce-device-size 32M --uuid "$4" --resilience none \
        --pbkdf pbkdf2 --pbkdf-force-iterations 1000 --key-file recovery "$1.img"
    strongroom luks enroll "$1.img" --key-id alias/hosts/db-1 --unlock-key-file recovery
}

make_disks() {
    mkdir -p data && echo 'content of the data disk' >data/letter
    make_disk data data 16 $DATA_UUID
    make_disk root root 900 $ROOT_UUID
    # cryptsetup warns that it does not find the disk. It adds it anyway.
    inside sh -c 'mkinitramfs -o /initramfs "$(ls /lib/modules)"'
}

# boot NAME: the console is NAME.log, and what is written to descriptor 3 is typed.
# It always emulates: inside a virtual machine, KVM can open and then fail to run the guest.
boot() {
    rm -f keyboard && mkfifo keyboard && exec 3<>keyboard
    qemu-system-x86_64 -machine accel=tcg -cpu Westmere -m 1G -nographic -no-reboot -snapshot \
        -kernel root/boot/vmlinuz-* -initrd root/initramfs -append 'console=ttyS0 root=/dev/mapper/root quiet cryptomgr.notests mitigations=off' \
        -drive file=root.img,format=raw,if=virtio -drive file=data.img,format=raw,if=virtio \
        -nic user,model=virtio-net-pci <keyboard >"$1.log" 2>&1 &
    started+=($!)
}

# expect NAME LINE…
expect() {
    await "$1.log" 'report: end' 600
    for line in "${@:2}"; do
        await "$1.log" "$line" 1
        echo "$1: $line"
    done
}

install_system
prepare_host
make_disks

boot enabled
expect enabled 'report: disk: content of the data disk' "report: credential: $SECRET" 'report: gateway: ok'
uses=$(administrator audit list --operation Decrypt --output json | jq '[.events[] | select(.principal_name == "db-1")] | length')
# Two enrolments, two disks, one credential.
[ "$uses" = 5 ] || { echo "the audit log has $uses decryptions of the host" >&2 && exit 1; }

administrator key disable "$key"
boot disabled
await disabled.log 'Passphrase of root' 600
await disabled.log KEY_DISABLED 1
echo $RECOVERY >&3
expect disabled 'report: disk: none' 'report: credential: none' 'report: refusals: 2'
