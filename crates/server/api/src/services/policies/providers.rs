//! The calls that store, list and delete identity providers.

use std::{collections::BTreeSet, error::Error as _};

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_files::pem;
use strongroom_model::{self as model, RowTable};
use strongroom_node::commit::{
    attempt::{RequestEffect, commit, read},
    caller::UnverifiedCaller,
    errors,
};
use strongroom_oidc::{ProviderKeySet, ProviderLocation, fetch_keys};
use strongroom_wire::v1;
use tonic::Status;

use super::{PoliciesService, messages};
use crate::services::{
    handler::HandlerError,
    scan::{ScopedListRequest, TablePageScan, parse_iam_page_limit},
};

impl PoliciesService {
    /// Handles `PutIdentityProvider`: creates or replaces an identity provider. If its keys are not
    /// given, also tests fetching them, and reports any problem in the response.
    pub(super) async fn put_identity_provider(
        &self,
        caller: UnverifiedCaller,
        request: v1::PutIdentityProviderRequest,
    ) -> Result<v1::PutIdentityProviderResponse, HandlerError> {
        let provider =
            request.provider.ok_or_else(|| errors::invalid_argument("provider", "is required"))?;
        let v1::IdentityProvider { url, audiences, keys, ca, required_claims, .. } = provider;
        let required_claims =
            required_claims.map(|it| parse_required_claims(it.names)).transpose()?;
        let name = model::provider_name("url", &url)?;
        let audiences = parse_audiences(audiences)?;
        let max = limits::PROVIDER_KEYS_BYTES_MAX;
        for (field, text) in [("keys", &keys), ("ca", &ca)] {
            if text.len() > max {
                let problem = format!("must be at most {max} bytes long");
                return Err(errors::invalid_argument(field, &problem).into());
            }
        }
        if ProviderKeySet::has_secret(keys.as_bytes()) {
            return Err(errors::invalid_argument("keys", "must have public keys only").into());
        }
        // The approver and every reader of the provider would see it.
        if ca.contains("PRIVATE KEY") {
            return Err(errors::invalid_argument("ca", "must have no private key").into());
        }
        if !keys.is_empty() {
            ProviderKeySet::parse(keys.as_bytes()).map_err(|_| {
                errors::invalid_argument("keys", "must be a JSON Web Key Set with a public key")
            })?;
        }
        if !ca.trim().is_empty() {
            let problem = |error: pem::PemError| {
                errors::invalid_argument("ca", &format!("can't be read: {error}"))
            };
            pem::certificates(ca.as_bytes()).map_err(problem)?;
        }
        let operation = Operation::PutIdentityProvider;
        let mut problem = String::new();
        if keys.is_empty() {
            // Authorise first, because the node is about to contact the caller's URL.
            read(&self.core, &caller, operation, None, |ctx, by| {
                model::may_put_identity_provider(ctx, by, &name)
            })
            .await?;
            if let Err(error) = fetch_keys(ProviderLocation { issuer: &url, ca: &ca }).await {
                problem = error.to_string();
                let mut cause = error.source();
                while let Some(next) = cause {
                    problem = format!("{problem}: {next}");
                    cause = next.source();
                }
            }
        }
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::put_identity_provider(
                ctx,
                by,
                (&name, &url),
                &audiences,
                (&keys, &ca),
                required_claims.as_ref(),
            )
        })
        .await?;
        Ok(v1::PutIdentityProviderResponse { unchanged: caller.changed_nothing(), problem })
    }

    /// Handles `DeleteIdentityProvider`: removes an OIDC provider, so that its tokens can begin no
    /// more sessions.
    pub(super) async fn delete_identity_provider(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeleteIdentityProviderRequest,
    ) -> Result<v1::DeleteIdentityProviderResponse, HandlerError> {
        let name = model::provider_name("url", &request.url)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_identity_provider(ctx, by, &name)
        })
        .await?;
        Ok(v1::DeleteIdentityProviderResponse {})
    }

    /// Handles `ListIdentityProviders`: returns a page of identity providers.
    pub(super) async fn list_identity_providers(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListIdentityProvidersRequest,
    ) -> Result<v1::ListIdentityProvidersResponse, HandlerError> {
        let limit = parse_iam_page_limit(request.limit)?;
        let list = ScopedListRequest {
            operation: Operation::ListIdentityProviders,
            path_prefix: "",
            filter: &(),
            marker: &request.marker,
        };
        let (providers, next_marker) = list
            .read(&self.core, &caller, |ctx, scope, after| {
                let scan = TablePageScan { table: RowTable::IdentityProviders, after, limit };
                scan.run(&self.core, |row| {
                    Ok(model::view_identity_provider(ctx, scope, row)?
                        .map(|found| messages::identity_provider_message(ctx.cluster, found)))
                })
            })
            .await?;
        Ok(v1::ListIdentityProvidersResponse { providers, next_marker })
    }
}

/// Validates the names of the claims that an identity provider's tokens must have.
fn parse_required_claims(names: Vec<String>) -> Result<BTreeSet<String>, Status> {
    const CLAIMS_MAX: usize = 16;
    const NAME_BYTES_MAX: usize = 256;
    let fits = |name: &String| {
        (1..=NAME_BYTES_MAX).contains(&name.len())
            && !name.contains(|c: char| c == ',' || c.is_whitespace())
    };
    if names.len() > CLAIMS_MAX || !names.iter().all(fits) {
        let problem = format!(
            "must be at most {CLAIMS_MAX} names of 1 to {NAME_BYTES_MAX} bytes, without commas and spaces"
        );
        return Err(errors::invalid_argument("required_claims", &problem));
    }
    Ok(names.into_iter().collect())
}

/// Validates the number and lengths of the audiences that an identity provider's tokens may have.
fn parse_audiences(audiences: Vec<String>) -> Result<BTreeSet<String>, Status> {
    let (count, max) = (limits::AUDIENCES_OF_PROVIDER_MAX, limits::AUDIENCE_BYTES_MAX);
    let fits = |text: &String| (1..=max).contains(&text.len());
    if !(1..=count).contains(&audiences.len()) || !audiences.iter().all(fits) {
        let problem = format!("must be 1 to {count} texts of at most {max} bytes");
        return Err(errors::invalid_argument("audiences", &problem));
    }
    Ok(audiences.into_iter().collect())
}
