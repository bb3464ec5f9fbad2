//! What people type without having read the manual, and what they see on a terminal.

use super::Terminal;

pub(super) async fn run(transcript: &str) {
    let folder = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::open(folder.path(), "").await.unwrap();
    terminal.run("$ strongroom key create --alias orders");
    terminal.run(transcript);
}

#[tokio::test(flavor = "multi_thread")]
async fn input_for_another_command_is_sent_there() {
    run(r#"$ for size in 10 9000 100000; do head -c $size /dev/zero | strongroom file encrypt --key-id orders > $size; done
        $ strongroom decrypt --in 10 # fails
        error: this is an encrypted file
        next:…file decrypt
        $ strongroom decrypt --in 10 --json # fails
        "reason": "INVALID_CIPHERTEXT"
        $ strongroom decrypt --in 9000 # fails
        next:…file decrypt
        $ strongroom re-encrypt --key-id orders < 100000 # fails
        next:…file decrypt
        $ echo a | strongroom file encrypt --key-id orders --format aws-esdk | strongroom decrypt # fails
        next:…file decrypt
        $ base64 10 | strongroom file decrypt # fails
        base64 -d
        $ strongroom encrypt --key-id orders --in 9000 # fails
        next:…file encrypt
        $ strongroom encrypt --key-id orders hello # fails
        next:…standard input
        $ echo a | strongroom encrypt --key-id orders --context a=b > blob
        $ strongroom file decrypt --in blob # fails
        `strongroom decrypt`
        $ strongroom decrypt --in blob # fails
        the same --context
        $ strongroom data-key --key-id orders --json | strongroom decrypt # fails
        the whole output
        $ echo 'a letter!' | strongroom decrypt # fails
        the right file
        $ head -c 100000 /dev/zero | strongroom decrypt # fails
        more than…bytes
        $ strongroom key create --alias pair --spec RSA_2048 --usage ENCRYPT_DECRYPT
        $ head -c 256 /dev/zero | strongroom decrypt --key-id pair # fails
        next:…its algorithm
        $ strongroom decrypt --key-id pair --in blob --context a=b # fails
        belongs to another key
        $ unset STRONGROOM_CLIENT_CONFIG; strongroom key list # fails
        `strongroom dev`"#)
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_pipe_causes_no_panic() {
    // Descriptor 3 writes to a pipe whose only reader, 4, is closed. A panic has the exit code 101.
    // Not `>(true); wait $!`: in bash 5.2, that `wait` sometimes fails.
    run(r#"$ mkfifo pipe; echo 'exec 4<> pipe 3> pipe 4<&-' > closed.sh
        $ . ./closed.sh
        $ echo a >&3 # fails
        $ strongroom audit list --limit 1 2>&3
        $ strongroom key enable orders 2>&3
        $ for it in 'audit list' 'key show none --json' 'key delete'; do strongroom $it >&3 2>&3 || echo -n "$? "; done
        1 1 1"#)
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bash_completes_aliases_and_profiles() {
    run(r#"$ strongroom completions bash > tab.sh
        $ echo 'tab() { COMP_WORDS=(strongroom "$@"); COMP_CWORD=$#; _clap_complete_strongroom strongroom "${!#}"; echo "[${COMPREPLY[*]}]"; }' >> tab.sh
        $ . tab.sh
        $ tab key show or
        [orders]
        $ tab key disable --key-id alias/o
        [alias/orders]
        $ tab --profile adm
        [administrator]
        $ tab emerg
        [emergency-access]
        $ tab decrypt --in ta
        [tab.sh]
        $ test "$(tab --address 127.0.0.1 : 1 encrypt --key-id or 2>&1)" = '[]'"#)
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_readme_ends_with_the_events_of_its_reader() {
    let mut blocks = include_str!("../../../../../../README.md").split("```");
    let block = blocks.find(|block| block.contains("$ strongroom audit list")).unwrap();
    let last = block.lines().last().unwrap();
    let block = block.strip_prefix("console\n").unwrap();
    run(&format!("{block}Decrypt\nCreateKey\n{last} | grep CreateToken # fails")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_leads_to_the_next_command() {
    run(r#"$ strongroom key create signing # fails
        next:…--alias
        $ strongroom key create --usage SIGN_VERIFY # fails
        next:…--spec
        $ strongroom key allow orders --user app --token-out app
        $ strongroom --token-file app data-key --key-id ordrs # fails
        $ strongroom audit explain --user app
        no key that exists
        $ echo a | strongroom encrypt --key-id orders > blob
        $ strongroom --token-file app decrypt --key-id ordrs --in blob 2> error # fails
        $ grep exist error # fails
        $ strongroom audit explain --user app
        no key that exists
        $ strongroom --token-file app key disable 11111111-2222-4333-8444-555555555555 # fails
        $ strongroom audit explain --user app
        no key that exists
        $ strongroom --token-file app key disable orders # fails
        $ strongroom audit explain --user app
        Attach a policy
        $ strongroom key schedule-deletion orders
        $ strongroom key enable orders # fails
        next:…cancel-deletion
        $ strongroom key cancel-deletion orders
        key enable
        $ for team in bank shop; do strongroom team create $team --token-out $team; done
        $ export STRONGROOM_TOKEN_FILE=shop
        $ strongroom key create --alias shop/orders # fails
        next:…--tag team=shop
        $ strongroom key create --alias shop/orders --tag team=shop
        $ strongroom grant create shop/orders --user bank-lead --operation Encrypt
        note:…team share
        $ strongroom audit list # fails
        next:…--key-id
        $ strongroom user create ann # fails
        next:…shop-
        $ strongroom user create shop-ann
        $ strongroom token create --user shop-ann --role policy --duration 30d --token-out ann
        $ strongroom --token-file ann data-key --key-id shop/orders 2> error # fails
        $ $(sed -n 's/^next.*`\(.*\)KEY`$/\1/p' error) shop/orders
        no identity-based policy
        $ strongroom policy attach strongroom/KeyUser --user shop-ann
        $ strongroom --token-file ann data-key --key-id shop/orders"#)
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_names_the_access_that_its_file_does_not_control() {
    run(r#"$ printf 'owner = "shop"\n[users.app]\n[keys.orders.grants.app]\nuser = "app"\noperations = ["Encrypt"]\n' > file.toml
        $ strongroom apply file.toml
        $ strongroom apply --check file.toml 2>&1 | grep note # fails
        $ strongroom grant create orders --user app --operation Decrypt
        $ strongroom apply --check file.toml 2> notes
        Nothing to change
        $ $(sed -n 's/^note.*no drift.*`\(.*\)`$/\1/p' notes)
        Decrypt
        $ strongroom user create dora && echo '[users.dora]' >> file.toml
        $ strongroom apply file.toml
        note: user dora…never delete
        $ echo '{"Statement": {"Effect": "Allow", "Action": "kms:Encrpyt", "Resource": "*"}}' > typo.json
        $ printf '[policies]\ntypo = "typo.json"\n' >> file.toml
        $ strongroom apply --dry-run file.toml
        note:…kms:Encrpyt"#)
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_claims_no_more_than_was_searched() {
    run(r#"$ strongroom key create --alias other
        $ strongroom key allow orders --user app --token-out app
        $ strongroom --token-file app data-key --key-id other # fails
        $ strongroom audit explain --user app --key-id orders # fails
        no such refusal for this key
        $ strongroom --token-file app data-key --key-id orders
        $ strongroom lock-out app
        $ strongroom audit exposure --user app --since 1h
        stay exposed
        $ strongroom key allow orders --user shop --env-out shop.env
        $ strongroom key allow orders --user shop --env-out shop.env 2> error # fails
        $ $(sed -n 's/^error.*`\(.*\)`$/\1/p' error)
        $ test -s NEW-FILE"#)
    .await;
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn the_same_flags_work_for_every_command() {
        run(r#"$ strongroom key delete orders # fails
        schedule-deletion
        $ (strongroom key delete orders 2>&1 || true) | grep delete-material # fails
        $ strongroom key enable-rotation --key-id orders --duration 100 # fails
        from 90d to 2560d
        $ strongroom key enable-rotation --key-id orders --days 90 # fails
        this command takes --duration
        $ strongroom key enable-rotation --key-id orders --duration 100d
        every 100 days
        $ strongroom --json changes --since 1h --key-id orders
        EnableKeyRotation
        $ strongroom --json key list --output table # fails
        choose either
        $ strongroom keys ls --json --timeout 30s
        "keys"
        $ strongroom key schedule-deletion --key-id=orders --duration 2w --json
        "pending_window_in_days": 14
        $ strongroom tls init --dir pki --nodes 1 --duration 3d
        $ openssl x509 -in pki/node-1.pem -checkend 172800
        $ openssl x509 -in pki/node-1.pem -checkend 345600 # fails
        $ strongroom approval rule off --duration 1h # fails
        stays off
        $ strongroom audit watch --duration 1m # fails
        this command takes --every
        $ strongroom --timeout 5s help --all
        emergency-access
        $ strongroom audit list --limit 1 --user help --all # fails
        --all
        $ test "$(strongroom version)" = "$(strongroom --version)""#)
        .await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_terminal_asks_before_a_version_in_use_is_retired() {
        run(r#"$ echo a | strongroom encrypt --key-id orders --out blob && strongroom key rotate orders
        $ echo n | script -qec "strongroom key retire-versions orders" /dev/null # fails
        Version 1 was last used
        nothing was changed
        $ strongroom decrypt --in blob
        $ echo y | script -qec "strongroom key retire-versions orders" /dev/null
        no longer decrypts
        $ strongroom key retire-versions orders --before 1
        $ echo n | script -qec "strongroom key retire-versions orders --yes" /dev/null
        no longer decrypts
        $ strongroom key rotate orders
        $ echo n | script -qec "strongroom key retire-versions orders" /dev/null
        Version 2 was never used"#)
        .await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn events_fit_a_terminal_and_stay_whole_in_a_pipe() {
        run(r#"$ strongroom data-key --key-id orders --without-plaintext --context long=$(printf %0300d 7)
        $ for width in 40 80 200; do NO_COLOR=1 script -qec "stty cols $width rows 50; strongroom audit list" /dev/null > $width; test $(LC_ALL=C.UTF-8 wc -L < $width) -le $width; done
        $ cat 80
        GenerateData…success…orders
        $ strongroom audit list
        SEQUENCE…TIME…OPERATION…OUTCOME…PRINCIPAL…KEY…DETAIL
        00007]
        $ echo '{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"strongroom:ListEvents","Resource":"*"}}' > events.json
        $ strongroom policy put events events.json
        $ strongroom token create --user reader --role policy --duration 1h --token-out reader
        $ strongroom policy attach events --user reader
        $ script -qec "strongroom --token-file reader audit list" /dev/null
        GenerateData"#)
    .await;
    }
}
