//! The service with a key for each tenant, and its page.

use std::path::Path;

use strongroom_testkit::{python, skip_if_alone, skip_without};

use super::{CACHE, SOURCES, Terminal, transcript};

const PAGE: &str = include_str!("../../../../../../../docs/applications/tenant-keys.md");

/// What the page claims about the service, before a tenant leaves.
const CLAIMS: &str = r#"$ test $(grep -c '"GenerateDataKey"' acme.csv) = 1
    $ grep -F -f globex.id acme.csv # fails
    $ grep -F -f acme.id keys.csv
    "alias/tenants/acme"…"app=saas, tenant=acme"…"365"
    $ grep -F -f acme.id access.csv
    saas
    $ strongroom apply --check --strict cluster.toml
    $ python3 service.py sign-up acme # fails
    the name acme is taken
    $ python3 service.py install
    $ python3 service.py jwks | cmp - jwks.json
    $ python3 service.py rotate
    $ python3 service.py sign globex | python3 service.py verify jwks.json
    globex
    $ python3 service.py jwks > later.json
    $ python3 service.py verify later.json < token # fails
    no published key
    $ echo tea | python3 service.py encrypt globex > globex.enc
    $ strongroom key create --output json | grep -m1 -oE '[0-9a-f-]{36}' > foreign.id
    $ echo 'import boto3, json, sys; getattr(boto3.client("kms"), sys.argv[1])(**json.loads(sys.argv[2]))' > call.py
    $ python3 call.py generate_data_key '{"KeyId": "alias/tenants/acme", "NumberOfBytes": 32, "EncryptionContext": {"tenant": "acme"}}'
    $ python3 call.py generate_data_key '{"KeyId": "alias/tenants/acme", "NumberOfBytes": 32, "EncryptionContext": {"tenant": "globex"}}' # fails
    AccessDeniedException
    $ python3 call.py schedule_key_deletion '{"KeyId": "'$(cat foreign.id)'"}' # fails
    AccessDeniedException
    $ python3 call.py tag_resource '{"KeyId": "'$(cat foreign.id)'", "Tags": [{"TagKey": "app", "TagValue": "saas"}]}' # fails
    AccessDeniedException"#;

#[tokio::test(flavor = "multi_thread")]
async fn the_service_for_tenants_works_as_printed_and_its_keys_are_no_drift() {
    if skip_if_alone() || skip_without("script") {
        return;
    }
    let source = Path::new(SOURCES).join("tenants");
    let packages = Path::new(CACHE).join("tenants");
    let python = python::environment(&packages, &source.join("requirements.txt")).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::open(folder.path(), "").await.unwrap();
    terminal.has_tty = true;
    terminal.run(&format!(
        "$ export PATH='{}':$PATH
        $ cd '{}' && cp service.py cluster.toml policy.json ~",
        python.display(),
        source.display()
    ));

    let (serving, leaving) = PAGE.split_once("## Let a tenant leave").unwrap();
    terminal.run(&transcript(serving));
    terminal.run(CLAIMS);
    terminal.run(&transcript(leaving));
    terminal.run(
        "$ python3 service.py decrypt acme < acme.enc # fails
        Unable to decrypt
        $ python3 service.py decrypt globex < globex.enc # fails
        Unable to decrypt
        $ grep -F -f globex.id certificate.txt
        $ strongroom apply --check --strict cluster.toml",
    );
}
