//! The gRPC service `strongroom.v1.Policies`, with one module for each kind of thing that it manages.
//! This file has the parsers of the fields that they share.

mod approvals;
mod groups;
mod managed;
pub(super) mod messages;
mod plans;
mod providers;
mod roles;
mod simulate;
mod users;

use std::sync::Arc;

use strongroom_model::{EntityOptions, GroupName, PolicyName, PrincipalReference, Refusal};
use strongroom_node::{commit::errors, core::NodeCore};
use strongroom_wire::v1;
use tonic::Status;

pub(crate) use self::plans::StepChannel;
use super::convert::parse_tags;

/// Implements the gRPC service `strongroom.v1.Policies`, which manages policies, users, groups,
/// roles and approvals.
#[derive(Clone)]
pub(crate) struct PoliciesService {
    core: Arc<NodeCore>,
}

impl PoliciesService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core }
    }
}

/// Parses a request's `principal` field, which identifies a user or role.
pub(super) fn parse_principal(text: &str) -> Result<PrincipalReference, Refusal> {
    PrincipalReference::parse("principal", text)
}

pub(super) fn parse_policy_name(text: &str) -> Result<PolicyName, Refusal> {
    PolicyName::new("policy_name", text)
}

pub(super) fn parse_group_name(text: &str) -> Result<GroupName, Refusal> {
    GroupName::new("group_name", text)
}

/// Validates the path, permissions boundary and tags of a new user, role or group.
fn parse_entity_options(
    path: &str,
    boundary: &str,
    requested_tags: Vec<v1::Tag>,
) -> Result<EntityOptions, Refusal> {
    EntityOptions::new(path, boundary, parse_tags(requested_tags)?)
}

/// Validates the optional `pruned_by` field of a deletion.
fn parse_pruned_by(text: &str) -> Result<Option<&str>, Status> {
    if text.is_empty() {
        return Ok(None);
    }
    strongroom_base::fields::check_policy_or_group_name(text)
        .map(|()| Some(text))
        .map_err(|problem| errors::invalid_argument("pruned_by", &problem.to_string()))
}

serve!(PoliciesService: policies_server::Policies);
