//! The format of the file that `strongroom apply` reads, with its parsing and basic validation.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, anyhow, ensure};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use strongroom_admin_workflows::v1::{KeySpec, KeyUsage, RequiredClaims};
use strongroom_base::KeyId;
use strongroom_crypto::KeyMaterial;
use strongroom_files::{digits, pem, text, toml_text};
use strongroom_policy::PolicyKind;

/// A function that reads a document to which an apply file refers.
type DocumentReader = fn(&Path) -> anyhow::Result<String>;

/// The tags of a key, user or role in an apply file: each value by its tag key.
pub(crate) type TagMap = BTreeMap<String, String>;
/// A complete list of policy, group or role names in an apply file, or `None` if the file leaves
/// that list as it is.
type OptionalNameSet = Option<BTreeSet<String>>;

/// The input of `strongroom apply`: the keys, policies, users and settings that a cluster should
/// have.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct File {
    /// The value of the tag that marks the resources created from this file, so that `--prune` can
    /// find them.
    pub owner: Option<String>,
    /// The team for which the file is applied.
    pub team: Option<String>,
    /// The keys, by alias.
    pub(crate) keys: BTreeMap<String, Key>,
    /// Further aliases in the apply file, each with the name, id or ARN of the key to which it
    /// points.
    pub(crate) aliases: BTreeMap<String, String>,
    /// The IAM policy documents that the apply file declares, by policy name.
    pub(crate) policies: BTreeMap<String, DocumentSource>,
    /// The IAM groups that the apply file declares, by name.
    pub(crate) groups: BTreeMap<String, Group>,
    /// The users that the apply file declares, by name.
    pub(crate) users: BTreeMap<String, User>,
    /// The IAM roles that the apply file declares, by name.
    pub(crate) roles: BTreeMap<String, Role>,
    /// The OIDC identity providers that the apply file declares, by issuer URL.
    pub(crate) providers: BTreeMap<String, Provider>,
    /// The cluster-wide settings that the apply file declares, such as backups and audit retention.
    pub(crate) cluster: Option<Cluster>,
    /// The machines and people of the cluster. `strongroom apply` only compares them.
    pub install: Option<InstallTable>,
    /// The SHA-256 of the file's content and of the documents that it refers to, in hexadecimal.
    /// TOML comments don't affect it.
    #[serde(skip)]
    pub digest: String,
    /// Whether a development server applies the file, and so creates keys with its ids and material.
    #[serde(skip)]
    pub is_for_development: bool,
}

/// A policy, key set or CA certificate in an apply file: a table, inline JSON or PEM text, or the
/// path of a file. [`File::validate_and_load`] replaces a path with the file's content.
pub(crate) struct DocumentSource(pub(crate) String);

impl<'de> Deserialize<'de> for DocumentSource {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) => Ok(Self(text)),
            table @ Value::Object(_) => Ok(Self(format!("{table:#}"))),
            _ => {
                Err(serde::de::Error::custom("expected a document, or the path of a file with one"))
            }
        }
    }
}

impl DocumentSource {
    /// Replaces a path with the content of that file, relative to `folder`. With a `kind`, also
    /// checks that the text is a valid policy.
    fn load(
        &mut self,
        folder: &Path,
        read: DocumentReader,
        kind: Option<PolicyKind>,
    ) -> anyhow::Result<()> {
        if !self.0.trim_start().starts_with('{') && !self.0.contains("-----BEGIN") {
            self.0 = read(&folder.join(&self.0))?;
        }
        let parsed =
            kind.map(|kind| strongroom_policy::PolicyDocument::parse(kind, self.0.as_bytes()));
        Ok(parsed.transpose().map(drop)?)
    }
}

