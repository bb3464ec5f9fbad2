//! What a search of the audit log asks for.

use std::{collections::BTreeSet, net::IpAddr};

use strongroom_audit::{Kind, Leaf, LeafOutcome, Operation};
use strongroom_base::{HistoryId, RequestId, UnixMillis};
use strongroom_model::{KeyReference, PrincipalReference};
use strongroom_node::commit::errors;
use strongroom_wire::v1;
use tonic::Status;

/// Conditions that events must meet.
pub(super) struct Filter {
    pub(super) key: Option<KeyReference>,
    pub(super) principal: Option<PrincipalReference>,
    operations: BTreeSet<Operation>,
    refused: Option<bool>,
    pub(super) from: UnixMillis,
    pub(super) to: UnixMillis,
    kind: Option<Kind>,
    /// As events have it. It is in their encrypted part.
    request: Option<String>,
    address: Option<IpAddr>,
    context: Vec<(String, String)>,
    pub(super) without_archive: bool,
    pub(super) lost_history: Option<HistoryId>,
}

impl Filter {
    pub(super) fn new(filter: v1::EventFilter) -> Result<Self, Status> {
        let refused = |refusal| errors::refused(&refusal);
        let operations = filter.operations.iter().map(|name| {
            Operation::ALL
                .iter()
                .copied()
                .find(|it| it.name().eq_ignore_ascii_case(name))
                .ok_or_else(|| {
                    errors::invalid_argument("filter.operations", "must hold names of operations")
                })
        });
        let kind = match filter.kind.as_str() {
            "" => None,
            name => Some(Kind::from_name(name).ok_or_else(|| {
                errors::invalid_argument(
                    "filter.kind",
                    "must be use, denial, administration or ceremony",
                )
            })?),
        };
        let principal = match filter.principal.as_str() {
            "" => None,
            name => Some(PrincipalReference::parse("filter.principal", name).map_err(refused)?),
        };
        let request = Some(filter.request_id.as_str()).filter(|id| !id.is_empty());
        let request = request.map(str::parse::<RequestId>).transpose().map_err(|_| {
            errors::invalid_argument("filter.request_id", "must be the UUID of a request")
        })?;
        let address = Some(filter.source_address.as_str()).filter(|address| !address.is_empty());
        let address = address.map(str::parse::<IpAddr>).transpose();
        let address = address.map_err(|_| {
            errors::invalid_argument("filter.source_address", "must be an IP address")
        })?;
        let lost_history = match filter.lost_history.as_str() {
            "" => None,
            id => Some(id.parse().ok().filter(|_| !filter.without_archive).ok_or_else(|| {
                errors::invalid_argument(
                    "filter.lost_history",
                    "must be the UUID of a history, and needs the archive",
                )
            })?),
        };
        Ok(Self {
            lost_history,
            address: address.map(|address| address.to_canonical()),
            context: filter.encryption_context.into_iter().collect(),
            without_archive: filter.without_archive,
            request: request.map(|id| id.to_string()),
            key: KeyReference::parse_optional("filter.key_id", &filter.key_id).map_err(refused)?,
            principal,
            operations: operations.collect::<Result<_, _>>()?,
            refused: match filter.outcome.as_str() {
                "" => None,
                "success" => Some(false),
                "refused" => Some(true),
                _ => {
                    return Err(errors::invalid_argument(
                        "filter.outcome",
                        "must be success or refused",
                    ));
                }
            },
            from: UnixMillis(filter.from_ms),
            to: UnixMillis(filter.to_ms),
            kind,
        })
    }

    pub(super) fn forget_times(&mut self) {
        (self.from, self.to) = (UnixMillis(0), UnixMillis(0));
    }

    /// Whether the fields fit that are encrypted.
    pub(super) fn fits_private(&self, event: &v1::Event) -> bool {
        let from = || event.source_address.parse::<IpAddr>().ok().map(|it| it.to_canonical());
        self.request.as_ref().is_none_or(|id| *id == event.request_id)
            && self.address.is_none_or(|address| from() == Some(address))
            && self
                .context
                .iter()
                .all(|(key, value)| event.encryption_context.get(key) == Some(value))
    }

    pub(super) fn fits(&self, leaf: &Leaf) -> bool {
        let refused = matches!(leaf.outcome, LeafOutcome::Refused(_));
        (self.operations.is_empty() || self.operations.contains(&leaf.operation))
            && self.refused.is_none_or(|wanted| wanted == refused)
            && self.kind.is_none_or(|kind| kind == leaf.kind)
    }
}
