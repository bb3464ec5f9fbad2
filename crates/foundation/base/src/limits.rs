//! All limits of the product, each with its source or reason.
//!
//! A limit that callers can notice has the same value as in AWS KMS, if AWS KMS has such a limit.
//! Sizes are in bytes and times in milliseconds, unless the name says otherwise.

pub mod gateway;

/// Largest plaintext of `Encrypt` (AWS KMS API, `Encrypt`).
pub const PLAINTEXT_BYTES_MAX: usize = 4096;
/// Largest plaintext that AWS KMS asks an external key store to encrypt (AWS KMS External Key Store
/// Proxy API).
pub const KEY_STORE_PLAINTEXT_BYTES_MAX: usize = 4300;
/// Largest additional authenticated data in a request to an external key store (AWS KMS External
/// Key Store Proxy API).
pub const KEY_STORE_ASSOCIATED_BYTES_MAX: usize = 8192;
/// Largest ciphertext blob accepted by `Decrypt` (AWS KMS API, `Decrypt`).
pub const BLOB_BYTES_MAX: usize = 6144;
/// Largest public key of the other party in a key agreement (AWS KMS API, `DeriveSharedSecret`).
pub const PUBLIC_KEY_BYTES_MAX: usize = 8192;
/// Largest `number_of_bytes` of data keys and of `GenerateRandom` (AWS KMS API).
pub const RANDOM_BYTES_MAX: usize = 1024;
/// Maximum number of pairs in an encryption context. AWS limits only the total size.
pub const CONTEXT_PAIRS_MAX: usize = 64;
/// Largest canonical encryption context (AWS KMS: 8,192 for its JSON form).
pub const CONTEXT_BYTES_MAX: usize = 8192;
/// Longest description of a key (AWS KMS API, `CreateKey`).
pub const DESCRIPTION_CHARS_MAX: usize = 8192;
/// Shortest waiting period before a key is deleted (AWS KMS API, `ScheduleKeyDeletion`).
pub const DELETION_DAYS_MIN: u32 = 7;
/// Longest waiting period before a key is deleted, which is also the default (AWS KMS API,
/// `ScheduleKeyDeletion`).
pub const DELETION_DAYS_MAX: u32 = 30;
/// A key's deletion is announced at least this long before it happens. It is one day, by which AWS
/// KMS may also be late.
pub const DELETION_NOTICE_MS: u64 = 24 * 3_600_000;
/// Extra time by which the announcement of a deletion starts early, so that the deletion date need
/// not move. A deletion that is overdue by this time is announced again. It is longer than any
/// restart of a leader, and than deleting 100,000 keys with the same date.
pub const DELETION_GRACE_MS: u64 = 3_600_000;
/// Shortest interval between automatic rotations of a key (AWS KMS API, `EnableKeyRotation`).
pub const ROTATION_DAYS_MIN: u32 = 90;
/// Longest interval between automatic rotations of a key (AWS KMS API, `EnableKeyRotation`).
pub const ROTATION_DAYS_MAX: u32 = 2560;
/// Default interval between automatic rotations of a key (AWS KMS API, `EnableKeyRotation`).
pub const ROTATION_DAYS_DEFAULT: u32 = 365;
/// Maximum number of versions of one key, however they were created. The transaction that deletes a
/// key has room for this many.
pub const VERSIONS_MAX: usize = 2500;
/// A key can be rotated on demand until it has this many versions. AWS KMS allows 25 such
/// rotations. All versions of a key are deleted in one transaction, which has room for 2,500.
/// Automatic rotations, at most four a year, never use up the remainder.
pub const VERSIONS_ON_DEMAND_MAX: u32 = 1000;
/// How long a wrapping key and its import token are valid (AWS KMS API, `GetParametersForImport`).
pub const IMPORT_PARAMETERS_MS: u64 = 24 * 60 * 60 * 1000;
/// Maximum number of pending imports of one key. Requesting another wrapping key invalidates the
/// oldest. A team that tries several import methods at once needs a few, and each is a row with a
/// secret.
pub const IMPORTS_OPEN_MAX: usize = 8;
/// Largest import token, and largest wrapped key material (AWS KMS API,
/// `ImportKeyMaterial`).
pub const WRAPPED_MATERIAL_BYTES_MAX: usize = 6144;
/// Longest time until imported key material expires (AWS KMS API, `ImportKeyMaterial`).
pub const IMPORTED_DAYS_MAX: u32 = 365;
/// Maximum number of imported materials of one key: the first, and one for each of 25 on-demand
/// rotations (AWS KMS, quotas).
pub const IMPORTED_MATERIALS_MAX: usize = 26;
/// Longest description of imported key material (AWS KMS API,
/// `KeyMaterialDescriptionType`).
pub const MATERIAL_DESCRIPTION_CHARS_MAX: usize = 256;
/// Largest page of rotations (AWS KMS API, `ListKeyRotations`).
pub const ROTATIONS_PAGE_MAX: usize = 1000;
/// Default page size for rotations (AWS KMS API, `ListKeyRotations`).
pub const ROTATIONS_PAGE_DEFAULT: usize = 100;
/// Longest id or ARN that refers to a key (AWS KMS API, `KeyIdType`).
pub const KEY_ID_CHARS_MAX: usize = 2048;
/// Longest name of an alias, `alias/` included (AWS KMS API, `AliasNameType`).
pub const ALIAS_NAME_CHARS_MAX: usize = 256;
/// Maximum number of aliases of one key (AWS KMS, quotas).
pub const ALIASES_OF_KEY_MAX: usize = 50;
/// How many of its earlier keys an alias remembers. That is 16 years of a move in each quarter.
pub const EARLIER_KEYS_OF_ALIAS_MAX: usize = 64;
/// Largest page of aliases (AWS KMS API, `ListAliases`).
pub const ALIASES_PAGE_MAX: usize = 100;
/// Default page size for aliases (AWS KMS API, `ListAliases`).
pub const ALIASES_PAGE_DEFAULT: usize = 50;
/// Longest name of a service with a service-managed key, which is that of a DNS label.
pub const SERVICE_NAME_BYTES_MAX: usize = 63;
/// Maximum number of service-managed keys. They can't be deleted, so their number is limited. All
/// their names together form one row of about 20 KiB.
pub const SERVICE_KEYS_MAX: usize = 256;
/// Maximum number of service-managed keys that one principal can create, so that no principal can
/// use them all up.
pub const SERVICE_KEYS_OF_PRINCIPAL_MAX: usize = 8;
/// Maximum number of tags on one key (AWS KMS, quotas).
pub const TAGS_OF_KEY_MAX: usize = 50;
/// Longest key of a tag (AWS KMS API, `TagKeyType`).
pub const TAG_KEY_CHARS_MAX: usize = 128;
/// Longest value of a tag (AWS KMS API, `TagValueType`).
pub const TAG_VALUE_CHARS_MAX: usize = 256;
/// Maximum total size of one key's tags, so that they fit in a row. It allows 50 of the longest
/// tags in any script, except the rare scripts whose characters take four bytes.
pub const TAGS_OF_KEY_BYTES_MAX: usize = 50 * 3 * (TAG_KEY_CHARS_MAX + TAG_VALUE_CHARS_MAX);
/// Maximum number of values for one tag in a search (AWS Resource Groups Tagging API,
/// `GetResources`). Each is compared with every key.
pub const TAG_FILTER_VALUES_MAX: usize = 20;
/// Longest name of a policy or group (AWS IAM API).
pub const POLICY_NAME_BYTES_MAX: usize = 128;
/// Maximum number of policies attached to one principal or group, which is twice AWS IAM's quota.
/// Each decision reads all of them.
pub const POLICIES_OF_ONE_MAX: usize = 20;
/// Maximum number of versions of one policy (AWS IAM).
pub const POLICY_VERSIONS_MAX: usize = 5;
/// Maximum number of groups that one principal belongs to (AWS IAM, quotas).
pub const GROUPS_OF_PRINCIPAL_MAX: usize = 10;
/// Policy documents up to this size are stored as their author wrote them. Without white space, the
/// longest document of any kind fits in a row.
pub const POLICY_BYTES_KEPT: usize = 40 * 1024;
/// Maximum number of grantees of one key. Their row ids form one row of about 35 KiB.
pub const GRANTEES_OF_KEY_MAX: usize = 1000;
/// Maximum number of grants that one grantee has for one key (an earlier quota of AWS KMS). A key
/// operation that relies on a grant compares all of them.
pub const GRANTS_OF_GRANTEE_MAX: usize = 500;
/// Maximum total size of one grantee's grants for one key, so that they fit in a row.
pub const GRANTS_OF_GRANTEE_BYTES_MAX: usize = 60 * 1024;
/// Longest name of a grant (AWS KMS API, `GrantNameType`).
pub const GRANT_NAME_CHARS_MAX: usize = 256;
/// Longest text that names a principal in a grant (AWS KMS API, `PrincipalIdType`).
pub const PRINCIPAL_ARN_CHARS_MAX: usize = 256;
/// Largest request from an AWS client, which allows a policy of 128 Ki characters that are all
/// escaped.
pub const AWS_REQUEST_BYTES_MAX: usize = 512 * 1024;
/// The memory, in bytes, that one byte of a JSON request can take once it is parsed. In the worst
/// case, the two bytes `0,` become a whole value.
pub const AWS_BYTES_PER_BYTE: usize = 16;
/// Largest page of grants (AWS KMS API, `ListGrants`).
pub const GRANTS_PAGE_MAX: usize = 100;
/// Default page size for grants (AWS KMS API, `ListGrants`).
pub const GRANTS_PAGE_DEFAULT: usize = 50;
/// Largest page of policies, groups and users (AWS IAM API).
pub const POLICIES_PAGE_MAX: usize = 1000;
/// Default page size for policies, groups and users (AWS IAM API).
pub const POLICIES_PAGE_DEFAULT: usize = 100;
/// Maximum number of rows read for one page of a filtered list, so that a search for a rare value
/// does not keep a node busy.
pub const POLICIES_SCAN_MAX: usize = 10_000;
/// Largest and default page size for tags (AWS KMS API, `ListResourceTags`). One page holds all
/// tags of a key.
pub const TAGS_PAGE_MAX: usize = TAGS_OF_KEY_MAX;
/// Longest pagination marker (AWS KMS API, `MarkerType`).
pub const MARKER_CHARS_MAX: usize = 1024;
/// Longest idempotency token (`client_token`); a UUID and a prefix fit.
pub const CLIENT_TOKEN_BYTES_MAX: usize = 128;
/// Longest name of a principal (AWS IAM user names: 64).
pub const PRINCIPAL_NAME_BYTES_MAX: usize = 64;
/// Maximum number of items in one batch request, such as `GenerateDataKeys` or `DecryptBatch`.
pub const BATCH_ITEMS_MAX: usize = 256;
/// Maximum number of items of `ReEncryptBatch`, each of which takes two items of its audit event.
pub const RE_ENCRYPT_BATCH_ITEMS_MAX: usize = BATCH_ITEMS_MAX / 2;
/// The audit event of a batch has the encryption context of every allowed item if these are no
/// larger than this together.
pub const RECORDED_BATCH_CONTEXT_BYTES: usize = 32 * 1024;
/// What a pair of an encryption context takes in an audit event, in addition to its two texts.
pub const RECORDED_PAIR_OVERHEAD_BYTES: usize = 10;
/// Largest page of keys (AWS KMS API, `ListKeys`: `Limit` up to 1,000).
pub const KEYS_PAGE_MAX: usize = 1000;
/// Default page size for keys (AWS KMS API, `ListKeys`).
pub const KEYS_PAGE_DEFAULT: usize = 100;
/// A page of keys with their details ends with the key that takes it to this size.
pub const KEYS_PAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum number of keys read for one page of a search, which takes about 100 ms. It limits the
/// cost of searching for a rare property that is not in the index. The page then ends early, with a
/// marker to continue.
pub const KEYS_SCAN_MAX: usize = 20_000;
/// Longest search text for keys, which is as long as an alias. Its words are compared with every
/// key.
pub const KEY_SEARCH_BYTES_MAX: usize = 256;
/// Largest page of audit events: about 1 MiB at 1 KiB an event.
pub const EVENTS_PAGE_MAX: usize = 1000;
/// A page of audit events ends with the event that takes it to this size, so that large events,
/// such as those of batch requests, also fit in a message.
pub const EVENTS_PAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum number of concurrent searches of the audit log and of keys on one node. Each keeps a
/// thread busy.
pub const SEARCHES_MAX: usize = 8;
/// The memory that a node's index for reviews of access takes for the names, tags and aliases of keys.
/// That is enough for about 200,000 keys. With more, a review examines every key for every principal.
pub const ACCESS_INDEX_BYTES_MAX: usize = 128 * 1024 * 1024;
/// If a principal's policies can concern more keys than this, a review examines it on every key.
pub const ACCESS_CANDIDATES_MAX: usize = 65_536;
/// Default page size for audit events (AWS CloudTrail, `LookupEvents`: 50).
pub const EVENTS_PAGE_DEFAULT: usize = 50;
/// The number of audit leaves to scan before a page may end early, with a token to continue. This
/// limits the cost of a filter that matches few events.
pub const EVENTS_SCAN_MAX: usize = 20_000;
/// Largest page of tokens and principals.
pub const TOKENS_PAGE_MAX: usize = 1000;

