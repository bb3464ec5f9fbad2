//! Plans the nodes of a new cluster, and the host names in their certificates. Does no I/O.

use std::net::IpAddr;

use anyhow::{Context as _, bail};
use strongroom_client::{NodeId, limits};
use strongroom_net::HostNames;

/// A node for which certificates and a configuration are created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlannedNode {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    /// The node's host name or IP address, or `None` for this machine.
    pub(crate) host: Option<String>,
}

/// Builds the list of nodes from `--nodes`, `--names` and `--addresses`. The default is three nodes
/// on this machine.
pub(super) fn plan_nodes(
    count: Option<u64>,
    names: &[String],
    addresses: &[String],
) -> anyhow::Result<Vec<PlannedNode>> {
    let given = addresses.len().max(names.len()) as u64;
    let count = count.unwrap_or(if given == 0 { 3 } else { given });
    if count > limits::MEMBERS_MAX as u64 {
        bail!("a cluster has at most {} nodes", limits::MEMBERS_MAX);
    }
    for (list, what) in [(names, "names"), (addresses, "addresses")] {
        if !list.is_empty() && list.len() as u64 != count {
            bail!("{} {what} are given for {count} nodes", list.len());
        }
    }
    (1..=count)
        .map(|id| {
            let index = id as usize - 1;
            let host = addresses.get(index).map(|host| without_brackets(host).to_owned());
            if let Some(host) = host.as_deref() {
                let checked =
                    format!("{}:1", bracketed(host)).parse::<strongroom_client::Address>();
                checked.with_context(|| format!("{host:?} is not a host name or IP address"))?;
            }
            let name = names.get(index).cloned().unwrap_or_else(|| format!("node-{id}"));
            Ok(PlannedNode { id: NodeId::new(id)?, name, host })
        })
        .collect()
}

/// Removes the brackets around an IPv6 address.
pub(crate) fn without_brackets(host: &str) -> &str {
    let host = host.trim();
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

/// Puts an IPv6 address in brackets, so that a port can follow. Other hosts are unchanged.
pub(crate) fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// Returns the DNS names and IP addresses for a server certificate. Without `hosts`, these are
/// `localhost` and the loopback addresses.
pub(crate) fn host_names(hosts: &[String]) -> HostNames {
    let mut names = HostNames::default();
    if hosts.is_empty() {
        names.dns.push("localhost".to_owned());
        names
            .ips
            .extend([IpAddr::from([127, 0, 0, 1]), IpAddr::from(std::net::Ipv6Addr::LOCALHOST)]);
    }
    for host in hosts {
        match without_brackets(host).parse() {
            Ok(ip) => names.ips.push(ip),
            Err(_) => names.dns.push(host.clone()),
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(list: &[&str]) -> Vec<String> {
        list.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn names_and_addresses_must_fit_the_number_of_nodes() {
        assert!(plan_nodes(Some(3), &texts(&["a"]), &[]).is_err());
        assert!(plan_nodes(Some(2), &[], &texts(&["a", "b", "c"])).is_err());
        assert!(plan_nodes(None, &texts(&["a", "b"]), &texts(&["a"])).is_err());
        assert!(plan_nodes(None, &[], &texts(&["https://a"])).is_err());
        assert!(plan_nodes(None, &[], &vec!["h".to_owned(); 10]).is_err());
    }

    #[test]
    fn three_nodes_on_this_machine_are_the_default() {
        let nodes = plan_nodes(None, &[], &[]).unwrap();
        assert_eq!(nodes.len(), 3);
        assert_eq!((nodes[2].name.as_str(), &nodes[2].host), ("node-3", &None));
    }

    #[test]
    fn an_ipv6_address_may_have_its_brackets() {
        let nodes = plan_nodes(None, &[], &texts(&["[::1]", "::1"])).unwrap();
        assert_eq!(nodes[0].host, nodes[1].host);
    }

    #[test]
    fn hosts_become_names_or_addresses() {
        let names = host_names(&texts(&["kms.example.com", "10.0.0.1", "[::1]"]));
        assert_eq!(names.dns, ["kms.example.com"]);
        assert_eq!(names.ips.len(), 2);
    }
}
