//! The wizard that creates a key, with the steps that users of AWS KMS know.
//!
//! The draft travels in the form's hidden fields, so the node stores nothing, and going back loses
//! nothing.

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use serde::Serialize;
use strongroom_operations::Reason;
use strongroom_server_common::statuses;
use strongroom_wire::v1::{
    CreateKeyRequest, KeySpec, KeyUsage, ListRolesRequest, ListUsersRequest, Tag,
};

use crate::{
    form::Form,
    listing,
    pages::{FormChoice, PageFrame, html},
    problem::{ConsoleError, PageResult},
    session::random_text,
    text,
    visitor::{PostedForm, Visitor},
};

/// The name and title of each step of the wizard, in order.
const WIZARD_STEPS: [(&str, &str); 5] = [
    ("type", "Type and usage"),
    ("labels", "Alias, description, tags"),
    ("administrators", "Administrators"),
    ("users", "Users"),
    ("review", "Review"),
];

/// The index of the step with the alias, description and tags.
const LABELS_STEP: usize = 1;

/// The actions that the key policy allows to key administrators, as in AWS's console.
const ADMINISTRATOR_ACTIONS: &[&str] = &[
    "kms:CancelKeyDeletion",
    "kms:CreateAlias",
    "kms:DeleteAlias",
    "kms:DeleteImportedKeyMaterial",
    "kms:DescribeKey",
    "kms:DisableKey",
    "kms:DisableKeyRotation",
    "kms:EnableKey",
    "kms:EnableKeyRotation",
    "kms:GetKeyLastUsage",
    "kms:GetKeyPolicy",
    "kms:GetKeyRotationStatus",
    "kms:GetParametersForImport",
    "kms:GetPublicKey",
    "kms:ImportKeyMaterial",
    "kms:ListGrants",
    "kms:ListKeyPolicies",
    "kms:ListKeyRotations",
    "kms:ListResourceTags",
    "kms:PutKeyPolicy",
    "kms:RevokeGrant",
    "kms:RotateKeyOnDemand",
    "kms:ScheduleKeyDeletion",
    "kms:TagResource",
    "kms:UntagResource",
    "kms:UpdateAlias",
    "kms:UpdateKeyDescription",
];
/// The actions that are left out if administrators may not delete the key.
const DELETION_ACTIONS: &[&str] = &["kms:DeleteImportedKeyMaterial", "kms:ScheduleKeyDeletion"];

/// Returns the actions that the key policy allows to the users of a key with this usage.
fn uses(usage: KeyUsage) -> &'static [&'static str] {
    match usage {
        KeyUsage::SignVerify => &["kms:DescribeKey", "kms:GetPublicKey", "kms:Sign", "kms:Verify"],
        KeyUsage::GenerateVerifyMac => &["kms:DescribeKey", "kms:GenerateMac", "kms:VerifyMac"],
        KeyUsage::KeyAgreement => {
            &["kms:DeriveSharedSecret", "kms:DescribeKey", "kms:GetPublicKey"]
        }
        KeyUsage::EncapsulateDecapsulate => {
            &["kms:Decapsulate", "kms:DescribeKey", "kms:Encapsulate", "kms:GetPublicKey"]
        }
        _ => &[
            "kms:Decrypt",
            "kms:DescribeKey",
            "kms:Encrypt",
            "kms:GenerateDataKey*",
            "kms:ReEncrypt*",
        ],
    }
}

/// Returns each key usage with the specs that it allows. The first spec is the usual one.
fn kinds() -> [(KeyUsage, Vec<KeySpec>); 5] {
    use KeySpec as S;
    let rsa = [S::Rsa2048, S::Rsa3072, S::Rsa4096];
    let nist = [S::EccNistP256, S::EccNistP384, S::EccNistP521];
    let further = [S::EccSecgP256k1, S::EccNistEdwards25519, S::MlDsa44, S::MlDsa65, S::MlDsa87];
    [
        (KeyUsage::EncryptDecrypt, [&[S::SymmetricDefault][..], &rsa].concat()),
        (KeyUsage::SignVerify, [&nist[..], &rsa, &further].concat()),
        (KeyUsage::GenerateVerifyMac, vec![S::Hmac256, S::Hmac224, S::Hmac384, S::Hmac512]),
        (KeyUsage::KeyAgreement, nist.to_vec()),
        (KeyUsage::EncapsulateDecapsulate, vec![S::MlKem768, S::MlKem512, S::MlKem1024]),
    ]
}