/// Maximum number of wrapped data keys in one envelope. Any one of them is enough to decrypt it.
pub const ENVELOPE_KEYS_MAX: usize = 16;
/// Largest header of an envelope. The longest context and the most keys, each with the longest id
/// and blob, take 139,414 bytes.
pub const ENVELOPE_HEADER_BYTES_MAX: usize = 144 * 1024;
/// Shortest chunk of an envelope, so that overhead stays below two per cent.
pub const ENVELOPE_CHUNK_BYTES_MIN: usize = 1024;
/// Longest chunk of an envelope. A reader holds a few chunks in memory.
pub const ENVELOPE_CHUNK_BYTES_MAX: usize = 1024 * 1024;
/// Default chunk size of an envelope.
pub const ENVELOPE_CHUNK_BYTES_DEFAULT: usize = 128 * 1024;
/// Maximum number of chunks in one envelope, which is the limit on invocations of AES-GCM under one
/// key (NIST SP 800-38D, section 8.3). That is 512 TiB at the default chunk size.
pub const ENVELOPE_CHUNKS_MAX: u64 = 1 << 32;

/// Longest name of a bucket, as in Amazon S3.
pub const BUCKET_NAME_BYTES_MAX: usize = 63;
/// Longest name of an object, as in Amazon S3.
pub const OBJECT_NAME_BYTES_MAX: usize = 1024;
/// Maximum number of encryption layers of an S3 object, each with its own data key. DSSE-KMS has
/// two.
pub const OBJECT_LAYERS_MAX: usize = 2;