/// A key as an apply file declares it. An existing key keeps the settings that the file omits.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Key {
    /// The description that `strongroom apply` gives the key.
    pub(crate) description: Option<String>,
    /// The key spec in an apply file, such as `RSA_2048`. It can't be changed later.
    spec: Option<String>,
    /// The key usage in an apply file, such as `SIGN_VERIFY`. It can't be changed later.
    usage: Option<String>,
    /// Whether `strongroom apply` creates a multi-Region key. It can't be changed later.
    pub(crate) multi_region: Option<bool>,
    /// Whether `strongroom apply` enables or disables the key.
    pub(crate) enabled: Option<bool>,
    /// The key's automatic rotation period in an apply file: 90 to 2560 days, or 0 for no rotation.
    pub(crate) rotation_days: Option<u32>,
    /// The complete list of the key's tags in an apply file. Other tags are removed.
    pub(crate) tags: Option<TagMap>,
    /// The key policy that `strongroom apply` sets.
    pub(crate) policy: Option<DocumentSource>,
    /// The id that the key must have. Only a development server creates a key with a given id.
    pub(crate) id: Option<String>,
    /// Predetermined key material in an apply file, as base64 or PEM, which only a development
    /// server accepts.
    material: Option<String>,
    /// The grants that `strongroom apply` creates on the key, by name.
    #[serde(default)]
    pub(crate) grants: BTreeMap<String, crate::grants::Grant>,
}

impl Key {
    /// Returns the key spec and the key usage. Each is `Unspecified` if the file omits it.
    pub(crate) fn spec_and_usage(&self) -> anyhow::Result<(KeySpec, KeyUsage)> {
        let name = |name: &Option<String>| name.clone().unwrap_or_else(|| "UNSPECIFIED".to_owned());
        let unknown = |what| format!("there is no such {what}: see `strongroom key create --help`");
        Ok((
            KeySpec::from_str_name(&format!("KEY_SPEC_{}", name(&self.spec)))
                .with_context(|| unknown("spec"))?,
            KeyUsage::from_str_name(&format!("KEY_USAGE_{}", name(&self.usage)))
                .with_context(|| unknown("usage"))?,
        ))
    }

    pub(crate) fn key_id(&self) -> anyhow::Result<Option<KeyId>> {
        self.id.as_ref().map(|id| id.parse().ok().context("its id must be a UUID")).transpose()
    }

    /// Parses and validates the predetermined id and key material that an apply file gives a key on
    /// a development server.
    pub(crate) fn fixed_id_and_material(&self) -> anyhow::Result<FixedKey> {
        let id = self.key_id()?;
        let Some(material) = &self.material else { return Ok((id, None)) };
        let number = (self.spec_and_usage()?.0 as u32).max(KeySpec::SymmetricDefault as u32);
        let spec =
            strongroom_crypto::KeySpec::from_number(number).context("there is no such spec")?;
        let bytes = match material.contains("-----BEGIN") {
            true => pem::private_key(material.as_bytes())?.to_vec(),
            false => digits::base64(material)
                .context("its material must be base64, or a private key in PEM")?
                .to_vec(),
        };
        Ok((id, Some(KeyMaterial::import(spec, &bytes)?)))
    }
}

/// The predetermined id and key material of a key on a development server.
pub type FixedKey = (Option<KeyId>, Option<KeyMaterial>);

/// A group as an apply file declares it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Group {
    /// The complete list of the policies that `strongroom apply` attaches to the group.
    pub(crate) policies: OptionalNameSet,
}

/// A user as an apply file declares it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct User {
    /// The complete list of the policies that `strongroom apply` attaches to the user.
    pub(crate) policies: OptionalNameSet,
    /// The name of the policy that `strongroom apply` sets as the user's permissions boundary, or
    /// empty to remove it.
    pub(crate) boundary: Option<String>,
    /// The complete list of the user's tags in an apply file. Other tags are removed.
    pub(crate) tags: Option<TagMap>,
    /// The complete list of the groups in which `strongroom apply` puts the user.
    pub(crate) groups: OptionalNameSet,
    /// The complete list of the fixed roles, such as `auditor`, that `strongroom apply` attaches to
    /// the user.
    pub(crate) roles: OptionalNameSet,
    /// Whether `strongroom apply` lets the user sign in with a client certificate.
    pub(crate) certificate_login: Option<bool>,
}

/// An IAM role as an apply file declares it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Role {
    /// The complete list of the policies that `strongroom apply` attaches to the role.
    pub(crate) policies: OptionalNameSet,
    /// The name of the policy that `strongroom apply` sets as the role's permissions boundary, or
    /// empty to remove it.
    pub(crate) boundary: Option<String>,
    /// The complete list of the role's tags in an apply file. Other tags are removed.
    pub(crate) tags: Option<TagMap>,
    /// The role's trust policy in an apply file, which says who may assume the role.
    pub(crate) trust: DocumentSource,
    /// The description that `strongroom apply` gives the role.
    pub(crate) description: Option<String>,
    /// The maximum duration of the role's sessions in an apply file, from `1h` to `12h`.
    pub(crate) max_session: Option<String>,
}