/// The key policy that the wizard proposes, with its elements in the order in which AWS writes
/// them.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Policy {
    /// The version of the IAM policy language, which is always `2012-10-17`.
    version: &'static str,
    /// The key policy's `Id` element, which is always `key-console`.
    id: &'static str,
    /// The key policy's statements: for the account, the key administrators and the key users.
    statement: Vec<ProposedKeyStatement>,
}

/// One `Allow` statement of the key policy that the console's key creation wizard proposes.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ProposedKeyStatement {
    /// The key policy statement's id, such as "Allow use of the key".
    sid: &'static str,
    /// The key policy statement's `Effect`, which is always `Allow`.
    effect: &'static str,
    /// The account, users or roles to which the key policy statement applies.
    principal: ProposedKeyPrincipal,
    /// The `kms:` actions that the key policy statement allows.
    action: Vec<&'static str>,
    /// The statement's `Resource`. It is always `*`, which in a key policy means the key itself.
    resource: &'static str,
}

/// The `Principal` element of a statement in the key policy that the key creation wizard
/// proposes.
#[derive(Serialize)]
struct ProposedKeyPrincipal {
    /// The ARNs of the account, users or roles that a key policy statement names.
    #[serde(rename = "AWS")]
    aws: Vec<String>,
}

/// The settings that the wizard has collected so far for a new key.
#[derive(Default)]
struct KeyDraft {
    /// The new key's spec and usage as one form value, such as `RSA_2048 SIGN_VERIFY`.
    kind: String,
    /// Where the key material comes from: `AWS_KMS` to generate it, or `EXTERNAL` to import it.
    origin: String,
    /// Whether to create a multi-Region key.
    multi_region: bool,
    /// The alias to give the new key, without `alias/`, or empty for none.
    alias: String,
    /// The description to give the new key.
    description: String,
    /// The tags to give the new key, as pairs of key and value.
    tags: Vec<(String, String)>,
    /// The ARNs of the users and roles that may manage the new key.
    administrators: Vec<String>,
    /// Whether the new key's administrators may delete it, or its imported material.
    may_delete: bool,
    /// The ARNs of the users and roles that may do key operations with the new key.
    users: Vec<String>,
    /// The key policy as the visitor has reviewed or edited it.
    policy: String,
    /// The policy that the wizard proposed for the chosen principals, before any edits by the
    /// visitor.
    proposed: String,
    /// A random idempotency token, so that submitting the form twice creates only one key.
    token: String,
}

impl KeyDraft {
    /// Reads the new key's settings from the wizard's form, including its hidden fields.
    fn read(form: &Form) -> Self {
        Self {
            kind: form.text("kind").to_owned(),
            origin: form.text("origin").to_owned(),
            multi_region: form.has("multi_region"),
            alias: form.trimmed("alias").trim_start_matches("alias/").to_owned(),
            description: form.trimmed("description").to_owned(),
            tags: form.pairs("tag_key", "tag_value"),
            administrators: form.all("administrator").map(str::to_owned).collect(),
            may_delete: form.has("may_delete"),
            users: form.all("user").map(str::to_owned).collect(),
            policy: form.text("policy").replace("\r\n", "\n"),
            proposed: form.text("proposed").replace("\r\n", "\n"),
            token: form.text("token").to_owned(),
        }
    }

    /// Creates a draft with the defaults, for the first step.
    fn new() -> Self {
        Self {
            kind: key_type_form_value(KeyUsage::EncryptDecrypt, KeySpec::SymmetricDefault),
            origin: "AWS_KMS".to_owned(),
            may_delete: true,
            token: random_text(),
            ..Self::default()
        }
    }

    /// Returns the values from all other steps, which the form of `step` carries as hidden fields.
    fn hidden(&self, step: &str) -> Vec<(&'static str, &str)> {
        let mut fields = vec![("token", &*self.token)];
        fields.push(("proposed", &self.proposed));
        if step != "review" {
            fields.push(("policy", &self.policy));
        }
        if step != "type" {
            fields.extend([("kind", &*self.kind), ("origin", &*self.origin)]);
            fields.extend(self.multi_region.then_some(("multi_region", "on")));
        }
        if step != "labels" {
            fields.extend([("alias", &*self.alias), ("description", &*self.description)]);
            for (key, value) in &self.tags {
                fields.extend([("tag_key", &**key), ("tag_value", &**value)]);
            }
        }
        if step != "administrators" {
            fields.extend(self.administrators.iter().map(|arn| ("administrator", &**arn)));
            fields.extend(self.may_delete.then_some(("may_delete", "on")));
        }
        if step != "users" {
            fields.extend(self.users.iter().map(|arn| ("user", &**arn)));
        }
        fields
    }