/// Largest gRPC request on the client listener: `DecryptBatch` of 256 blobs of 6 KiB with their
/// contexts of a few hundred bytes each. The library allocates the memory for a message as soon as
/// its size is announced.
pub const CLIENT_MESSAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Largest header list (HTTP/2 `SETTINGS_MAX_HEADER_LIST_SIZE`).
pub const HEADER_LIST_BYTES_MAX: u32 = 16 * 1024;
/// Maximum number of concurrent HTTP/2 streams on one client connection.
pub const CLIENT_STREAMS_MAX: u32 = 1024;
/// Maximum number of concurrent client connections to one node.
pub const CLIENT_CONNECTIONS_MAX: usize = 8192;
/// Maximum number of connections that are in their TLS handshake at once.
pub const HANDSHAKES_MAX: usize = 256;
/// Maximum number of connections to one listener on which nothing has arrived yet. Each costs a
/// file descriptor and about 1 KiB. The limit is high enough that a flood of them is worked through
/// in a second or two.
pub const SILENT_CONNECTIONS_MAX: usize = 4096;
/// A connection is dropped if its TLS handshake takes longer than this, or if nothing arrives on it
/// for this long.
pub const HANDSHAKE_TIMEOUT_MS: u64 = 10_000;
/// Maximum number of requests that a node works on at once. Further ones are refused with a retry
/// delay.
pub const REQUESTS_IN_FLIGHT_MAX: usize = 4096;
/// One caller may have this many times as many requests in progress as the node has free slots. A
/// single caller therefore gets 3,640 slots, and two equally busy callers 1,927 each.
pub const CALLER_SHARE: usize = 8;
/// Maximum number of credentials whose principal a node remembers, and of callers whose requests it
/// counts.
pub const CALLERS_KNOWN_MAX: usize = 16_384;
/// Maximum total size of the request bodies that a node holds at once, over all connections. This
/// is most of the memory growth that hostile callers can cause. It allows six of the largest
/// requests at once, or thousands of typical ones.
pub const REQUEST_BYTES_IN_FLIGHT_MAX: usize = 24 * 1024 * 1024;
/// If there is no room for a request's body, bodies that are still incomplete after this time are
/// dropped for it.
pub const BODY_ARRIVAL_MS: u64 = 250;
/// The number of concurrent calls that are reserved for the Seal and Health services, in addition
/// to other requests, so that operators can still reach a flooded node.
pub const RESERVED_CALLS_MAX: usize = 64;
/// Largest request to the Seal and Health services, which contains a share or a name.
pub const RESERVED_REQUEST_BYTES_MAX: usize = 4 * 1024;
/// Largest `Init` or `BeginRekey` request from an operator. A share holder's post-quantum key takes
/// 2,000 bytes.
pub const OPERATOR_REQUEST_BYTES_MAX: usize = 64 * 1024;
/// The memory reserved for requests to the Seal and Health services. It covers the maximum number
/// in progress and as many still arriving, each in a buffer that grew by doubling. Callers that
/// never complete a request therefore can't keep others out.
pub const RESERVED_BYTES_MAX: usize = 4 * RESERVED_CALLS_MAX * RESERVED_REQUEST_BYTES_MAX;
/// The memory that one item of a repeated field takes once it is decoded, in addition to its bytes.
/// This is most of the memory that a hostile request uses.
pub const REQUEST_ITEM_BYTES: usize = 128;
/// Maximum number of concurrent streaming responses on one node. Each holds a task for as long as
/// its caller likes. The limit applies to event streams, and separately to health and reflection
/// streams.
pub const STREAMS_MAX: usize = 1024;
/// Maximum total size of the messages that a caller sends in one stream.
pub const STREAM_REQUEST_BYTES_MAX: usize = 256 * 1024;
/// Maximum size of a stream's request messages that are held at once: messages with one name each,
/// and the start of one that may never be completed.
pub const STREAM_REQUEST_BYTES_HELD_MAX: usize = 4 * 1024;
/// Responses up to this size don't count towards the limit on unread responses, because they fit in
/// a stream's flow-control window.
pub const SMALL_ANSWER_BYTES_MAX: usize = 16 * 1024;
/// Maximum total size of the large responses that wait to be read, over all connections.
pub const ANSWER_BYTES_IN_FLIGHT_MAX: usize = 16 * 1024 * 1024;
/// A connection is closed if a response on it is not read for this long.
pub const ANSWER_STALL_MS: u64 = 30_000;
/// The deadline for a request that sets none.
pub const DEADLINE_DEFAULT_MS: u64 = 10_000;
/// The default deadline for a request that generates an RSA key, which can take this long on a busy
/// node. AWS clients give up after a minute.
pub const DEADLINE_RSA_MS: u64 = 55_000;
/// The longest request deadline that is honoured.
pub const DEADLINE_MAX_MS: u64 = 60_000;
/// A node responds this long before a request's deadline, so that the response arrives in time.
pub const DEADLINE_MARGIN_MS: u64 = 200;
/// Maximum number of concurrent `TailEvents` streams on one node.
pub const TAILS_MAX: usize = 64;

