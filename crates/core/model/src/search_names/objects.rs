//! Confirms the other names by which the journal of changes is searched.

use strongroom_crypto::AccessKeyId;
use strongroom_operations::ObjectKind;

use crate::{
    DecisionContext, KeyReference, PolicyName, ReadError, ReadSet, access::policies::group_row,
    access_key_owner, audit_feeds, decision::DecisionReader, find_certificate,
    find_identity_provider, rows::Group, token_owner,
};

/// Returns whether the state shows that an object of the journal, such as `policy/shop`, exists.
pub(crate) fn is_known_object(ctx: &DecisionContext<'_>, object: &str) -> Result<bool, ReadError> {
    let Some((kind, name)) = ObjectKind::split(object) else { return Ok(false) };
    let reader = &mut DecisionReader::for_cluster(ctx);
    Ok(match kind {
        // The journal refuses the name of a user or role that has no row.
        ObjectKind::Cluster | ObjectKind::User | ObjectKind::Role => true,
        ObjectKind::Alias => match KeyReference::parse("object", object) {
            Ok(alias) => alias.resolve(ctx, &mut ReadSet::default())?.is_ok(),
            Err(_) => false,
        },
        ObjectKind::Policy => match PolicyName::new("object", name) {
            Ok(policy) => policy.find(reader)?.is_some(),
            Err(_) => false,
        },
        ObjectKind::Group => reader.find::<Group>(group_row(ctx, name))?.is_some(),
        ObjectKind::Provider => find_identity_provider(ctx, name)?.is_some(),
        ObjectKind::Feed => audit_feeds(ctx)?.iter().any(|feed| feed.row.target.name == name),
        ObjectKind::Certificate => is_known_credential(ctx, name)?,
        // Only an entry of the journal confirms these.
        ObjectKind::Approval
        | ObjectKind::Bucket
        | ObjectKind::Key
        | ObjectKind::Kmip
        | ObjectKind::Node
        | ObjectKind::Person => false,
    })
}

/// Returns whether the state has a record of the token, certificate or access key with this id.
pub(crate) fn is_known_credential(ctx: &DecisionContext<'_>, id: &str) -> Result<bool, ReadError> {
    Ok(if let Ok(token) = id.parse() {
        token_owner(ctx, token)?.is_some()
    } else if let Ok(certificate) = id.parse() {
        find_certificate(ctx, certificate)?.is_some()
    } else if let Ok(access_key) = AccessKeyId::parse(id) {
        access_key_owner(ctx, access_key)?.is_some()
    } else {
        false
    })
}