    /// Parses the chosen type of key, or returns `None` if the wizard does not offer it.
    fn usage_and_spec(&self) -> Option<(KeyUsage, KeySpec)> {
        kinds().into_iter().find_map(|(usage, specs)| {
            let spec =
                specs.into_iter().find(|spec| key_type_form_value(usage, *spec) == self.kind)?;
            Some((usage, spec))
        })
    }

    /// Generates the key policy for the chosen administrators and users. It is empty if nobody is
    /// chosen, so that the cluster uses its default.
    fn key_policy(&self, own_arn: &str) -> String {
        if self.administrators.is_empty() && self.users.is_empty() {
            return String::new();
        }
        let usage = self.usage_and_spec().map_or(KeyUsage::EncryptDecrypt, |(usage, _)| usage);
        let mut parts = own_arn.split(':').skip(1);
        let (partition, account) = (parts.next(), parts.nth(2));
        let root =
            partition.zip(account).map(|(it, account)| format!("arn:{it}:iam::{account}:root"));
        let statement = |sid, who: Vec<String>, actions: Vec<&'static str>| ProposedKeyStatement {
            sid,
            effect: "Allow",
            principal: ProposedKeyPrincipal { aws: who },
            action: actions,
            resource: "*",
        };
        let account = root.into_iter().collect();
        let mut statements = vec![statement("Enable IAM User Permissions", account, vec!["kms:*"])];
        if !self.administrators.is_empty() {
            let may = |action: &&str| self.may_delete || !DELETION_ACTIONS.contains(action);
            let actions = ADMINISTRATOR_ACTIONS.iter().copied().filter(may).collect();
            let who = self.administrators.clone();
            statements.push(statement("Allow access for Key Administrators", who, actions));
        }
        if !self.users.is_empty() {
            let actions = uses(usage).to_vec();
            statements.push(statement("Allow use of the key", self.users.clone(), actions));
        }
        let policy = Policy { version: "2012-10-17", id: "key-console", statement: statements };
        serde_json::to_string_pretty(&policy).unwrap_or_default()
    }

    /// Builds the `CreateKey` request from the wizard's settings.
    fn request(&self) -> Result<CreateKeyRequest, ConsoleError> {
        let (usage, spec) =
            self.usage_and_spec().ok_or_else(|| ConsoleError::refused("Choose a type of key."))?;
        let tag = |(key, value): &(String, String)| Tag {
            tag_key: key.clone(),
            tag_value: value.clone(),
        };
        Ok(CreateKeyRequest {
            description: self.description.clone(),
            key_spec: spec.into(),
            key_usage: usage.into(),
            // The token makes a form that is submitted twice create only one key.
            client_token: format!("console-{}", self.token),
            tags: self.tags.iter().map(tag).collect(),
            origin: self.origin.clone(),
            policy: self.policy.trim().to_owned(),
            alias_name: strongroom_admin_workflows::names::alias(&self.alias),
            multi_region: self.multi_region,
            ..<_>::default()
        })
    }
}

/// Formats a key spec and usage as one option of the key creation wizard, such as
/// `RSA_2048 SIGN_VERIFY`.
fn key_type_form_value(usage: KeyUsage, spec: KeySpec) -> String {
    format!(
        "{} {}",
        spec.as_str_name().trim_start_matches("KEY_SPEC_"),
        usage.as_str_name().trim_start_matches("KEY_USAGE_")
    )
}

/// The console page that shows one step of the wizard that creates a key.
#[derive(Template)]
#[template(path = "create_key.html")]
struct CreateKeyPage {
    /// The layout around the key creation wizard: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// The index of the current step.
    at: usize,
    /// The settings that the wizard has collected so far for the new key.
    draft: KeyDraft,
    /// The users and roles to choose from, with the ARN as value and the name as label.
    principals: Vec<FormChoice>,
    /// The error message to show at this step of the wizard, or empty.
    problem: String,
}