/// Maximum number of transactions in one batch. This limits the verdicts that are stored for
/// deduplication, and the work of one `apply`.
pub const BATCH_TRANSACTIONS_MAX: usize = 1024;
/// Maximum number of guards in one batch of transactions.
pub const BATCH_GUARDS_MAX: usize = 8192;
/// Maximum size of one batch of transactions, and thus of one Raft log entry.
pub const BATCH_BYTES_MAX: usize = 1024 * 1024;
/// Maximum size of one transaction. A larger one is refused before it is proposed.
pub const TRANSACTION_BYTES_MAX: usize = 512 * 1024;
/// Maximum number of transactions that wait in a node's ledger to be proposed.
pub const LEDGER_QUEUE_MAX: usize = 8192;
/// Maximum total size of the transactions that wait in a node's ledger.
pub const LEDGER_QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The number of decisions, including the first, after which a request that keeps being superseded
/// fails with `CONTENTION`.
pub const DECISIONS_MAX: usize = 12;
/// The number of batches per node whose verdicts are remembered, so that a retry gets the same
/// response.
pub const DEDUPLICATION_WINDOW: usize = 64;
/// Longest row id.
pub const ROW_ID_BYTES_MAX: usize = 64;
/// Largest encrypted row.
pub const ROW_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of unsealers of a cluster. Each node tries all of them at each start.
pub const UNSEALERS_MAX: usize = 8;
/// Largest plain record. A keyring with all epochs fits.
pub const PLAIN_BYTES_MAX: usize = 256 * 1024;
/// Largest audit leaf: that of a batch in which every item used a different key.
pub const LEAF_BYTES_MAX: usize = 6656;
/// Largest encrypted audit body: `GenerateDataKeys` with a full encryption context.
pub const BODY_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of keys of each kind (barrier, audit and session keys) in a keyring.
pub const KEYRING_EPOCHS_MAX: usize = 2048;
/// A rotation adds no key of a kind that has this many. The remaining room is reserved for rekeys.
pub const KEYRING_EPOCHS_BY_ROTATION_MAX: usize = 1024;
/// Maximum number of barrier keys, and likewise of audit keys, before cluster version 24.
pub const LEGACY_KEYRING_EPOCHS_MAX: usize = 256;

