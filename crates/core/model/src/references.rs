//! How requests refer to a key: by id, by ARN or by alias.

use strongroom_base::{KeyId, limits};

use crate::{
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    rows::{
        Alias,
        cluster::ClusterInfo,
        partition::Partition,
        read::{ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// The partition, region and account in the ARN of a key or alias.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyArnScope {
    /// The first part of the ARN after `arn:`, such as `aws`.
    partition: Partition,
    region: String,
    account: String,
}

impl KeyArnScope {
    /// Returns whether an ARN's partition, region and account are those of this cluster.
    fn belongs_to(&self, cluster: &ClusterInfo) -> bool {
        self.partition == cluster.partition
            && self.region == cluster.region.as_str()
            && self.account == cluster.account.as_str()
    }

    /// Returns the KMS ARN of `resource` (`key/<id>` or `alias/<name>`) in this partition, region
    /// and account.
    fn arn(&self, resource: &str) -> String {
        let Self { partition, region, account } = self;
        format!("arn:{}:kms:{region}:{account}:{resource}", partition.as_str())
    }
}

/// A request's reference to a key (AWS KMS API, `KeyId`).
///
/// Requests that use or describe a key accept an alias. Requests that manage a key do not
/// ([`KeyReference::parse_without_alias`]), because an alias may later point to another key.
#[derive(Clone, PartialEq, Eq)]
pub enum KeyReference {
    /// A key's UUID.
    Id(KeyId),
    /// A key's ARN: `arn:<partition>:kms:<region>:<account>:key/<key id>`.
    Arn {
        /// The ARN's partition, region and account, which may be those of another cluster.
        scope: KeyArnScope,
        id: KeyId,
    },
    /// An alias name: `alias/<name>`.
    Alias(AliasName),
    /// An alias's ARN: `arn:<partition>:kms:<region>:<account>:alias/<name>`.
    AliasArn {
        /// The ARN's partition, region and account, which may be those of another cluster.
        scope: KeyArnScope,
        name: AliasName,
    },
}

impl KeyReference {
    /// Parses the key reference in the request's `field`.
    ///
    /// # Errors
    ///
    /// [`Refusal::InvalidArgument`] if it is not a UUID, an alias, or the ARN of a key or alias.
    pub fn parse(field: &'static str, text: &str) -> Result<Self, Refusal> {
        const FORM: &str = "a key id, an alias, or the ARN of a key or alias";
        let max = limits::KEY_ID_CHARS_MAX;
        let refused = |problem| Err(Refusal::invalid(field, problem));
        if text.is_empty() {
            return refused(FieldProblem::Missing);
        }
        if text.len() > max {
            return refused(FieldProblem::TooLong { max, unit: "bytes" });
        }
        if let Ok(id) = text.parse() {
            return Ok(Self::Id(id));
        }
        if text.starts_with(AliasName::PREFIX) {
            return AliasName::new(field, text).map(Self::Alias);
        }
        let parts: Vec<&str> = text.splitn(6, ':').collect();
        let ["arn", partition, "kms", region, account, resource] = parts.as_slice() else {
            return refused(FieldProblem::Malformed(FORM));
        };
        let Ok(partition) = Partition::new(*partition) else {
            return refused(FieldProblem::Malformed(FORM));
        };
        let (region, account) = ((*region).to_owned(), (*account).to_owned());
        let scope = KeyArnScope { partition, region, account };
        if resource.starts_with(AliasName::PREFIX) {
            let name = AliasName::new(field, resource)?;
            return Ok(Self::AliasArn { scope, name });
        }
        match resource.strip_prefix("key/").map(str::parse) {
            Some(Ok(id)) => Ok(Self::Arn { scope, id }),
            _ => refused(FieldProblem::Malformed(FORM)),
        }
    }

    /// Like [`KeyReference::parse`], but returns `None` for an empty string.
    pub fn parse_optional(field: &'static str, text: &str) -> Result<Option<Self>, Refusal> {
        if text.is_empty() { Ok(None) } else { Self::parse(field, text).map(Some) }
    }

    /// Like [`KeyReference::parse`], but refuses aliases. Use it for requests that manage a key.
    pub fn parse_without_alias(field: &'static str, text: &str) -> Result<Self, Refusal> {
        const FORM: &str = "a key id or the ARN of a key, not an alias";
        match Self::parse(field, text)? {
            reference if reference.alias().is_none() => Ok(reference),
            _ => Err(Refusal::invalid(field, FieldProblem::Malformed(FORM))),
        }
    }

    /// Returns the key id that the reference itself contains, unless it is an ARN of another
    /// cluster. An alias contains none: see `resolve_key`.
    #[must_use]
    pub fn local_key_id(&self, cluster: &ClusterInfo) -> Option<KeyId> {
        match self {
            Self::Id(id) => Some(*id),
            Self::Arn { scope, id } => scope.belongs_to(cluster).then_some(*id),
            Self::Alias(_) | Self::AliasArn { .. } => None,
        }
    }

    /// Returns the ARN of the referenced key or alias, whether or not it exists.
    pub(crate) fn arn(&self, cluster: &ClusterInfo) -> String {
        match self {
            Self::Id(id) => cluster.key_arn(*id),
            Self::Arn { scope, id } => scope.arn(&format!("key/{id}")),
            Self::Alias(name) => cluster.alias_arn(name.as_str()),
            Self::AliasArn { scope, name } => scope.arn(name.as_str()),
        }
    }

    /// Returns the refusal for a reference that matches no key of this cluster.
    pub(crate) fn not_found_refusal(&self, cluster: &ClusterInfo) -> Refusal {
        match self {
            Self::Arn { scope, .. } | Self::AliasArn { scope, .. }
                if !scope.belongs_to(cluster) =>
            {
                let (ours, is_alias) = (cluster.arn_prefix(), self.alias().is_some());
                Refusal::ForeignArn { ours, is_alias }
            }
            _ => Refusal::KeyNotFound,
        }
    }

    /// Returns the alias name, if the reference is an alias or an alias's ARN.
    pub(crate) fn alias(&self) -> Option<&AliasName> {
        match self {
            Self::Alias(name) | Self::AliasArn { name, .. } => Some(name),
            Self::Id(_) | Self::Arn { .. } => None,
        }
    }

    /// Resolves the reference to a key id, without checking that the key exists. An alias is looked
    /// up, and its row is added to `reads`.
    pub(crate) fn resolve(
        &self,
        ctx: &DecisionContext<'_>,
        reads: &mut ReadSet,
    ) -> Result<Result<KeyId, Refusal>, ReadError> {
        let name = match self {
            Self::Alias(name) => name,
            Self::AliasArn { scope, name } if scope.belongs_to(ctx.cluster) => name,
            Self::Id(_) | Self::Arn { .. } | Self::AliasArn { .. } => {
                let id = self.local_key_id(ctx.cluster);
                return Ok(id.ok_or_else(|| self.not_found_refusal(ctx.cluster)));
            }
        };
        let alias = reads.find::<Alias>(ctx.rows, name.row(ctx))?;
        Ok(alias.map(|alias| alias.key).ok_or(Refusal::AliasNotFound))
    }
}

/// Returns a number that changes whenever the referenced alias moves, and with each restore.
/// Kubernetes plugins put it into their key ids. It is 30 bits of a hash with the highest bit set.
pub fn key_reference_generation(
    ctx: &DecisionContext<'_>,
    reference: &KeyReference,
) -> Result<u32, ReadError> {
    use sha2::{Digest as _, Sha256};
    let mut hash = Sha256::new_with_prefix(ctx.cluster.history.as_bytes());
    if let Some(name) = reference.alias()
        && let Some(alias) = ReadSet::default().find::<Alias>(ctx.rows, name.row(ctx))?
    {
        hash.update(alias.updated.0.to_be_bytes());
    }
    let bits = u32::from_be_bytes(*hash.finalize().first_chunk().expect("a hash has 32 bytes"));
    Ok((1 << 31) | (bits >> 2))
}

/// A validated alias name: `alias/` followed by letters, digits, `/`, `_` and `-`, at most 256
/// characters in total (AWS KMS API, `CreateAlias`). Deliberately not `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct AliasName(String);

impl AliasName {
    /// Like [`AliasName::new_editable`], but returns `None` for an empty string.
    pub(crate) fn new_optional(field: &'static str, text: &str) -> Result<Option<Self>, Refusal> {
        (!text.is_empty()).then(|| Self::new_editable(field, text)).transpose()
    }

    /// The prefix of every alias name.
    pub const PREFIX: &str = "alias/";
    /// The prefix of the aliases of service-managed keys.
    pub const SERVICE_PREFIX: &str = "alias/strongroom/";
    /// The prefixes that callers can't use: AWS's own, and that of service-managed keys.
    const RESERVED_PREFIXES: [&str; 2] = ["alias/aws/", Self::SERVICE_PREFIX];

    /// Validates the length and characters of the alias name in the request's `field`.
    pub fn new(field: &'static str, name: &str) -> Result<Self, Refusal> {
        const FORM: &str = "alias/ followed by a name of A-Z a-z 0-9 / _ - only";
        let max = limits::ALIAS_NAME_CHARS_MAX;
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"/_-".contains(&byte);
        let rest = name.strip_prefix(Self::PREFIX);
        let problem = if name.is_empty() {
            FieldProblem::Missing
        } else if name.len() > max {
            FieldProblem::TooLong { max, unit: "characters" }
        } else if !rest.is_some_and(|rest| !rest.is_empty() && rest.bytes().all(fits)) {
            FieldProblem::Malformed(FORM)
        } else {
            return Ok(Self(name.to_owned()));
        };
        Err(Refusal::invalid(field, problem))
    }

    /// Like [`AliasName::new`], but refuses reserved names. Use it for an alias that a caller
    /// creates, changes or deletes.
    pub fn new_editable(field: &'static str, name: &str) -> Result<Self, Refusal> {
        const FORM: &str = "outside alias/aws/ and alias/strongroom/, which are reserved";
        let name = Self::new(field, name)?;
        if Self::RESERVED_PREFIXES.iter().any(|reserved| name.0.starts_with(reserved)) {
            return Err(Refusal::invalid(field, FieldProblem::Malformed(FORM)));
        }
        Ok(name)
    }

    /// Returns the alias of a service's service-managed key.
    pub(crate) fn for_service(service: &str) -> Self {
        Self(format!("{}{service}", Self::SERVICE_PREFIX))
    }

    /// Returns the name, including the prefix `alias/`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the id of the alias's row.
    pub(crate) fn row(&self, ctx: &DecisionContext<'_>) -> RowId {
        alias_row(ctx, &self.0)
    }
}

/// Returns the row id of the alias with this name.
pub(crate) fn alias_row(ctx: &DecisionContext<'_>, name: &str) -> RowId {
    ctx.index.row_id_for_name(RowTable::Aliases, name.as_bytes())
}
