//! The other members: forming and changing the cluster, its certificates, version and time.

pub(crate) mod ahead;
pub(crate) mod certificates;
pub(crate) mod clock;
pub(crate) mod form;
pub(crate) mod join;
pub(crate) mod leadership;
pub(crate) mod members;
pub(crate) mod peers;
pub(crate) mod reports;
pub(crate) mod versions;