/// Maximum size of the entries in one Raft `AppendEntries` message. It is below the limit on peer
/// messages, with room for one more entry of the largest size.
pub const APPEND_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Largest gRPC message between peers.
pub const PEER_MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The size of one chunk in the transfer of a snapshot.
pub const SNAPSHOT_CHUNK_BYTES: usize = 256 * 1024;
/// Largest manifest of a snapshot, for both writers and readers. It can list about 77,000 files.
pub const SNAPSHOT_MANIFEST_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum number of backups that a node streams at once. Each reads the disk as fast as its caller
/// accepts the data.
pub const BACKUPS_MAX: usize = 2;
/// Maximum number of a backup's bytes in one restore request, which is half of the largest request.
pub const RESTORE_BYTES_MAX: usize = 1024 * 1024;
/// Maximum total size of the Raft log entries that are cached in memory for followers and `apply`.
pub const LOG_CACHE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// How many terms a Raft vote may be ahead of the newest term that this node knows. A vote is kept
/// permanently and the next term is one higher, so a peer that could name any term could stop all
/// elections. This number is enough for an election every two seconds for 17 years.
pub const TERMS_AHEAD_MAX: u64 = 1 << 28;
/// The disk space that must remain free when a snapshot is received. The Raft log keeps growing
/// meanwhile, and its write-ahead logs take this much.
pub const SNAPSHOT_HEADROOM_BYTES: u64 = 64 * 1024 * 1024;
/// How far a Raft log entry's timestamp may be ahead of the latest time that the accepting node finds
/// plausible: one day. That is its own clock, or a later time that it has believed (ADR 0028).
pub const STAMP_AHEAD_MS_MAX: u64 = 24 * 60 * 60 * 1000;
/// Maximum number of members of a cluster.
pub const MEMBERS_MAX: usize = 9;
/// Maximum number of nodes or fronts over which one client spreads its requests. Each costs the
/// client probes and connections.
pub const CLIENT_NODES_MAX: usize = 64;
/// Maximum number of data keys in a client's cache, for encryption and for decryption each. An
/// entry's blob, context and key take about 1 KiB.
pub const DATA_KEY_CACHE_ENTRIES_MAX: usize = 100_000;

