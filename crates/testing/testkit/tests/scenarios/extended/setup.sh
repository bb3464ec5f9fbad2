#!/bin/bash
# The steps of the test in setup.rs, with one node.
set -eo pipefail
trap 'echo "line $LINENO has failed" >&2' ERR
ip link set lo up

# Usage: expect CODE WORDS ARGUMENT...
expect() {
    local code=0
    strongroom "${@:3}" >said 2>&1 || code=$?
    if [ "$code" != "$1" ] || ! grep --quiet --fixed-strings -- "$2" said; then
        echo "strongroom ${*:3} exited with $code, instead of $1 and '$2':" >&2
        cat said >&2
        exit 1
    fi
}

start_node() {
    strongroom server --config pki/node-1.toml >>node.log 2>&1 &
    node=$!
    strongroom health --live --wait 60
}

cat >cluster.toml <<END
[install]
hosts = ["127.0.0.1"]
holders = { ann = "ann.pub" }
administrators = ["ann", "bob"]
settings = { cluster.region = "eu-central-1", log.level = "info", listen.monitor = "127.0.0.1:7402" }
END
sed 's/\["127.0.0.1"/["192.0.2.1"/' cluster.toml >production.toml
expect 1 "the file has no backups" setup production.toml
test ! -e pki

expect 0 "join --install" setup cluster.toml
start_node
mv pki kept-pki
expect 1 "--new-ca" setup cluster.toml
test ! -e pki
expect 0 "join --install" setup cluster.toml --new-ca
rm -r pki
mv kept-pki pki

# A missing token is no reason for a new root key, and a new root key replaces no file.
expect 0 "Send each holder" setup cluster.toml
cp shares/ann.holder sent.holder
mv shares/administrator-token.txt first.token
expect 1 "not all nodes are unsealed" setup cluster.toml
expect 1 "are never replaced" setup cluster.toml --repeat-init
cmp shares/ann.holder sent.holder
rm shares/ann.holder
expect 1 "--repeat-init" setup cluster.toml
expect 0 "Send each holder" setup cluster.toml --repeat-init
strongroom unseal --share-file shares/ann.holder --identity ann.key --yes
strongroom health --wait 60

mv shares/administrator-token.txt safe.token
expect 1 "--token-file" setup cluster.toml
expect 1 "rekey begin" setup cluster.toml --repeat-init
# A pipe gives its token only once, and this run has several steps.
expect 0 "The cluster is set up" setup cluster.toml --token-file <(cat safe.token)
export STRONGROOM_CLIENT_CONFIG=pki/client.toml STRONGROOM_TOKEN_FILE=safe.token
expect 0 "Nothing to change" apply --check cluster.toml --profile operator

for change in 's/"info"/"warn"/ log.level' 's/eu-central-1/eu-west-1/ cluster.region' 's/ann.pub/cat.pub/ rekey'; do
    sed "${change% *}" cluster.toml >changed.toml
    expect 3 "${change#* }" setup changed.toml --token-file safe.token
    expect 3 "${change#* }" apply --check changed.toml --profile operator
done

# The commands that it names work as they are printed.
rekey=$(grep 'rekey begin' said)
eval "$rekey --no-wait"
sed 's/, "bob"//' cluster.toml >changed.toml
expect 3 "bob is an administrator" setup changed.toml --token-file safe.token
detach=$(grep 'role detach' said)
eval "$detach"
eval "$detach"
expect 0 "The cluster is set up" setup changed.toml --token-file safe.token

# The holders' files open the backups of a cluster whose nodes have lost their disks.
kill -KILL "$node"
wait "$node" || true
rm -r pki/data-1
start_node
expect 1 "restore a backup" setup cluster.toml
