//! The limits that users plan with.

use strongroom_base::limits::*;
use strongroom_policy::limits::*;

use super::section;

const INTRODUCTION: &str = "\
# Quotas

These limits are fixed. There is no quota on the number of keys or users, and none on the request rate unless you
[configure `limits.rates`](configuration.md). White space does not count in the characters of a policy.
The [front](../deployment/front.md), the [S3 gateway](../integrations/s3-gateway.md), [KMIP](../integrations/kmip.md) and the [console](../start/console.md) have further limits.";
const COLUMNS: [&str; 2] = ["quota", "limit"];

pub(super) fn page() -> Vec<String> {
    vec![
        INTRODUCTION.to_owned(),
        section("Requests", &COLUMNS),
        row("bytes of plaintext in `Encrypt`", PLAINTEXT_BYTES_MAX),
        row("bytes of ciphertext in `Decrypt`", BLOB_BYTES_MAX),
        row("bytes of a data key, or of `GenerateRandom`", RANDOM_BYTES_MAX),
        row("pairs of an encryption context", CONTEXT_PAIRS_MAX),
        row("bytes of an encryption context", CONTEXT_BYTES_MAX),
        row("items of a batch in gRPC or transit", BATCH_ITEMS_MAX),
        row("items of `ReEncryptBatch`", RE_ENCRYPT_BATCH_ITEMS_MAX),
        row("bytes of a request in AWS's protocol", AWS_REQUEST_BYTES_MAX),
        row("bytes of a key operation in gRPC or transit", CLIENT_MESSAGE_BYTES_MAX),
        row("longest deadline, in seconds", DEADLINE_MAX_MS / 1000),
        row("keys on a page", KEYS_PAGE_MAX),
        row("aliases on a page", ALIASES_PAGE_MAX),
        row("grants on a page", GRANTS_PAGE_MAX),
        row("audit events on a page", EVENTS_PAGE_MAX),
        section("Keys", &COLUMNS),
        row("aliases of a key", ALIASES_OF_KEY_MAX),
        row("earlier keys that an alias remembers", EARLIER_KEYS_OF_ALIAS_MAX),
        row("characters of an alias", ALIAS_NAME_CHARS_MAX),
        row("tags of a key", TAGS_OF_KEY_MAX),
        row("characters of a tag's name", TAG_KEY_CHARS_MAX),
        row("characters of a tag's value", TAG_VALUE_CHARS_MAX),
        row("characters of a description", DESCRIPTION_CHARS_MAX),
        row("versions of a key", VERSIONS_MAX),
        row("versions up to which a key rotates on demand", VERSIONS_ON_DEMAND_MAX),
        row("imported versions of a key", IMPORTED_MATERIALS_MAX),
        row("fewest days between automatic rotations", ROTATION_DAYS_MIN),
        row("most days between automatic rotations", ROTATION_DAYS_MAX),
        row("fewest days until a deletion", DELETION_DAYS_MIN),
        row("most days until a deletion", DELETION_DAYS_MAX),
        row("service-managed keys", SERVICE_KEYS_MAX),
        row("KMIP objects of a user", KMIP_OBJECTS_MAX),
        section("Policies and grants", &COLUMNS),
        row("bytes of a key policy", KEY_POLICY_BYTES_MAX),
        row("characters of a managed policy", MANAGED_CHARS_MAX),
        row("characters of an inline policy", INLINE_CHARS_MAX),
        row("characters of a trust policy", TRUST_CHARS_MAX),
        row("characters of a session policy", SESSION_CHARS_MAX),
        row("bytes of a bucket policy", BUCKET_POLICY_BYTES_MAX),
        row("policies of a user, group or role", POLICIES_OF_ONE_MAX),
        row("versions of a policy", POLICY_VERSIONS_MAX),
        row("grantees of a key", GRANTEES_OF_KEY_MAX),
        row("grants of one grantee for a key", GRANTS_OF_GRANTEE_MAX),
        row("pairs in the constraint of a grant", GRANT_PAIRS_MAX),
        row("changes that wait for a second person", PENDING_CHANGES_MAX),
        row("such changes of one user", PENDING_CHANGES_OF_PERSON_MAX),
        row("such changes of all sessions of one role", PENDING_CHANGES_OF_ROLE_MAX),
        row("such changes of one team", PENDING_CHANGES_OF_TEAM_MAX),
        row("steps of a plan that is approved as a whole", PLAN_STEPS_MAX),
        section("Users and sessions", &COLUMNS),
        row("bytes of the name of a user or role", PRINCIPAL_NAME_BYTES_MAX),
        row("groups of a user", GROUPS_OF_PRINCIPAL_MAX),
        row("access keys of a user", ACCESS_KEYS_OF_USER_MAX),
        row("shortest session, in seconds", SESSION_SECONDS_MIN),
        row("longest session of a role, in seconds", SESSION_SECONDS_MAX),
        row("longest session of a user, in seconds", USER_SESSION_SECONDS_MAX),
        row("audiences of an identity provider", AUDIENCES_OF_PROVIDER_MAX),
        row("names and credentials in one lock-out", SUSPECTS_MAX),
        row(
            "bytes of audit events a second for the refused calls of one caller on a node",
            REFUSAL_BYTES_PER_SECOND,
        ),
        section("Cluster", &COLUMNS),
        row("members", MEMBERS_MAX),
        row("shares", SHARES_MAX),
        row("unsealers", UNSEALERS_MAX),
        row("listed certificates", CERTIFICATES_MAX),
        row("keys in the index for searches", KEYS_INDEXED_MAX),
        row("connections to a node", CLIENT_CONNECTIONS_MAX),
        row("requests in progress on a node", REQUESTS_IN_FLIGHT_MAX),
        row("searches in progress on a node", SEARCHES_MAX),
    ]
}

fn row(what: &str, limit: impl std::fmt::Display) -> String {
    let mut digits = limit.to_string();
    for position in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(position, ',');
    }
    format!("| {what} | {digits} |")
}