/// Maximum number of shares of a root key, which is the number of non-zero x-coordinates in
/// GF(2^8).
pub const SHARES_MAX: u8 = 255;
/// The rate at which one node accepts submitted shares from all peers together. It is more than
/// operators can type, and low enough that refusing them costs little.
pub const SHARE_ENTRIES_PER_SECOND: u32 = 60;
/// The rate at which one node accepts submitted shares from one address (for IPv6, one /64
/// network), so that no single peer uses up the node's rate.
pub const SHARE_ENTRIES_PER_PEER_PER_SECOND: u32 = 20;
/// Maximum number of share submissions in progress at once on one node. Without a quorum each takes
/// a second. The other half of the reserved calls is left for operators and probes.
pub const SHARE_ENTRIES_MAX: usize = RESERVED_CALLS_MAX / 2;
/// Maximum number of addresses whose share submissions one node counts. Beyond that, only the
/// node's overall rate applies.
pub const SHARE_PEERS_MAX: usize = 4096;
/// Maximum number of ceremony events that a node stores durably while there is no quorum. Later
/// events of the same kind are added to the count of the last one.
pub const CEREMONY_BACKLOG_MAX: usize = 256;
/// How many bytes a second one principal's refused calls may add to the audit log through one node.
/// That is about 50 ordinary denials. Further ones are only counted.
pub const REFUSAL_BYTES_PER_SECOND: u32 = 32 * 1024;
/// How many bytes one principal's refused calls may add to the audit log in a burst.
pub const REFUSAL_BYTES_BURST: u32 = 256 * 1024;
/// Maximum number of principals that have their own budget for refusals on one node at once.
/// Further ones share one.
pub const REFUSAL_PRINCIPALS_MAX: usize = 16_384;
/// Maximum number of keys that an unsealed node summarises in memory for searches and metrics, at
/// 68 bytes each and 136 MB in total. If there are more, each search reads the remaining ones
/// again, and no counts are reported.
pub const KEYS_INDEXED_MAX: usize = 2_000_000;
/// Largest message that an SSH agent can have signed. A login includes at most two certificates.
pub const SSH_MESSAGE_BYTES_MAX: usize = 32 * 1024;
/// Longest lifetime of an SSH certificate. Only a revocation list on each server can revoke one.
pub const SSH_CERTIFICATE_SECONDS_MAX: u32 = 366 * 86_400;
/// Maximum number of objects of one KMIP client. A search without a name reads all of them.
pub const KMIP_OBJECTS_MAX: u32 = 50_000;
/// Maximum number of connections to the KMIP listener. Each holds one request and one response.
pub const KMIP_CONNECTIONS_MAX: usize = 512;
/// Maximum number of KMIP connections for one certificate name, and for all callers without one
/// together, so that one client can't keep others from connecting.
pub const KMIP_CLIENT_CONNECTIONS_MAX: usize = 128;

/// The capacity of a node's cache of decrypted rows, in units of [`ROW_CACHE_UNIT_BYTES`]. A larger
/// row, such as a key pair or a long description, takes several units.
pub const ROW_CACHE_ROWS_MAX: usize = 65_536;
/// The row size that counts as one unit of the row cache's capacity, which totals 64 MiB.
pub const ROW_CACHE_UNIT_BYTES: usize = 1024;
/// Maximum number of parsed private keys that a node caches. They are outside its locked memory.
pub const PARSED_KEYS_MAX: usize = 128;
/// The interval at which all cached parsed private keys are wiped. Parsing the largest key again
/// takes a thousandth of this time.
pub const PARSED_KEYS_WIPE_EVERY_MS: u64 = 5000;
/// Maximum number of TLS sessions that callers without a certificate can resume. Each takes about
/// 200 bytes, and the oldest is dropped first.
pub const TLS_SESSIONS_MAX: usize = 4096;

