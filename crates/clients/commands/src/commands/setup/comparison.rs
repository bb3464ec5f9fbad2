//! Compares the table `[install]` with a cluster, for `setup` and `apply --check`.
//!
//! Removing a difference takes people or machines, so this only names the command for it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use strongroom_client::{
    Code, Error,
    proto::{
        GetDebugFilesRequest, ListMembersRequest, ListUsersRequest, Member, MemberChange, Role,
        SealStatusResponse, User, WhoAmIResponse,
    },
};
use strongroom_operations::Reason;
use strongroom_share_encryption::AgeRecipient;

use super::Install;
use crate::{
    commands::{
        apply::File,
        tls::{bundle::CONFIG_PATH, without_brackets},
        user::fetch_matching_users,
    },
    connect::{CommandSession, on_first_available_node},
    output::{printable, shell_word},
    shares::read_recipient,
};

/// The settings that `init` stores in the cluster, with their positions in an ARN.
const ARN_SETTINGS: [(&str, usize); 3] =
    [("cluster.partition", 1), ("cluster.region", 3), ("cluster.account", 4)];

/// How a cluster differs from `[install]`.
#[derive(Default, Serialize)]
pub(crate) struct InstallComparison {
    differences: Vec<Difference>,
    /// What could not be compared, each with the reason.
    not_compared: Vec<String>,
}

#[derive(Serialize)]
struct Difference {
    message: String,
    /// The command that removes the difference, or begins to. `None` if only the file can change.
    command: Option<String>,
}

impl InstallComparison {
    /// Compares the cluster with the table of `file`, which is in `folder`. Returns `None` if the
    /// file has no such table.
    pub(crate) async fn of(
        file: &File,
        folder: &Path,
        session: &CommandSession,
        caller: &WhoAmIResponse,
    ) -> anyhow::Result<Option<Self>> {
        let Some(install) = &file.install.clone().map(Install) else { return Ok(None) };
        install.check()?;
        let mut comparison = Self::default();

        let members = session.client.list_members(ListMembersRequest {}).await;
        if let Some(listed) = comparison.if_permitted("the hosts", members)? {
            comparison.compare_members(install, &listed.members);
        }
        let users = fetch_matching_users(session, &ListUsersRequest::default()).await;
        if let Some(users) = comparison.if_permitted("the administrators", users)? {
            comparison.compare_administrators(install, file, &users);
        }

        let mut settings = install.stated_settings();
        // A user's ARN has no region.
        let arn = caller.arn.replacen("::", &format!(":{}:", caller.region), 1);
        comparison.compare_arn(&mut settings, &arn);
        comparison.compare_nodes(&settings, session).await;

        // This comes last, because an unsealer can be added only once the nodes have its settings.
        let seal =
            on_first_available_node(
                &session.client,
                |node| async move { node.seal_status().await },
            );
        if let Some(seal) = comparison.if_permitted("the holders and unsealers", seal.await)? {
            comparison.compare_seal(install, folder, &seal)?;
        }
        Ok(Some(comparison))
    }

    pub(crate) fn differs(&self) -> bool {
        !self.differences.is_empty()
    }

    /// Lists the differences with their commands.
    pub(crate) fn to_text(&self) -> String {
        let mut lines = vec![
            "The cluster differs from [install]. If the cluster is right, correct the file."
                .to_owned(),
        ];
        for Difference { message, command } in &self.differences {
            lines.push(format!("- {}", printable(message)));
            lines.extend(command.iter().map(|command| format!("    {}", printable(command))));
        }
        lines.join("\n")
    }

    /// Says on standard error what was not compared.
    pub(crate) fn print_notes(&self) {
        for note in &self.not_compared {
            eprintln!("note: not compared with [install]: {}", printable(note));
        }
    }

    fn add(&mut self, message: String, command: String) {
        self.differences.push(Difference { message, command: Some(command) });
    }

    /// Returns `None` if the caller lacks the right for a read, or calls a front that does not pass
    /// it on. Any other error is a failure of the comparison.
    fn if_permitted<T>(
        &mut self,
        subject: &str,
        response: Result<T, impl Into<anyhow::Error>>,
    ) -> anyhow::Result<Option<T>> {
        let error: anyhow::Error = match response {
            Ok(value) => return Ok(Some(value)),
            Err(error) => error.into(),
        };
        let is_withheld = |error: &Error| {
            error.code() == Code::PermissionDenied
                || error.reason() == Reason::NotThroughAFront.text()
        };
        if !error.downcast_ref().is_some_and(is_withheld) {
            return Err(error);
        }
        self.not_compared.push(format!("{subject}: {error}"));
        Ok(None)
    }