/// An OIDC identity provider as an apply file declares it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Provider {
    /// The audiences for which the identity provider's tokens are accepted.
    pub(crate) audiences: BTreeSet<String>,
    /// The identity provider's public signing keys, as a JSON key set.
    pub(crate) keys: Option<DocumentSource>,
    /// The CA certificates, as PEM, with which nodes verify the identity provider's TLS
    /// certificate.
    pub(crate) ca: Option<DocumentSource>,
    /// The complete list of the claims without which a token is refused.
    pub(crate) required_claims: OptionalNameSet,
}

impl Provider {
    /// Returns the required claims as requests have them, or `None` if the file omits them.
    pub(crate) fn required_claims(&self) -> Option<RequiredClaims> {
        self.required_claims.clone().map(|all| RequiredClaims { names: Vec::from_iter(all) })
    }
}

/// The cluster-wide settings in an apply file.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Cluster {
    /// Whether `strongroom apply` turns the approval rule on or off, by which changes need a second
    /// person.
    pub(crate) second_person: Option<bool>,
    /// The backup schedule that `strongroom apply` sets.
    pub(crate) backups: Option<Backups>,
    /// The location to which `strongroom apply` has the audit log archived.
    pub(crate) audit_archive: Option<Archive>,
    /// The limits that `strongroom apply` sets on the audit log's age and size.
    pub(crate) audit_retention: Option<Retention>,
    /// The reason for accepting each risk, by the risk's id.
    pub(crate) accepted_risks: Option<BTreeMap<String, String>>,
}

/// The backup schedule in an apply file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Backups {
    /// The backup location: a directory, or `s3://BUCKET/PREFIX`.
    pub(crate) destination: String,
    /// The endpoint, region and CA of the object store, if the backups go to S3.
    #[serde(default)]
    pub(crate) store: StoreTable,
    /// The time between two scheduled backups, such as `24h`.
    pub(crate) every: Option<String>,
    /// The number of scheduled backups to keep.
    pub(crate) keep: Option<u32>,
    /// Whether the cluster also backs up its log continuously, for point-in-time restores.
    pub(crate) continuous: Option<bool>,
    /// Whether new key material is held back until continuous backup has copied it to the backup
    /// location.
    pub(crate) hold_new_material: Option<bool>,
    /// The minimum time for which the log of continuous backup is kept.
    pub(crate) keep_log: Option<String>,
}

/// The location of the audit archive in an apply file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Archive {
    /// Where the audit log is archived: a directory, or `s3://BUCKET/PREFIX`.
    pub(crate) destination: String,
    /// The endpoint, region and CA of the object store, if the audit archive is in S3.
    #[serde(default)]
    pub(crate) store: StoreTable,
}

/// The retention limits of the audit log in an apply file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Retention {
    /// How long the nodes keep audit events, such as `90d`.
    pub(crate) max_age: Option<String>,
    /// How much of the audit log the nodes keep, such as `4GiB`.
    pub(crate) max_size: Option<String>,
    /// Whether audit events beyond the limits are deleted even if they could not be archived.
    #[serde(default)]
    pub(crate) discard_if_archive_fails: bool,
}

/// How an object store is reached, as the flags of the same names say it.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StoreTable {
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub ca: Option<PathBuf>,
    pub allow_http: bool,
}

/// The machines and people of a cluster.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InstallTable {
    /// The host names of the nodes.
    pub hosts: Vec<String>,
    /// A DNS name that has the addresses of all hosts.
    pub shared_name: Option<String>,
    /// The public key of each share holder, or the path of a file with it, by the holder's name.
    pub holders: BTreeMap<String, String>,
    /// The number of holders who unseal a node, if it is not a majority.
    pub threshold: Option<u32>,
    /// The names of the administrators. The first one runs the setup.
    pub administrators: Vec<String>,
    /// One unsealer, with the keys that it has in a node's configuration.
    pub unsealer: Option<toml::Table>,
    /// Further settings of every node, such as `cluster.region`.
    #[serde(default)]
    pub settings: toml::Table,
}