/// How long in advance an expiry is announced: 30 days.
pub const EXPIRY_NOTICE_MS: u64 = 30 * 24 * 3_600_000;
/// How long an expired token is still listed before it is deleted, so that people can find out why
/// an application stopped working.
pub const EXPIRED_TOKEN_KEPT_MS: u64 = 30 * 24 * 3_600_000;
/// Maximum number of operators whose certificates a node remembers, in order to warn before they
/// expire.
pub const OPERATORS_SEEN_MAX: usize = 256;
/// Maximum number of certificates that are listed because they were used, and of certificates that
/// can be revoked. All of them fit in one response.
pub const CERTIFICATES_MAX: usize = 10_000;
/// Longest lifetime of a bearer token: ten years.
pub const TOKEN_TTL_SECONDS_MAX: u64 = 10 * 366 * 86_400;
/// Maximum number of access keys of one user (AWS IAM, quotas): the new one and the old one during
/// a rotation.
pub const ACCESS_KEYS_OF_USER_MAX: usize = 2;
/// Shortest session of a role (AWS STS API, `AssumeRole`).
pub const SESSION_SECONDS_MIN: u32 = 900;
/// Default duration of a role session (AWS STS API, `AssumeRole`). It is also the maximum if the
/// caller is itself a session.
pub const SESSION_SECONDS_DEFAULT: u32 = 3600;
/// Longest session that a role can allow (AWS IAM API, `MaxSessionDuration`).
pub const SESSION_SECONDS_MAX: u32 = 43_200;
/// Longest session of a user (AWS STS, `GetSessionToken`).
pub const USER_SESSION_SECONDS_MAX: u32 = 129_600;
/// Default duration of a user's session (AWS STS, `GetSessionToken`).
pub const USER_SESSION_SECONDS_DEFAULT: u32 = 43_200;
/// Longest name of a session (AWS STS API, `RoleSessionName`).
pub const SESSION_NAME_BYTES_MAX: usize = 64;
/// Longest session policy. Callers send it in a header with each request.
pub const SESSION_POLICY_BYTES_MAX: usize = 6 * 1024;
/// Largest encrypted session record, including its policies and tags. The caller sends it in a
/// header.
pub const SESSION_RECORD_BYTES_MAX: usize = 8000;
/// Maximum number of managed policies that restrict one session (AWS STS, `PolicyArns`).
pub const POLICIES_OF_SESSION_MAX: usize = 10;
/// Longest source identity (AWS STS, `SourceIdentity`).
pub const SOURCE_IDENTITY_BYTES_MAX: usize = 256;
/// Longest path of a user or role. The whole ARN must fit in a grant.
pub const PRINCIPAL_PATH_BYTES_MAX: usize = 128;
/// Longest external id (AWS STS API, `ExternalId`).
pub const EXTERNAL_ID_BYTES_MAX: usize = 1224;
/// Longest URL of an identity provider (AWS IAM API).
pub const PROVIDER_URL_BYTES_MAX: usize = 255;
/// Maximum number of audiences of one identity provider (AWS IAM, quotas).
pub const AUDIENCES_OF_PROVIDER_MAX: usize = 100;
/// Longest audience of an identity provider (AWS IAM API).
pub const AUDIENCE_BYTES_MAX: usize = 255;
/// Maximum size of an identity provider's public keys, and likewise of its CA certificates, so that
/// both fit in a row.
pub const PROVIDER_KEYS_BYTES_MAX: usize = 24 * 1024;
/// Longest description of a role (AWS IAM API).
pub const ROLE_DESCRIPTION_CHARS_MAX: usize = 1000;
/// Maximum number of changes that are pending approval at once. A list of all of them fits in one
/// response.
pub const PENDING_CHANGES_MAX: usize = 100;
/// Number of further places that only requests to turn the second-person rule off can take.
pub const PENDING_CHANGES_RESERVED: usize = 20;
/// Maximum number of one person's or application's changes that are pending approval.
pub const PENDING_CHANGES_OF_PERSON_MAX: usize = 20;
/// Maximum number of pending changes of all sessions of one role. It is above one person's, because
/// administrators can share a role.
pub const PENDING_CHANGES_OF_ROLE_MAX: usize = 40;
/// Maximum number of one team's changes that are pending approval, so that room is left for others.
pub const PENDING_CHANGES_OF_TEAM_MAX: usize = 15;
/// Maximum number of steps in a plan that is approved as a whole. A person must read them all.
pub const PLAN_STEPS_MAX: usize = 256;
/// Maximum stored size of a plan's requests and descriptions. One transaction writes them all.
pub const PLAN_BYTES_MAX: usize = 300 * 1024;
/// Longest time for which a change can be pending approval: one week.
pub const APPROVAL_HOURS_MAX: u32 = 168;
/// Default time for which a change can be pending approval.
pub const APPROVAL_HOURS_DEFAULT: u32 = 24;