    fn compare_members(&mut self, install: &Install, members: &[Member]) {
        let normal = |host: &str| without_brackets(host).to_ascii_lowercase();
        let wanted = BTreeSet::from_iter(install.hosts.iter().map(|host| normal(host)));
        // A member that has not started yet has no address.
        let present = members.iter().filter(|member| member.change() != MemberChange::Leaving);
        let present = Vec::from_iter(present.filter_map(|member| {
            Some((normal(member.peer_address.rsplit_once(':')?.0), member.node_id))
        }));
        for host in wanted.iter().filter(|host| present.iter().all(|(other, _)| other != *host)) {
            self.add(
                format!(
                    "{host} is no member. Invite it, and go on as in docs/operations/members.md:"
                ),
                format!(
                    "strongroom cluster add --invitation {}",
                    word(&format!("{host}.invitation"))
                ),
            );
        }
        for (host, id) in present.iter().filter(|(host, _)| !wanted.contains(host)) {
            self.add(
                format!("{host} is a member, but not in install.hosts. Remove it, after any new host has joined:"),
                format!("strongroom cluster remove {id}"),
            );
        }
    }

    fn compare_administrators(&mut self, install: &Install, file: &File, users: &[User]) {
        let is_administrator = |user: &User| user.roles().any(|role| role == Role::Administrator);
        for name in &install.administrators {
            let command = match users.iter().find(|user| user.principal_name == *name) {
                Some(user) if is_administrator(user) => continue,
                Some(_) => format!("strongroom role attach {} administrator", word(name)),
                None => format!(
                    "strongroom token create --user {} --role administrator --token-out {}",
                    word(name),
                    word(&format!("for-{name}.token"))
                ),
            };
            self.add(format!("{name} is no administrator:"), command);
        }
        let is_listed = |user: &User| install.administrators.contains(&user.principal_name);
        // An administrator from emergency access may be the one who can lift that lock-out.
        let locked = users.iter().find(|user| user.locked && is_listed(user));
        for user in users.iter().filter(|user| is_administrator(user) && !is_listed(user)) {
            let name = &user.principal_name;
            if file.declares_administrator(name) {
                continue;
            }
            let message = format!("{name} is an administrator, but not in install.administrators.");
            match locked {
                Some(User { principal_name: locked, .. }) => self.differences.push(Difference {
                    message: format!("{message} Add the name, because {locked} is locked out."),
                    command: None,
                }),
                None => self.add(
                    format!("{message} If the others can sign in, take the role away:"),
                    format!("strongroom role detach {} administrator", word(name)),
                ),
            }
        }
    }

    /// Compares the settings that are parts of every ARN, and removes them from `settings`.
    fn compare_arn(&mut self, settings: &mut BTreeMap<String, toml::Value>, arn: &str) {
        for (key, position) in ARN_SETTINGS {
            let present = arn.split(':').nth(position).unwrap_or_default();
            if let Some(wanted) = settings.remove(key)
                && !is_same_value(&Value::from(present), &wanted)
            {
                let message = format!("{key} is {present}, and can't be changed to {wanted}.");
                self.differences.push(Difference { message, command: None });
            }
        }
    }

    /// Compares `settings` with the configuration with which each node of the session has started.
    async fn compare_nodes(
        &mut self,
        settings: &BTreeMap<String, toml::Value>,
        session: &CommandSession,
    ) {
        if settings.is_empty() {
            return;
        }
        if session.settings.identity.is_none() {
            let note =
                "the nodes' settings, which need an operator certificate (--profile operator)";
            self.not_compared.push(note.to_owned());
            return;
        }
        let nodes = session.client.nodes();
        let calls = nodes.iter().map(|node| node.get_debug_files(GetDebugFilesRequest {}));
        for (node, response) in nodes.iter().zip(join_all(calls).await) {
            let address = node.address().to_string();
            let config = response.map_err(|error| error.to_string()).and_then(|files| {
                // Text for people follows the JSON.
                let mut text = serde_json::Deserializer::from_str(&files.configuration);
                Value::deserialize(&mut text).map_err(|_| "its release is too old".to_owned())
            });
            match config {
                Ok(config) => self.compare_settings(settings, &address, &config),
                Err(reason) => {
                    self.not_compared.push(format!("the settings of {address}: {reason}"))
                }
            }
        }
    }

