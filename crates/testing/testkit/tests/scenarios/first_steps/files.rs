//! No use of `strongroom file` loses the only copy of some data.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_encrypted_anew_completely_or_not_at_all() {
    let folder = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::open(folder.path(), "").await.unwrap();
    terminal.run(
        "$ head -c 1500000 /dev/urandom > plain; strongroom key create --alias new
        $ true | strongroom file encrypt --key-id new --out nothing # fails
        standard input is empty
        $ test ! -e nothing; touch empty; strongroom file encrypt --key-id new --out nothing < empty
        $ strongroom file re-encrypt --key-id new --in nothing | strongroom file decrypt | cmp - empty",
    );
    for format in ["strongroom", "aws-esdk", "aws-esdk --unsigned"] {
        terminal.run(&format!(
            r#"$ strongroom file encrypt --key-id $KEY --context a=b --format {format} < plain > old
            $ head -c -1 old > cut; cp cut cut.copy; cp old file
            $ strongroom file re-encrypt --key-id new --in cut --out cut --force # fails
            $ cmp cut cut.copy
            $ strongroom file re-encrypt --key-id new --in cut > part # fails
            $ strongroom file decrypt --in part > /dev/null # fails
            $ strongroom file re-encrypt --key-id new --in file --out file --force
            $ strongroom file decrypt --key-id new --in file | cmp - plain
            $ for it in old file; do strongroom file inspect --json --in $it > $it.json; done
            $ grep -Fxf <(grep message_id old.json) file.json # fails
            $ for it in old file; do grep -E '"(format|signed|a)"' $it.json > $it.kept; done; cmp *.kept"#
        ));
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_result_in_a_file_is_synced_unless_the_caller_declines() {
        if strongroom_testkit::skip_without("strace") {
            return;
        }
        let folder = tempfile::tempdir().unwrap();
        let mut terminal = Terminal::open(folder.path(), "").await.unwrap();
        // A new name needs a sync of its directory, too.
        for (command, syncs) in [
            ("file encrypt --out first", 2),
            ("file encrypt --out second --no-sync", 0),
            ("file encrypt --out second --no-sync --force", 2),
            ("file encrypt --out third --no-sync --sync", 2),
            ("file encrypt > fourth", 1),
            ("encrypt > fifth", 1),
        ] {
            terminal.run(&format!(
                "$ echo a | strace -f -e trace=fsync -o trace strongroom {command} --key-id $KEY
                $ echo syncs=$(grep -c 'fsync(' trace).
                syncs={syncs}."
            ));
        }
    }
}