impl CreateKeyPage {
    /// Returns the name and title of each step of the wizard, in order.
    fn steps(&self) -> &'static [(&'static str, &'static str)] {
        &WIZARD_STEPS
    }

    /// Returns the name of the wizard's current step, such as `labels` or `review`.
    fn step(&self) -> &'static str {
        WIZARD_STEPS[self.at].0
    }

    /// Returns each key usage with its choices of spec.
    fn groups(&self) -> Vec<(&'static str, Vec<FormChoice>)> {
        let group = |(usage, specs): (KeyUsage, Vec<KeySpec>)| {
            let choice = |spec: &KeySpec| {
                let name = text::key_spec((*spec).into());
                (
                    key_type_form_value(usage, *spec),
                    format!("{} ({name})", text::spec_purpose(*spec)),
                )
            };
            (
                text::key_usage(usage.into()),
                FormChoice::of(specs.iter().map(choice), &self.draft.kind),
            )
        };
        kinds().into_iter().map(group).collect()
    }

    /// Describes the chosen key usage and spec in words.
    fn chosen(&self) -> String {
        let chosen = self.draft.usage_and_spec();
        chosen.map_or_else(String::new, |(usage, spec)| {
            format!("{}: {}", text::key_usage(usage.into()), text::key_spec(spec.into()))
        })
    }

    /// Returns the draft's tags, followed by empty rows for more.
    fn tag_rows(&self) -> Vec<(String, String)> {
        let mut rows = self.draft.tags.clone();
        rows.extend(std::iter::repeat_n(Default::default(), 3));
        rows
    }
}

/// Shows the first step of the wizard.
pub(crate) async fn page(visitor: Visitor) -> PageResult {
    show(&visitor, 0, KeyDraft::new(), String::new()).await
}

/// Renders one step of the key creation wizard. At the review step it proposes a key policy, unless
/// the visitor has edited it.
async fn show(
    visitor: &Visitor,
    step_idx: usize,
    mut draft: KeyDraft,
    problem: String,
) -> PageResult {
    let chosen = match WIZARD_STEPS[step_idx].0 {
        "administrators" => Some(&draft.administrators),
        "users" => Some(&draft.users),
        _ => None,
    };
    let principals = match chosen {
        Some(chosen) => principals(visitor, chosen).await?,
        None => Vec::new(),
    };
    if WIZARD_STEPS[step_idx].0 == "review" && draft.policy == draft.proposed {
        draft.proposed = draft.key_policy(&visitor.session.who.arn);
        draft.policy.clone_from(&draft.proposed);
    }
    Ok(html(&CreateKeyPage {
        frame: PageFrame::of(visitor),
        at: step_idx,
        draft,
        principals,
        problem,
    })?)
}

/// Returns the users and roles to choose from. A visitor who may not list them can type ARNs into
/// the policy instead.
async fn principals(visitor: &Visitor, chosen: &[String]) -> Result<Vec<FormChoice>, ConsoleError> {
    let mut choices = Vec::new();
    let choice = |user: strongroom_wire::v1::User| FormChoice {
        is_chosen: chosen.contains(&user.arn),
        label: user.principal_name,
        value: user.arn,
    };
    listing::for_each_row(&visitor.api, ListUsersRequest::default(), |user| {
        choices.push(choice(user))
    })
    .await?;
    listing::for_each_row(&visitor.api, ListRolesRequest::default(), |role| {
        choices.extend(role.principal.map(choice))
    })
    .await?;
    choices.sort_by_cached_key(|choice| choice.label.to_lowercase());
    Ok(choices)
}

/// Handles a step's form: goes to the next or previous step, or creates the key.
pub(crate) async fn step(PostedForm { visitor, form }: PostedForm) -> PageResult {
    let draft = KeyDraft::read(&form);
    let step_idx =
        WIZARD_STEPS.iter().position(|(name, _)| *name == form.text("step")).unwrap_or(0);
    match form.text("go") {
        "back" => show(&visitor, step_idx.saturating_sub(1), draft, String::new()).await,
        "next" | "create"
            if (step_idx == LABELS_STEP || step_idx == WIZARD_STEPS.len() - 1)
                && let Some(problem) = check_draft_alias(&visitor, &draft).await =>
        {
            show(&visitor, LABELS_STEP, draft, problem).await
        }
        "create" if step_idx == WIZARD_STEPS.len() - 1 => create(&visitor, step_idx, draft).await,
        _ => show(&visitor, (step_idx + 1).min(WIZARD_STEPS.len() - 1), draft, String::new()).await,
    }
}