    fn compare_settings(
        &mut self,
        settings: &BTreeMap<String, toml::Value>,
        address: &str,
        config: &Value,
    ) {
        let lacking = settings.iter().filter(|(key, wanted)| {
            !is_same_value(key.split('.').fold(config, |table, name| &table[name]), wanted)
        });
        let lacking = Vec::from_iter(lacking.map(|(key, wanted)| format!("{key} = {wanted}")));
        if !lacking.is_empty() {
            self.add(
                format!(
                    "{address} runs without {}. Put that into its /{CONFIG_PATH}, and restart and unseal it:",
                    lacking.join(", ")
                ),
                "strongroom health --can-stop && sudo systemctl restart strongroom".to_owned(),
            );
        }
    }

    /// Compares the holders, their keys, the threshold and the unsealers, which a sealed node knows too.
    pub(super) fn compare_seal(
        &mut self,
        install: &Install,
        folder: &Path,
        seal: &SealStatusResponse,
    ) -> anyhow::Result<()> {
        let added = seal.unsealers.iter().filter(|unsealer| unsealer.state != "not added");
        let unsealers = BTreeSet::from_iter(added.map(|unsealer| unsealer.name.as_str()));
        let holders = install.holder_arguments(folder);
        let threshold = install.threshold()?;

        let mut reasons = self.compare_holders(&holders, seal);
        if seal.threshold != threshold {
            reasons.push(format!("the threshold is {}, not {threshold}", seal.threshold));
        }
        if !reasons.is_empty() {
            let mut command = format!(
                "strongroom --profile operator rekey begin --address {} --share-dir new-shares --threshold {threshold}",
                word(&install.addresses()[0])
            );
            command.extend(holders.iter().map(|holder| format!(" --holder {}", word(holder))));
            command.extend(unsealers.iter().map(|name| format!(" --unsealer {}", word(name))));
            self.add(
                format!("The shares need a rekey, because {}:", reasons.join(", and ")),
                command,
            );
        }

        let settings = install.stated_settings();
        let wanted =
            settings.get("unsealers").and_then(toml::Value::as_array).into_iter().flatten();
        let wanted = BTreeSet::from_iter(wanted.filter_map(|table| table.get("name")?.as_str()));
        for name in wanted.difference(&unsealers) {
            let command = format!("strongroom --profile operator unsealer add {}", word(name));
            self.add(format!("The cluster lacks the unsealer {name}:"), command);
        }
        for name in unsealers.difference(&wanted) {
            let command = format!("strongroom --profile operator unsealer remove {}", word(name));
            self.add(format!("The unsealer {name} is not in the file:"), command);
        }
        Ok(())
    }

    /// Returns how the cluster's holders differ from these values of `--holder`.
    fn compare_holders(&mut self, holders: &[String], seal: &SealStatusResponse) -> Vec<String> {
        let wanted =
            BTreeMap::from_iter(holders.iter().filter_map(|holder| holder.split_once('=')));
        let mut reasons = Vec::new();
        for (name, key) in &wanted {
            let Some(holder) = seal.holders.iter().find(|holder| holder.name == *name) else {
                reasons.push(format!("{name} has no share"));
                continue;
            };
            // The file of a public key need not be in version control with the description.
            match read_recipient(key).and_then(|key| Ok(AgeRecipient::parse(&key)?)) {
                Ok(key) if key.fingerprint() == holder.fingerprint => {}
                Ok(_) => reasons.push(format!("the share of {name} is for another key")),
                Err(error) => self.not_compared.push(format!("the key of {name}: {error:#}")),
            }
        }
        for holder in seal.holders.iter().filter(|holder| !wanted.contains_key(&*holder.name)) {
            reasons.push(match holder.name.as_str() {
                "" => format!("share {} has no holder", holder.index),
                name => format!("{name} still has a share"),
            });
        }
        reasons
    }
}

/// Returns whether a node's setting has the file's value. A variable or flag gives any value as text.
fn is_same_value(present: &Value, wanted: &toml::Value) -> bool {
    let as_text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    serde_json::to_value(wanted)
        .is_ok_and(|wanted| *present == wanted || as_text(present) == as_text(&wanted))
}

/// Quotes a word of a command for the shell.
fn word(text: &str) -> String {
    shell_word(Path::new(text))
}

#[cfg(test)]
mod tests;