/// Adds the prefix `alias/` to a key's name from an apply file, unless it has it.
pub(crate) fn full_alias_name(name: &str) -> String {
    format!("alias/{}", name.strip_prefix("alias/").unwrap_or(name))
}

/// Returns the prefix of the client (idempotency) tokens that are used to create the key with this
/// name.
pub(crate) fn client_token_prefix(name: &str) -> String {
    format!("apply-{}", HEXLOWER.encode(&Sha256::digest(full_alias_name(name))))
}

impl File {
    /// Returns the settings that let a node write to the file's directories for backups and the archive.
    pub fn directory_settings(&self) -> Vec<String> {
        let Some(cluster) = &self.cluster else { return Vec::new() };
        let destinations = [
            ("backup", cluster.backups.as_ref().map(|it| &it.destination)),
            ("audit", cluster.audit_archive.as_ref().map(|it| &it.destination)),
        ];
        let settings = destinations.into_iter().filter_map(|(section, destination)| {
            let directory = destination.filter(|it| it.starts_with('/'))?;
            Some(format!("{section}.directory={}", toml::Value::from(directory.as_str())))
        });
        settings.collect()
    }

    /// Returns whether the file has a backup schedule, or accepts the risk of having none.
    pub fn decides_about_backups(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| {
            let mut accepted = cluster.accepted_risks.iter().flat_map(BTreeMap::keys);
            cluster.backups.is_some()
                || accepted.any(|id| id == strongroom_base::fields::RISK_NO_BACKUPS)
        })
    }

    /// Returns whether the file's table `users` gives this user the fixed role `administrator`.
    pub fn declares_administrator(&self, name: &str) -> bool {
        let roles = self.users.get(name).and_then(|user| user.roles.as_ref());
        roles.is_some_and(|roles| roles.contains("administrator"))
    }

    /// Parses and validates the TOML or JSON of the file at `path`, and loads the documents that it
    /// refers to.
    pub fn parse(text: &str, path: &Path, read: DocumentReader) -> anyhow::Result<Self> {
        ensure!(!text.trim().is_empty(), "it is empty");
        let file = if text.trim_start().starts_with('{') {
            crate::unique_keys::parse_json_rejecting_duplicates(text)
                .map_err(|error| anyhow!(toml_text::shorten(&error.to_string())))
        } else {
            let is_yaml =
                path.extension().is_some_and(|ending| ending == "yaml" || ending == "yml");
            ensure!(!is_yaml, "it must be TOML or JSON");
            toml_text::parse_with(text, |it| toml::from_str(it)).map_err(anyhow::Error::from)
        };
        let file = file.map_err(|error| match text::find_lookalike_char(text) {
            Some(lookalike) => anyhow!("{error}\n{lookalike}"),
            None => error,
        });
        let file = Self::validate_and_load(file?, path.parent().unwrap_or(path), read)?;
        Ok(Self { digest: file.compute_digest(text), ..file })
    }

    /// Hashes the apply file without its TOML comments, together with the documents that it refers
    /// to.
    fn compute_digest(&self, text: &str) -> String {
        let without_comments =
            toml_text::parse_with(text, |it| toml::from_str::<Value>(it)).map(|it| it.to_string());
        let mut hash = Sha256::new_with_prefix(without_comments.as_deref().unwrap_or(text));
        (self.keys.values().flat_map(|key| &key.policy))
            .chain(self.policies.values())
            .chain(self.roles.values().map(|role| &role.trust))
            .chain(self.providers.values().flat_map(|it| it.keys.iter().chain(&it.ca)))
            .for_each(|document| hash.update(&document.0));
        HEXLOWER.encode(&hash.finalize())
    }

    /// Validates the parsed file, and loads the documents that it refers to by paths relative to
    /// `folder`.
    pub fn validate_and_load(
        mut self,
        folder: &Path,
        read: DocumentReader,
    ) -> anyhow::Result<Self> {
        let mut aliases = BTreeSet::new();
        for name in self.keys.keys().chain(self.aliases.keys()) {
            let fits = |c: char| c.is_ascii_alphanumeric() || "/_-".contains(c);
            let (alias, is_reserved) = (
                full_alias_name(name),
                ["alias/aws/", "alias/strongroom/"]
                    .iter()
                    .any(|it| full_alias_name(name).starts_with(it)),
            );
            ensure!(
                (7..=256).contains(&alias.len()) && alias.chars().all(fits) && !is_reserved,
                "{name:?} can't be an alias: use A-Z a-z 0-9 / _ -, and don't begin with aws/ or strongroom/"
            );
            ensure!(aliases.insert(alias), "the alias {name} is there twice");
        }
        for (name, key) in &mut self.keys {
            let loaded = key
                .policy
                .iter_mut()
                .try_for_each(|it| it.load(folder, read, Some(PolicyKind::Key)));
            let rotates =
                key.rotation_days.is_none_or(|days| days == 0 || (90..=2560).contains(&days));
            ensure!(rotates, "key {name}: rotation_days must be from 90 to 2560, or 0 for none");
            loaded.and_then(|()| key.spec_and_usage()).with_context(|| format!("key {name}"))?;
        }
        for (name, policy) in &mut self.policies {
            policy
                .load(folder, read, Some(PolicyKind::Managed))
                .with_context(|| format!("policy {name}"))?;
        }
        for (name, role) in &mut self.roles {
            role.trust
                .load(folder, read, Some(PolicyKind::Trust))
                .with_context(|| format!("role {name}"))?;
        }
        for (url, provider) in &mut self.providers {
            let mut documents = provider.keys.iter_mut().chain(&mut provider.ca);
            documents
                .try_for_each(|it| it.load(folder, read, None))
                .with_context(|| format!("provider {url}"))?;
        }
        let Some(cluster) = &mut self.cluster else { return Ok(self) };
        let stores = cluster.backups.iter_mut().map(|it| &mut it.store);
        for store in stores.chain(cluster.audit_archive.iter_mut().map(|it| &mut it.store)) {
            store.ca = store.ca.take().map(|path| folder.join(path));
        }
        Ok(self)
    }

    /// Refuses a file that sets a key's `material`, unless a development server applies it.
    pub fn refuse_fixed_material(&self) -> anyhow::Result<()> {
        match self.keys.iter().find(|(_, key)| key.material.is_some()) {
            Some((name, _)) if !self.is_for_development => Err(anyhow!(
                "key {name}: only `strongroom dev --apply` takes `material`. A cluster makes its own, or see \
                 `strongroom key import --help`"
            )),
            _ => Ok(()),
        }
    }

    /// Derives an id from the name of each key that has none, so that the key has the same id in
    /// every emulator.
    pub fn derive_key_ids(&mut self) {
        for (name, key) in self.keys.iter_mut().filter(|(_, key)| key.id.is_none()) {
            let digest = Sha256::digest(full_alias_name(name));
            let bytes = std::array::from_fn(|at| digest[at]);
            let id = if key.multi_region == Some(true) {
                KeyId::from_random_multi_region(bytes)
            } else {
                KeyId::from_random(bytes)
            };
            key.id = Some(id.to_string());
        }
    }

    /// Returns the name that a grant from the file has in the cluster: `apply:<owner>:<name>`.
    pub(crate) fn grant_name(&self, name: &str) -> String {
        format!("apply:{}:{name}", self.owner.as_deref().unwrap_or_default())
    }

    /// Returns the alias of each key, with its id if the file sets one.
    pub fn key_names(&self) -> impl Iterator<Item = (String, Option<&str>)> {
        self.keys.iter().map(|(name, key)| (full_alias_name(name), key.id.as_deref()))
    }

    /// Returns the predetermined ids and key material that a development server needs before it
    /// starts, by client token prefix.
    ///
    /// # Errors
    ///
    /// Fails if an id or key material is invalid, or two keys have the same id.
    pub fn fixed_keys(&self) -> anyhow::Result<BTreeMap<String, FixedKey>> {
        let (mut fixed, mut ids) = (BTreeMap::new(), BTreeSet::new());
        for (name, key) in &self.keys {
            let (id, material) =
                key.fixed_id_and_material().with_context(|| format!("key {name}"))?;
            let is_multi_region = key.multi_region == Some(true);
            ensure!(
                key.id.as_ref().is_none_or(|id| id.starts_with("mrk-") == is_multi_region),
                "key {name}: the id of a key begins with mrk- exactly if it has multi_region"
            );
            ensure!(id.is_none_or(|id| ids.insert(id)), "key {name} has the id of another one");
            fixed.insert(client_token_prefix(name), (id, material));
        }
        Ok(fixed)
    }
}