/// Largest header list that a front accepts. With what the front adds (the caller's address and
/// identity, the deadline and the request id), it is still within a node's limit.
pub const FRONT_HEADER_LIST_BYTES_MAX: u32 = HEADER_LIST_BYTES_MAX - 2048;
/// Default maximum number of concurrent connections to one front. An idle one costs about 60 KiB,
/// which makes 1 GiB for all of them.
pub const FRONT_CONNECTIONS_MAX: usize = 16_384;
/// Maximum number of connections to a front from one address (for IPv6, one /64 network), so that a
/// single caller leaves most of the front to others.
pub const FRONT_CONNECTIONS_PER_SOURCE: usize = 2048;
/// Maximum number of requests that a front works on at once, which is as many as three nodes do.
/// Each holds a task of about 10 KiB.
pub const FRONT_REQUESTS_MAX: usize = 3 * REQUESTS_IN_FLIGHT_MAX;
/// Maximum number of concurrent requests to a front from one address. It is half of the total, so
/// that the other half is left for other callers.
pub const FRONT_REQUESTS_PER_SOURCE: usize = FRONT_REQUESTS_MAX / 2;
/// Maximum number of requests per second to a front from one address. It is more than one process
/// can reasonably send, and low enough that refusing them costs the front little.
pub const FRONT_RATE_PER_SOURCE: u32 = 20_000;
/// Maximum number of addresses without a connection whose request rate a front remembers, at about
/// 200 bytes each. Beyond that, those that were quiet for longest are dropped.
pub const FRONT_SOURCES_KEPT: usize = 16_384;
/// Maximum total size of the request messages that a front holds at once, over all connections.
pub const FRONT_REQUEST_BYTES_MAX: usize = 2 * REQUEST_BYTES_IN_FLIGHT_MAX;
/// Maximum total size of the request messages that a front holds for one connection: three of the
/// largest messages.
pub const FRONT_CONNECTION_BYTES_MAX: usize = 3 * CLIENT_MESSAGE_BYTES_MAX;
/// If a front has too many incomplete requests, it drops the oldest once that has had this time.
/// Callers that never complete a request therefore can't keep others out.
pub const FRONT_ARRIVAL_MS: u64 = 250;
/// Largest response that a front buffers, which it does until the response is complete: a full page
/// of events plus a margin. The client accepts larger ones.
pub const FRONT_ANSWER_MESSAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum total size of the responses that a front holds at once, from the node's first byte until
/// the caller has read the last.
pub const FRONT_ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum number of concurrent event streams through one front, and likewise of health and
/// reflection streams.
pub const FRONT_STREAMS_MAX: usize = 1024;
/// Maximum number of streams through a front from one address, if that address's requests are
/// limited at all.
pub const FRONT_STREAMS_PER_SOURCE: usize = FRONT_STREAMS_MAX / 4;
/// Maximum number of concurrent health probes to a front from one address, if that address's
/// requests are limited at all. If the checks of one of several load balancers hang, there is room
/// for those of the others.
pub const FRONT_PROBES_PER_SOURCE: usize = RESERVED_CALLS_MAX / 4;
/// A front drops a health probe whose request is not complete within this time. A complete one gets
/// an immediate response.
pub const FRONT_PROBE_MS: u64 = 1000;
/// The flow-control window of one stream from a node to a front: how much the node may send before
/// the caller reads it. The connection's window is the sum of all streams' windows, so that an
/// unread stream blocks no other.
pub const FRONT_STREAM_WINDOW_BYTES: u32 = 64 * 1024;
/// A front responds this long before a request's deadline. The node's timeout is shorter by the
/// same amount, and the node keeps its own margin ([`DEADLINE_MARGIN_MS`]) in addition.
pub const FRONT_DEADLINE_MARGIN_MS: u64 = 20;
/// By default, a front closes a connection after this long without a request in progress. Callers
/// reconnect on their next request.
pub const FRONT_IDLE_MS: u64 = 600_000;

/// Maximum number of names and credentials in one lock-out. Each person takes three guards and an
/// audit record.
pub const SUSPECTS_MAX: usize = 256;
/// How long the journal of changes keeps an entry, which is as long as CloudTrail's event history
/// does.
pub const JOURNAL_KEPT_MS: u64 = 90 * 86_400_000;
/// How long the record of a deleted key is kept after its destruction: three years, which covers the
/// usual cycles of audits.
pub const DELETED_KEYS_KEPT_MS: u64 = 1_096 * 86_400_000;
/// How many records of destroyed keys are kept. Each takes about 2 KiB. Beyond that, the oldest go early.
pub const DELETED_KEYS_MAX: usize = 100_000;
/// How long the record of a destroyed key is kept in any case, so that one caller's flood of deletions
/// leaves the others time to fetch their certificates.
pub const DELETED_KEYS_KEPT_MIN_MS: u64 = 30 * 86_400_000;
/// One person's quota in the journal of changes, which is enough to create a million keys.
pub const JOURNAL_SHARE_BYTES: u64 = 384 << 20;
/// One person's quota in the last sixteenth of the journal of changes, so that a flood leaves room
/// for cleaning it up.
pub const JOURNAL_SMALL_SHARE_BYTES: u64 = 1 << 20;
/// The size at which the journal of changes stops storing entries, and only counts them. Its last
/// quarter is reserved for administrators and the cluster, because a team's lead can create any
/// number of persons.
pub const JOURNAL_BYTES_MAX: u64 = 1 << 30;
/// How much of the journal is searched for a refused policy document, which an undo may be putting
/// back. That is tens of thousands of changes, and takes some milliseconds.
pub const JOURNAL_SEARCH_BYTES_MAX: usize = 16 << 20;
