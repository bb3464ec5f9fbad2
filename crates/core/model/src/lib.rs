//! The meaning of the stored rows, and the logic of every operation as a pure function.
//!
//! An operation is decided from rows of the applied state, which it reads through [`RowSource`].
//! The result is a [`Decision`]: the rows that it relied on, the changes to make, and the audit
//! event. A refusal is a decision too. The node encodes the decision ([`encode_transaction`]), has
//! a quorum commit it, and releases the result only after the replicated state has admitted it.
//!
//! This crate does no I/O, reads no clock and draws no randomness: rows, time and entropy are
//! arguments. It knows nothing about the wire protocol, Raft or sealing.

mod access;
mod algorithms;
mod clocks;
mod cluster;
mod decision;
mod decision_context;
mod errors;
mod events;
mod fresh;
mod hold;
pub mod journal;
mod keys;
pub mod kmip;
pub mod migration;
mod objects;
mod precondition;
pub mod recovery;
mod references;
mod review;
mod rows;
pub mod search_names;
mod transaction;

pub use crate::access::tags::{TagChange, TagKeys, Tags};
pub use crate::algorithms::{KeyAlgorithm, operation_supports_algorithm, supported_algorithms};
pub use crate::errors::FEEDS_MAX;
pub use crate::keys::grants::{
    CreateGrant, CreatedGrant, GrantView, create_grant, list_grants, parse_grant_token,
    retirable_grants, retire_grant, revoke_grant,
};
pub use crate::keys::key_policies::{
    NewKeyPolicy, get_key_policy, list_key_policies, put_key_policy,
};
pub use crate::keys::search::permitted_key_filter;
pub use crate::objects::{ObjectAccess, ObjectDataKey, ObjectKeyUse, ObjectVerdict, access_object};
pub use crate::references::AliasName;
pub use crate::references::{KeyReference, key_reference_generation};
pub use crate::review::approvers::{APPROVERS_NEEDED, count_approvers};
pub use crate::review::effective::{
    AccessQuery, AccessReview, AccessSource, CredentialStatus, EffectivePath, ReviewedPrincipal,
};
pub use crate::review::index::AccessIndex;
pub use crate::review::own_rights::would_deny_read;
pub use crate::review::removal::{RemovalPage, RemovalPosition, check_removals};
pub use crate::review::waiver_holders::{WaiverHolder, find_waiver_holder};
pub use crate::review::{
    GrantSearch, HolderView, KeyUserSearch, KeyUserView, ListRows, PolicyOrGroupSearch,
};
pub use crate::rows::cluster::{
    ClusterConfigMismatch, ClusterInfo, EarlierHistory, KeyringRenewal, RecordError,
};
pub use crate::rows::partition::{Partition, PartitionError};
pub use crate::{
    clocks::{Clocks, TOLERATED_LEAD_MS, leap_advice, utc_date},
    decision_context::DecisionContext,
    rows::name_index::NameIndex,
};
pub use access::access_keys::{
    AccessKeyView, add_access_key, create_access_key, delete_access_key, get_access_key,
    list_access_keys, parse_access_key_id, record_access_key_uses, set_access_key_active,
};
pub use access::approval_queue::{is_any_share_used_up, reject_changes_of_author};
pub use access::approvals::{
    ApprovalInputs, ApprovalsView, NextStep, PendingChangeView, PlanRehearsal, PlanState,
    RehearsedRequest, StepClaim, StepRequest, approve_change, decide_plan_step, next_step,
    parse_approval_rule, pending_changes, reject_change, request_plan, set_approval_rule,
    takes_plans,
};
pub use access::certificates::{
    RevocationChange, RevokedCertificates, change_revocation, find_certificate,
    update_certificate_list,
};
pub use access::creation::EntityOptions;
pub use access::entities::EntityView;
pub use access::groups::{
    GroupName, GroupView, change_membership, create_group, delete_group, get_group, view_group,
};
pub use access::iam::IamCall;
pub use access::identity_providers::{
    WebIdentity,
    changes::{
        ProviderChange, create_identity_provider, delete_identity_provider,
        may_put_identity_provider, put_identity_provider, update_identity_provider,
    },
    find_identity_provider, get_identity_provider, provider_name, view_identity_provider,
};
pub use access::listing::{KeyReadScope, ListScope};
pub use access::locks::{
    LockOutInput, LockOutStep, LockOutSuspect, LockedPerson, is_locked_out,
    is_permanent_administrator_token, lock_out, needs_other_administrator, unlock, view_lock,
};
pub use access::owners::{access_key_owner, token_owner};
pub use access::policies::{
    ParsedPolicy, PolicyName,
    changes::{CreatedPolicy, NewPolicy, create_policy, delete_policy, put_policy, tag_policy},
    holders::{PolicyHolder, attach_policy, set_permissions_boundary},
    inline::{InlinePolicyName, get_inline_policy, set_inline_policy},
    versions::{
        CreatedPolicyVersion, create_policy_version, delete_policy_version,
        set_default_policy_version,
    },
    views::{PolicyView, built_in_policies, get_policy, get_policy_version, view_policy},
};
pub use access::principals::{
    PrincipalName, PrincipalReference, attach_role, detach_role, resolve_principals,
};
pub use access::rights::always_denied_operations;
pub use access::rights::{
    check_operation_allowed, decide_denied_read, record_denial, rights_of_fixed_role,
};
pub use access::sessions::{
    AssumableRole, AssumeRole, GetSessionToken, NearMisses, NewSession, Session, SessionLabels,
    SessionName, SignInApplicant, assume_role, get_session_token, parse_role_reference,
    session_user_id,
};
pub use access::simulate::{SimulatedAction, SimulationInput, simulate};
pub use access::teams::team_of_caller;
pub use access::tokens::{
    CreateToken, CreatedToken, RevokeToken, TokenView, create_token, delete_expired_token,
    parse_fixed_role, renew_token, revoke_token, view_token,
};
pub use access::trust::{
    RoleSettings, RoleView, create_role, delete_role, get_role, revoke_sessions, update_role,
    view_role,
};
pub use access::users::{
    AttachmentArns, PrincipalView, create_user, delete_user, get_user, revoke_user_sessions,
    set_certificate_login, tag_user, untag_user, view_user,
};
pub use access::{
    AccessKeyProof, AuthenticatedCaller, AuthenticationFailure, LoginMethod, PresentedCredentials,
    authenticate,
};
pub use cluster::audit::{
    AuditRetentionState, read_audit_retention_state, record_archive_problem, record_archived,
    record_pruned, record_unarchived, set_audit_archive, set_audit_retention,
};
pub use cluster::audit_defaults::{DiskRoom, adopt_backup_location};
pub use cluster::backup_progress::{
    BackupProgress, BaseBackup, ContinuousBackupOptions, ExtraBackupReason,
};
pub use cluster::backup_purge::{
    PURGE_LISTED_KEYS_MAX, PurgeBackups, record_backup_purge, request_backup_purge,
};
pub use cluster::backup_requirement::MissingBackups;
pub use cluster::backup_settings::{
    BackupScheduleChange, UpdateBackupSchedule, update_backup_schedule,
};
pub use cluster::backup_timelines::{
    BackupTimelines, DetectedFork, acknowledge_fork, acknowledge_loss,
};
pub use cluster::backups::{
    BackupAttemptOutcome, ScheduledBackups, SetBackupSchedule, back_up_now,
    highest_backed_up_seal_epoch, record_backup_run, record_first_backup, remove_backup_schedule,
    scheduled_backups, set_backup_schedule, view_backup_schedule,
};
pub use cluster::ceremony::{
    InitInput, InitTokenDigest, LeftoverRow, SealConfig, SealRecordRevisions, UnsealMark,
    check_init_allowed, complete_unseal, create_initial_state, record_ceremony_step,
};
pub use cluster::certificates::{
    InviteNode, NodeCertificateRequest, certify_invited_node, certify_member, invite_node,
    remove_certificate_authority, set_certificate_authority, view_certificate_authority,
};
pub use cluster::custody::{change_custody, hand_over_root_key, seal_cluster};
pub use cluster::destruction_status::set_destruction_status;
pub use cluster::emergency::grant_emergency_access;
pub use cluster::feeds::{
    AuditFeedState, FeedStart, audit_feeds, delete_audit_feed, record_feed_progress, set_audit_feed,
};
pub use cluster::log_copy::{
    ContinuousBackupUpdate, LogCopyStep, record_log_step, record_manual_backup,
};
pub use cluster::maintenance::{
    RotatedKeyring, accept_time, drop_epoch, record_administrative_action, record_console_login,
    record_step_while_unsealed, rewrite_rows, rotate_barrier,
};
pub use cluster::members::{
    DesiredMember, DesiredMemberList, MemberChange, change_members, remove_dead_member,
};
pub use cluster::refusals::record_refusal_counts;
pub use cluster::rekey::{rekey_token_digest, replace_root_key};
pub use cluster::risks::{
    ChecklistSettings, accept_risk, name_if_can_use_any_key, read_checklist_settings,
    view_token_if_valid,
};
pub use decision::{Decision, DecisionOutcome, PlainChange, ReadOutcome, RowChange};
pub use errors::{FieldProblem, LastAdministratorRisk, QuotaKind, Refusal, RefusalClass};
pub use events::refusal_counts::RefusalCounts;
pub use events::shortening::shorten_text;
pub use events::view::{EventItemView, EventView, PrivateEventView};
pub use events::{AttemptMetadata, CallDetails, EventDraft, EventItemDraft, facts, grpc_method_of};
pub use keys::aliases::{
    AliasView, aliases_of_key, create_alias, delete_alias, update_alias, view_alias,
};
pub use keys::deleted::{
    copies::note_manual_backup,
    destruction::{
        DELETIONS_PER_DECISION_MAX, Deletion, find_deleted_key, record_destructions,
        set_destruction_progress,
    },
    labels::KeyLabels,
    upkeep::{FoundProofs, drop_deleted_keys, store_event_proofs},
    views::DeletedKeyView,
};
pub use keys::deletion::{
    PendingDeletion, ScheduleKeyDeletion, cancel_key_deletion, schedule_key_deletion,
};
pub use keys::digests::set_digest_recording;
pub use keys::earlier_key_of_alias;
pub use keys::import::{
    DeleteImportedKeyMaterial, DeletedMaterial, GetParametersForImport, ImportKeyMaterial,
    ImportType, ImportedKey, IssuedImportParameters, delete_imported_key_material,
    get_parameters_for_import, import_key_material, material_expiry, parse_material_id,
};
pub use keys::inapplicable_operations;
pub use keys::multi_region::{
    KeyRegionRequest, ReceivedKeySync, ReplicaKeySettings, ReplicaStatus, SyncMessage, SyncPlan,
    SyncRecipient, SyncResponse, forget_region, prepare_sync, record_sync_response, regions_behind,
    regions_with_replicas, replica_status, replicate_key, sync_generation,
    synchronize_multi_region_key, update_primary_region,
};
pub use keys::restore::{KeyParcel, KeyRestore, ParcelSource, restore_key};
pub use keys::retirement::retire_key_versions;
pub use keys::rotation::{
    EnableKeyRotation, KeyVersionView, KeyVersionsPage, ListKeyRotations, RotationStatus,
    VersionImportView, disable_key_rotation, enable_key_rotation, key_rotation_status,
    list_key_rotations, rotate_key_on_demand,
};
pub use keys::schedule::perform_due_tasks;
pub use keys::search::{
    DeletedKeyListing, DeletedKeySearch, DeletedKeyVerdict, describe_deleted_key,
};
pub use keys::search::{
    KeyCandidates, KeyFilter, KeyInventory, KeyListing, KeySearch, KeySummary, KeyVerdict,
    ListedKey, UncheckedCause,
};
pub use keys::services::{ServiceName, service_key};
pub use keys::states::{KeyStateRule, state_after, state_rules};
pub use keys::tags::{list_resource_tags, tag_resource, untag_resource};
pub use keys::usage::ssh::{
    SshCertificate, SshCertificateRequest, SshSignRequest, sign_ssh_certificate, sign_ssh_message,
};
pub use keys::usage::{
    BatchResults, CiphertextSide, DataKeyPair, DataKeyPairRequest, DataKeys, DataKeysRequest,
    DecapsulateRequest, DecryptBatchRequest, DecryptRequest, DecryptionResult, EncapsulateRequest,
    EncapsulationResult, EncryptBatchRequest, EncryptRequest, EncryptionResult, GeneratedDataKey,
    GeneratedMac, KeyStoreCiphertext, KeyStoreEncryptRequest, MacBatchRequest, MacRequest,
    RandomRequest, ReEncryptBatchRequest, ReEncryptRequest, ReEncryptionResult, SharedSecret,
    SharedSecretRequest, SignBatchRequest, SignRequest, SigningResult, UsedKeyInfo,
    VerifyBatchRequest, VerifyMacRequest, VerifyRequest, decapsulate, decrypt, decrypt_batch,
    derive_shared_secret, encapsulate, encrypt, encrypt_batch, encrypt_for_key_store,
    generate_data_key_pair, generate_data_keys, generate_feed_data_key, generate_mac,
    generate_mac_batch, generate_random, key_store_context, parse_encryption_context, re_encrypt,
    re_encrypt_batch, sign, sign_batch, verify, verify_batch, verify_mac,
};
pub use keys::{
    ConfigureKey, CreateKey, KeyDescription, KeyView, MultiRegionView, PublicKeyView,
    configure_key, create_key, describe_key, disable_key, enable_key, get_public_key,
    key_for_last_usage, update_key_description,
};
pub use precondition::ReplacedDigest;
pub use rows::read::{
    DecryptedRow, FoundRow, ObservedRowVersion, ReadError, ReadSet, RowInconsistency, RowSource,
};
pub use rows::tables::{RowId, RowIdError, RowTable};
pub use rows::{AcceptedRisks, ExposedCredentials, RiskAcceptance};
pub use rows::{
    AccessKeyLastUse, Alias, ApprovalRule, Approver, AttachedPolicies, AttachmentCount,
    AuditArchive, AuditFeed, AuditRetentionLimits, AuditSettings, BackupRuns, BackupSchedule,
    CallerCertificate, CertificateAuthority, ClientToken, DeletedCredential, DestructionHold,
    DestructionObstacle, DestructionStatus, FeedProgress, FeedTarget, FixedRoleState, Grant,
    GranteeGrants, Group, IamPermissions, IdentityProvider, ImportParameters, ImportedMaterial,
    InlinePolicy, JournalEntry, Key, KeyAliases, KeyGrants, KeyImports, KeyManager, KeyOrigin,
    KeyPolicy, KeyState, KeyTags, KeyTask, KeyVersionOrigin, LastBackup, LockOutRecord,
    ManagedPolicy, NameGeneration, NodeInvitation, ObjectStoreAccess, PendingChange,
    PendingChanges, PendingImport, PendingStep, PendingStepsPiece, PolicyDetails, PolicyVersion,
    Principal, PrincipalAttachments, PrincipalByName, PrincipalKind, RestorationInfo,
    RestoredKeyVersion, RoleTokensGeneration, RoleTrust, RotationSchedule, RotationType, Row,
    ScheduledDeletion, ScheduledKeyTask, ServiceKeys, StrictPermissions, TokenById, TokenRecord,
    TypedRow, UserAccessKey,
};
pub use rows::{
    BackupCopies, DeletedKey, DeletedKeyId, DeletedKeyNotes, DeletedKeyTags, DeletionQueue,
    Destruction, DestructionProgress, EventProof, QueuedDeletion,
};
pub use rows::{DeletedAlias, KeyDeletedAliases};
pub use strongroom_base::{Region, RegionError};
pub use strongroom_crypto::{KeySpec, KeyUsage, WrappingAlgorithm};
pub use strongroom_operations::Role;
pub use strongroom_store_proto::store::BackupBeforeFork;
pub use transaction::{
    EncodedTransaction, TransactionEncryptor, TransactionTooLarge, encode_leaf_only,
    encode_transaction,
};
