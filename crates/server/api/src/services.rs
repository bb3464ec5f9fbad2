//! The public gRPC services. Each converts a request message to a request of `strongroom-model`,
//! has it decided and committed, and converts the result to a response message.

#[macro_use]
mod handler;

mod access;
mod audit;
mod backup;
mod certificates;
mod cluster;
mod convert;
mod crypto;
mod iam;
mod keys;
mod kmip;
mod markers;
mod objects;
mod policies;
mod scan;
mod seal;
mod ssh;
mod usage;

pub(crate) use access::AccessService;
pub(crate) use audit::AuditService;
pub(crate) use backup::BackupService;
pub(crate) use certificates::CertificatesService;
pub(crate) use cluster::ClusterService;
pub(crate) use crypto::CryptoService;
pub(crate) use iam::IamService;
pub(crate) use keys::KeysService;
pub(crate) use kmip::KmipService;
pub use kmip::{KmipCall, perform as perform_kmip};
pub(crate) use objects::ObjectsService;
pub(crate) use policies::{PoliciesService, StepChannel};
pub(crate) use seal::{SealService, seal_status};
pub(crate) use ssh::SshService;
