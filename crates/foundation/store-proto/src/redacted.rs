//! `Debug` implementations that print only the type name, for messages whose content must not reach
//! a trace.

use std::fmt;

use crate::store::{
    AliasRow, AuditBody, AuditFeedRow, AuditSettingsRow, BackupRunsRow, BackupScheduleRow,
    CertificateAuthorityRow, ContextPair, DeletedKeyNotesRow, GranteeRow, GroupRow, KeyAliasesRow,
    KeyPolicyRow, KeyRow, KeyTagsRow, PolicyRow, PrincipalRow, RolesRow, ServiceKey, StoredGrant,
    Tag,
};

macro_rules! redacted {
    ($($message:ident),* $(,)?) => {$(
        impl fmt::Debug for $message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(concat!(stringify!($message), " { .. }"))
            }
        }
    )*};
}

redacted!(
    AliasRow,
    AuditBody,
    AuditFeedRow,
    AuditSettingsRow,
    BackupRunsRow,
    BackupScheduleRow,
    CertificateAuthorityRow,
    ContextPair,
    DeletedKeyNotesRow,
    GranteeRow,
    GroupRow,
    KeyAliasesRow,
    KeyPolicyRow,
    KeyRow,
    KeyTagsRow,
    PolicyRow,
    PrincipalRow,
    RolesRow,
    ServiceKey,
    StoredGrant,
    Tag,
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_content_is_not_printed() {
        let pair = ContextPair { key: "canary".into(), value: "canary".into() };
        let body = AuditBody {
            principal_name: "canary".into(),
            source_address: "canary".into(),
            context: vec![pair.clone()],
            ..AuditBody::default()
        };
        let key =
            KeyRow { account: "canary".into(), description: "canary".into(), ..KeyRow::default() };
        let principal = PrincipalRow {
            account: "canary".into(),
            name: "canary".into(),
            ..PrincipalRow::default()
        };
        let alias = AliasRow { name: "canary".into(), ..AliasRow::default() };
        let aliases = KeyAliasesRow { names: vec!["canary".into()] };
        let tag = Tag { key: "canary".into(), value: "canary".into() };
        let tags = KeyTagsRow { tags: vec![tag.clone()] };
        let service = ServiceKey { name: "canary".into(), ..ServiceKey::default() };
        let schedule =
            BackupScheduleRow { secret_access_key: b"canary".to_vec(), ..Default::default() };
        let ca = CertificateAuthorityRow { private_key: b"canary".to_vec(), ..Default::default() };
        let runs = BackupRunsRow { problem: "canary".into(), ..BackupRunsRow::default() };
        let document = || "canary".to_owned();
        let key_policy = KeyPolicyRow { document: document(), name_generation: 0 };
        let policy = PolicyRow { document: document(), ..PolicyRow::default() };
        let group = GroupRow { name: "canary".into(), ..GroupRow::default() };
        let roles = RolesRow { groups: vec!["canary".into()], ..RolesRow::default() };
        let grant = StoredGrant { name: "canary".into(), ..StoredGrant::default() };
        let grantee = GranteeRow { grants: vec![grant.clone()], ..GranteeRow::default() };
        let shown = [
            format!("{key_policy:?}"),
            format!("{policy:?}"),
            format!("{group:?}"),
            format!("{roles:?}"),
            format!("{grant:?}"),
            format!("{grantee:?}"),
            format!("{schedule:?}"),
            format!("{ca:?}"),
            format!("{runs:?}"),
            format!("{service:?}"),
            format!("{alias:?}"),
            format!("{aliases:?}"),
            format!("{tag:?}"),
            format!("{tags:?}"),
            format!("{pair:?}"),
            format!("{body:?}"),
            format!("{key:?}"),
            format!("{principal:?}"),
        ];
        let names = [
            "KeyPolicyRow",
            "PolicyRow",
            "GroupRow",
            "RolesRow",
            "StoredGrant",
            "GranteeRow",
            "BackupScheduleRow",
            "CertificateAuthorityRow",
            "BackupRunsRow",
            "ServiceKey",
            "AliasRow",
            "KeyAliasesRow",
            "Tag",
            "KeyTagsRow",
            "ContextPair",
            "AuditBody",
            "KeyRow",
            "PrincipalRow",
        ];
        assert_eq!(shown, names.map(|name| format!("{name} {{ .. }}")));
    }
}
