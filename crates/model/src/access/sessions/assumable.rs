//! The roles that the holder of a provider's token can choose from.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use strongroom_audit::Operation;
use strongroom_base::PrincipalId;
use strongroom_policy as policy;

use super::{SessionLabels, SessionName, claim_details, claim_names, find_role};
use crate::{
    access::{
        Presented, authenticate,
        identity_providers::WebIdentity,
        principals::PrincipalReference,
        rights::{Ask, Detail, permit_assumption},
    },
    decision::{Basis, Reading},
    rows::{IdentityProvider, read::ReadError, tables::RowId},
};

/// Somebody with a genuine token of a provider. No `Debug`: names reach no trace.
pub struct Applicant {
    /// Name of the provider.
    pub provider: String,
    /// Its settings, with which the token was verified.
    pub settings: IdentityProvider,
    /// The claim `sub`.
    pub subject: String,
    /// All claims.
    pub claims: BTreeMap<String, Vec<String>>,
    /// Name that a session would have.
    pub session: SessionName,
    /// Tags and source identity that it would have.
    pub labels: SessionLabels,
    /// Where the call comes from.
    pub address: Option<IpAddr>,
}

/// A role that trusts an applicant. No `Debug`.
pub struct AssumableRole {
    /// ARN.
    pub arn: String,
    /// Description.
    pub description: String,
    /// Longest session, in seconds.
    pub session_seconds_max: u32,
}

impl Applicant {
    /// The role in a row, if the applicant could assume it now.
    ///
    /// # Errors
    ///
    /// A row can't be read.
    pub fn assumable(
        &self,
        basis: &Basis<'_>,
        row: RowId,
    ) -> Result<Option<AssumableRole>, ReadError> {
        let Ok(id) = PrincipalId::from_slice(row.as_bytes()) else { return Ok(None) };
        let role = PrincipalReference::Id(id);
        let found = find_role(&mut Reading::by_itself(basis), &role)?;
        let found = found.filter(|found| {
            found.trust.document.can_allow(policy::Action::AssumeRoleWithWebIdentity)
        });
        let Some(found) = found else { return Ok(None) };
        let identity = Arc::new(WebIdentity {
            provider: self.provider.clone(),
            settings: self.settings.clone(),
            subject: self.subject.clone(),
            claims: self.claims.clone(),
            role,
        });
        let Ok(caller) = authenticate(basis, Presented::WebIdentity(&identity), self.address)?
        else {
            return Ok(None);
        };

        let claims = claim_names(&identity);
        let session = Detail::of(policy::Key::RoleSessionName, self.session.0.as_str());
        let details: Vec<_> =
            claim_details(&claims).chain(self.labels.details()).chain([session]).collect();
        let ask = Ask { details: &details, ..Operation::AssumeRoleWithWebIdentity.into() };
        let arn = found.arn(basis);
        let permitted = permit_assumption(
            &mut Reading::by(basis, &caller),
            &caller,
            ask,
            (&arn, Some(&found)),
        )?;
        Ok(permitted.ok().map(|_| AssumableRole {
            arn,
            description: found.trust.description.clone(),
            session_seconds_max: found.trust.session_seconds_max,
        }))
    }
}
