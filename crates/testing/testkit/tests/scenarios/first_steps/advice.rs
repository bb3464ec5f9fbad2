//! Advice that the command line prints must work when somebody follows it.

use super::guesses::run;

/// Turns the second-person rule on, and defines `approve`, which approves each id in its input.
const SECOND_PERSON: &str = r#"$ strongroom token create --user bob --role administrator --token-out given
    $ strongroom --token-file given token renew --token-out bob
    $ echo 'approve() { grep -o "approval approve [0-9a-f-]*" | xargs -L1 strongroom --token-file bob; }' > approve.sh
    $ . ./approve.sh
    $ strongroom approval rule on 2> error # fails
    $ approve < error
    $ strongroom approval rule on"#;

#[tokio::test(flavor = "multi_thread")]
async fn names_from_the_aws_cli_lead_to_ours() {
    run(r#"$ strongroom create-key # fails
        next: `strongroom key create`
        $ strongroom describe-key --key-id orders # fails
        next: `strongroom key show`
        $ strongroom list-aliases # fails
        next: `strongroom alias list`
        $ strongroom schedule-key-deletion # fails
        next: `strongroom key schedule-deletion`
        $ strongroom put-key-policy # fails
        next: `strongroom key policy put`
        $ strongroom create-access-key # fails
        next: `strongroom access-key create`
        $ strongroom delete-key # fails
        next:…schedule-deletion
        $ (strongroom key list --key-id orders 2>&1 || true) | grep "'--key'" # fails
        $ strongroom key create --key-spec RSA_2048 2> error # fails
        $ cat error
        next:…--spec
        $ grep -e "'--key'" -e '--key <FILE>' error # fails
        $ strongroom decrypt --ciphertext-blob fileb://blob # fails
        next:…--in
        $ strongroom encrypt --key-id orders --encryption-context a=b # fails
        next:…--context
        $ strongroom key schedule-deletion orders --pending-window-in-days 7 # fails
        next:…--duration
        $ strongroom key list --format json # fails
        next:…--output
        $ strongroom audit list --follow # fails
        next:…audit tail --follow
        $ (strongroom key list --bogus 2>&1 || true) | grep -e '-- --bogus' # fails
        $ strongroom key list --lng # fails
        '--long'"#)
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_application_gets_its_key_under_the_second_person_rule() {
    run(&format!(
        r#"{SECOND_PERSON}
        $ strongroom key allow orders --user app --env-out app.env 2> error # fails
        $ strongroom user show app # fails
        $ approve < error
        $ strongroom key allow orders --user app --env-out app.env
        $ test -s app.env
        $ strongroom key allow orders --user other 2> error # fails
        $ approve < error
        $ $(sed -n 's/.*`\(strongroom approval complete [^`]*\)`.*/\1/p' error) --token-out other
        $ echo a | strongroom --token-file other encrypt --key-id orders > blob
        $ strongroom key list --output json | grep -c '"key_id"' > keys
        $ strongroom key create --alias second 2> error # fails
        $ test $(strongroom key list --output json | grep -c '"key_id"') = $(cat keys)
        $ approve < error
        $ strongroom key create --alias second
        $ strongroom key show second"#
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_that_no_policy_caused_is_explained() {
    run(r#"$ echo a | strongroom encrypt --key-id orders --context tenant=a > blob
        $ strongroom decrypt --in blob --context tenant=b 2> error # fails
        $ strongroom audit explain $(sed -n 's/.*request id: //p' error)
        what to do…encryption context
        $ for format in strongroom aws-esdk; do echo a | strongroom file encrypt --key-id orders --context tenant=a --format $format > $format.enc; done
        $ strongroom file decrypt --in strongroom.enc --context tenant=b # fails
        next:…file inspect
        $ strongroom file decrypt --in aws-esdk.enc --context tenant=b # fails
        next:…file inspect
        $ strongroom file inspect --in aws-esdk.enc
        tenant
        $ strongroom encrypt --key-id ordres --in blob # fails
        next: `strongroom key list` shows
        $ unset STRONGROOM_CLIENT_CONFIG; strongroom --address 127.0.0.1:7400 key list # fails
        no CA certificate is given"#)
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_asked_for_a_key_only_if_the_request_had_one() {
    run(r#"$ strongroom team create shop --token-out lead
        $ strongroom --token-file lead user create shop-ann
        $ strongroom --token-file lead token create --user shop-ann --role policy --duration 1d --token-out ann
        $ strongroom --token-file ann key list 2> error # fails
        $ $(sed -n 's/^next.*`\(.*\)`$/\1/p' error)
        ListKeys
        $ strongroom --token-file lead policy attach strongroom/KeyUser --user shop-ann
        $ strongroom --token-file ann key list"#)
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_administrator_learns_how_to_revoke_its_own_token() {
    run(r#"$ strongroom token create --user ann --role administrator --token-out ann
        $ strongroom --token-file ann user credentials ann | awk '$3 == "administrator" { print $1 }' > id
        $ strongroom --token-file ann token revoke $(cat id) 2> error # fails
        $ $(sed -n 's/^next.*`\(strongroom token .*\)`.*/\1/p' error) --token-file ann
        $ strongroom --token-file NEW-FILE token revoke $(cat id)
        $ strongroom --token-file ann whoami # fails"#)
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_generated_policy_gets_no_advice() {
    run(r#"$ strongroom token create --user app --role user --token-out app
        $ strongroom --token-file app data-key --key-id orders
        $ strongroom policy generate app > policy.json
        $ grep 'alias/\*' policy.json
        $ strongroom policy put least policy.json 2> notes
        $ grep note notes # fails
        $ strongroom policy lint --pedantic policy.json
        $ sed 's/ToLearnThatAnAliasIsMissing/Mine/' policy.json > mine.json
        $ strongroom policy put mine mine.json
        never applies
        $ sed 's|alias/\*|alias/orders|' policy.json > named.json
        $ strongroom policy put named named.json
        never applies
        does not stand for its key"#)
    .await;
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_review_names_nobody_who_was_deleted() {
        run(r#"$ strongroom user create carl
        $ strongroom grant create orders --user carl --operation Decrypt --json | sed -n 's/.*"grant_id": "\(.*\)".*/\1/p' > grant
        $ strongroom key users orders | grep -f grant
        carl
        $ strongroom user credentials carl 2>&1 | grep 'revokes them all' # fails
        $ strongroom user delete carl
        $ strongroom key users orders > users
        $ grep -f grant users # fails
        $ strongroom key allow orders --user app
        $ strongroom user credentials app
        revokes them all
        $ NO_COLOR=1 script -qec "stty cols 80 rows 50; strongroom key users orders" /dev/null > narrow
        $ test $(wc -L < narrow) -le 80
        $ cat narrow
        app
        GenerateDataKeyPairWithoutPlaintext"#)
    .await;
    }
}