/// Returns an error message if the alias for the new key is taken, reserved or invalid.
async fn check_draft_alias(visitor: &Visitor, draft: &KeyDraft) -> Option<String> {
    let alias = Some(&draft.alias).filter(|alias| !alias.is_empty())?;
    match strongroom_admin_workflows::names::find_alias_target(
        &visitor.api,
        &format!("alias/{alias}"),
    )
    .await
    {
        Ok(owner) => owner
            .map(|id| format!("The alias {alias} is taken by the key {id}. Choose another one.")),
        Err(problem) => Some(problem.text()),
    }
}

/// Creates the key and its alias from the wizard's draft, and redirects to the key's page, or to
/// the import of its material.
async fn create(visitor: &Visitor, step_idx: usize, draft: KeyDraft) -> PageResult {
    let created = visitor.api.send(draft.request()?).await;
    let key = match created {
        Ok(response) => response.key_metadata.unwrap_or_default(),
        Err(status)
            if statuses::error_info(&status).reason == Reason::IdempotencyMismatch.text() =>
        {
            let draft = KeyDraft { token: random_text(), ..draft };
            let problem =
                "This form has already created a key. Send it again to create another one.";
            return show(visitor, step_idx, draft, problem.to_owned()).await;
        }
        Err(status) => {
            return show(visitor, step_idx, draft, ConsoleError::from(status).text()).await;
        }
    };
    visitor.show_success("The key is created.");
    let next = if draft.origin == "EXTERNAL" { "/import" } else { "" };
    Ok(Redirect::to(&format!("/console/keys/{}{next}", key.key_id)).into_response())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn draft(text: &str) -> KeyDraft {
        KeyDraft::read(&Form::parse(text.as_bytes()))
    }

    #[test]
    fn every_choice_is_a_usage_and_a_spec() {
        for (usage, specs) in kinds() {
            for spec in specs {
                let draft =
                    KeyDraft { kind: key_type_form_value(usage, spec), ..KeyDraft::default() };
                assert_eq!(draft.usage_and_spec(), Some((usage, spec)));
            }
        }
        assert!(draft("kind=RSA_2048+GENERATE_VERIFY_MAC").request().is_err());
    }

    #[test]
    fn a_draft_survives_each_step() {
        let text = "kind=RSA_2048+SIGN_VERIFY&origin=EXTERNAL&multi_region=on&alias=a&description=d\
                    &tag_key=k&tag_value=v&administrator=x&may_delete=on&user=y&user=z&token=t";
        for (step, _) in WIZARD_STEPS {
            let whole = draft(text);
            let mut query = form_urlencoded::Serializer::new(String::new());
            query.extend_pairs(whole.hidden(step));
            let query = query.finish();
            let again = draft(&query);
            assert_eq!(again.kind.is_empty(), step == "type", "{step}: {query}");
            assert_eq!(again.tags.is_empty(), step == "labels", "{step}");
            assert_eq!(again.may_delete, step != "administrators", "{step}");
            assert_eq!(again.users.len(), if step == "users" { 0 } else { 2 }, "{step}");
        }
    }

    #[test]
    fn the_policy_names_the_account_and_the_chosen_people() {
        let arn = "arn:aws:iam::111122223333:user/ann";
        assert_eq!(draft("kind=x").key_policy(arn), "");
        let session =
            draft("kind=x&user=U").key_policy("arn:aws:sts::111122223333:assumed-role/a/b");
        assert!(session.contains("arn:aws:iam::111122223333:root"), "{session}");
        let chosen = draft("kind=HMAC_256+GENERATE_VERIFY_MAC&administrator=A&user=U");
        let policy: Value = serde_json::from_str(&chosen.key_policy(arn)).unwrap();
        let statement = |step_idx: usize| &policy["Statement"][step_idx];
        assert_eq!(statement(0)["Principal"]["AWS"][0], "arn:aws:iam::111122223333:root");
        let administer = statement(1)["Action"].as_array().unwrap();
        assert!(!administer.contains(&json!("kms:ScheduleKeyDeletion")));
        assert_eq!(statement(2)["Action"][1], "kms:GenerateMac");
    }
}
