//! The permissions of a user, role or group that its attached policies don't show: inline policies
//! and grants.

use strongroom_admin_workflows::{names::Aliases, review};
use strongroom_wire::v1::{GetInlinePolicyRequest, GrantListEntry, User};

use crate::{
    api::ConsoleApiClient, listing::Listing, pages::key::pretty_json, problem::ConsoleError,
    visitor::Visitor,
};

/// An inline policy, for the template `inline.html`.
pub(crate) struct InlinePolicyView {
    /// The inline policy's name within its user, role or group.
    pub(crate) name: String,
    /// The formatted policy document, or a message on why it can't be read.
    pub(crate) document: String,
}

impl InlinePolicyView {
    /// Fetches and formats the inline policies with these names of a user, role or group.
    pub(crate) async fn all(
        api: &ConsoleApiClient,
        holder: &str,
        names: &[String],
    ) -> Result<Vec<Self>, ConsoleError> {
        let mut all = Vec::new();
        for name in names {
            let request =
                GetInlinePolicyRequest { holder: holder.to_owned(), policy_name: name.clone() };
            let document = match api.send(request).await {
                Ok(response) => pretty_json(&response.document),
                Err(status) => ConsoleError::from(status).shown()?,
            };
            all.push(Self { name: name.clone(), document });
        }
        Ok(all)
    }
}

/// A principal's inline policies and grants, for the template `review.html`.
pub(crate) struct PrincipalAccessReview {
    /// The inline policies of the user or role, with their documents.
    pub(crate) inline: Vec<InlinePolicyView>,
    /// The searchable table of the grants whose grantee is the user or role.
    pub(crate) grants: Listing<GrantListEntry>,
    /// The aliases of the keys to which the listed grants apply.
    aliases: Aliases,
}

impl PrincipalAccessReview {
    /// Fetches the inline policies and grants of a user or role, for its page in the console.
    pub(crate) async fn of(visitor: &Visitor, principal: &User) -> Result<Self, ConsoleError> {
        let api = &visitor.api;
        let found = review::grants(api, principal).await?;
        let mut shown = found.shown;
        if !visitor.query.trimmed("grants").is_empty() {
            // This list shows each key's alias, and not the grant's name, so a search must find that.
            let keys = shown.iter().map(|grant| key_id(grant).to_owned()).collect();
            let aliases = Aliases::of(api, keys).await;
            for grant in &mut shown {
                grant.name = aliases.label(key_id(grant));
            }
        }
        let mut grants = Listing::of("grants", &visitor.query, shown);
        grants.gap = found.gap.map(|_| "It may have grants that you can't see.");
        let keys = grants.rows().into_iter().map(|grant| key_id(grant).to_owned()).collect();
        Ok(Self {
            inline: InlinePolicyView::all(
                api,
                &principal.principal_id,
                &principal.inline_policy_names,
            )
            .await?,
            aliases: Aliases::of(api, keys).await,
            grants,
        })
    }

    /// Returns the alias and id of the key to which a grant applies.
    pub(crate) fn key_label(&self, grant: &GrantListEntry) -> String {
        self.aliases.label(key_id(grant))
    }
}

/// Extracts the id of a grant's key from its ARN.
pub(crate) fn key_id(grant: &GrantListEntry) -> &str {
    grant.key_arn.rsplit('/').next().unwrap_or_default()
}
