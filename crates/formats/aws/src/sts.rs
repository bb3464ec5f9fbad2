//! The part of AWS STS that SDKs and tools need (AWS STS API, version 2011-06-15). Requests are
//! form-encoded, and responses are XML.

mod form;

pub use self::form::QueryForm;

use std::fmt::Write as _;

use strongroom_operations::Reason;
use zeroize::Zeroizing;

use crate::{AwsError, RefusalDetails};

const STS_API_VERSION: &str = "2011-06-15";
/// An error quotes at most this many bytes of a parameter's name.
const NAME_BYTES_SHOWN: usize = 64;
const STS_XML_NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";

/// A parsed STS request. Has no `Debug`, because it may contain a token.
#[derive(PartialEq, Eq)]
pub enum StsRequest {
    /// Requests the caller's identity.
    GetCallerIdentity,
    /// Requests a session for the calling user.
    GetSessionToken {
        /// The session's duration, or `None` for the default.
        seconds: Option<u32>,
    },
    /// Requests a session of a role.
    AssumeRole(AssumeRoleParameters),
    /// Requests a session of a role with an identity provider's token. Needs no signature.
    AssumeRoleWithWebIdentity(AssumeRoleParameters, Zeroizing<String>),
}

/// The parameters of a request to assume a role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AssumeRoleParameters {
    /// ARN of the role.
    pub role: String,
    /// Name of the session.
    pub session: String,
    /// The session's duration, or `None` for the default.
    pub seconds: Option<u32>,
    /// The external id. Empty if there is none.
    pub external_id: String,
    /// The session policy, as JSON. Empty if there is none.
    pub policy: String,
    /// ARNs of further session policies.
    pub policy_arns: Vec<String>,
    /// Session tags: keys and values.
    pub tags: Vec<(String, String)>,
    /// The keys of the tags that chained sessions inherit.
    pub transitive_tag_keys: Vec<String>,
    /// The source identity. Empty if there is none.
    pub source_identity: String,
}

/// An error response in the XML format of STS, which IAM uses too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StsError {
    /// The error code, such as `AccessDenied`.
    pub code: &'static str,
    /// The human-readable message.
    pub message: String,
}

impl StsRequest {
    /// Whether the request in `form` must be signed with an access key. Only
    /// `AssumeRoleWithWebIdentity` need not be.
    #[must_use]
    pub fn needs_signature(form: &str) -> bool {
        !form.split('&').any(|pair| pair == "Action=AssumeRoleWithWebIdentity")
    }

    /// Refuses a form-encoded request that is meant for another AWS service, such as SQS, which its
    /// API version shows. Call this before checking the signature, because such a request is signed
    /// for the other service.
    ///
    /// # Errors
    ///
    /// `InvalidAction`.
    pub fn require_sts_version(form: &str) -> Result<(), StsError> {
        let value = |name: &str| {
            let found = form.split('&').find_map(|pair| pair.strip_prefix(name))?;
            Some(&found[..found.floor_char_boundary(NAME_BYTES_SHOWN)])
        };
        let Some(version) = value("Version=").filter(|version| *version != STS_API_VERSION) else {
            return Ok(());
        };
        let mut error = unknown_action_error(value("Action=").unwrap_or_default(), version);
        error.message.push_str(": this server has only the services KMS, STS and IAM");
        Err(error)
    }

    /// Parses a form-encoded STS request. Every parameter of a session request is either honoured
    /// or refused, because it may be meant to restrict the session.
    ///
    /// # Errors
    ///
    /// `InvalidAction` for another operation or version, `ValidationError` for invalid parameters.
    pub fn parse(form: &str) -> Result<Self, StsError> {
        let mut form = QueryForm::parse(form)?;
        let (action, version) = (form.take_or_empty("Action"), form.take_or_empty("Version"));
        let request = match action.as_str() {
            _ if version != STS_API_VERSION => return Err(unknown_action_error(&action, &version)),
            "GetCallerIdentity" => return Ok(Self::GetCallerIdentity),
            "GetSessionToken" => {
                Self::GetSessionToken { seconds: take_duration_seconds(&mut form)? }
            }
            "AssumeRole" => Self::AssumeRole(AssumeRoleParameters {
                external_id: form.take_or_empty("ExternalId"),
                tags: form.take_pairs("Tags"),
                transitive_tag_keys: form.take_list("TransitiveTagKeys", ""),
                source_identity: form.take_or_empty("SourceIdentity"),
                ..take_assume_role_parameters(&mut form)?
            }),
            "AssumeRoleWithWebIdentity" => {
                let token = Zeroizing::new(form.take_or_empty("WebIdentityToken"));
                Self::AssumeRoleWithWebIdentity(take_assume_role_parameters(&mut form)?, token)
            }
            _ => return Err(unknown_action_error(&action, &version)),
        };
        match form.first_unread() {
            None => Ok(request),
            Some(name @ ("SerialNumber" | "TokenCode")) => {
                let message = format!(
                    "MultiFactorAuthentication failed: this cluster knows no such devices, so leave out {name}"
                );
                Err(StsError { code: "AccessDenied", message })
            }
            Some(name) => {
                let name = &name[..name.floor_char_boundary(NAME_BYTES_SHOWN)];
                Err(validation_error(&format!(
                    "this cluster does not support the parameter {name} of {action}"
                )))
            }
        }
    }
}

/// Takes the parameters that `AssumeRole` and `AssumeRoleWithWebIdentity` have in common.
fn take_assume_role_parameters(form: &mut QueryForm) -> Result<AssumeRoleParameters, StsError> {
    let mut required = |name, path| match form.take_or_empty(name) {
        value if value.is_empty() => Err(constraint_error("null", path, "not be null")),
        value => Ok(value),
    };
    let (role, session) =
        (required("RoleArn", "roleArn")?, required("RoleSessionName", "roleSessionName")?);
    let policy = form.take("Policy");
    if policy.as_ref().is_some_and(String::is_empty) {
        return Err(constraint_error("''", "policy", "have length greater than or equal to 1"));
    }
    Ok(AssumeRoleParameters {
        role,
        session,
        seconds: take_duration_seconds(form)?,
        policy: policy.unwrap_or_default(),
        policy_arns: form.take_list("PolicyArns", ".arn"),
        ..AssumeRoleParameters::default()
    })
}

/// Removes and parses the `DurationSeconds` of an STS request for a session. Returns `None` if it
/// is absent.
fn take_duration_seconds(form: &mut QueryForm) -> Result<Option<u32>, StsError> {
    let text = form.take_or_empty("DurationSeconds");
    match text.parse() {
        _ if text.is_empty() => Ok(None),
        // The cluster would interpret 0 as the default duration.
        Ok(0) => Err(constraint_error(
            "'0'",
            "durationSeconds",
            "have value greater than or equal to 900",
        )),
        Ok(seconds) => Ok(Some(seconds)),
        Err(_) => Err(validation_error("DurationSeconds must be a number")),
    }
}

/// Builds the STS `ValidationError`, in AWS's wording, for a parameter that violates a constraint.
fn constraint_error(value: &str, path: &str, problem: &str) -> StsError {
    validation_error(&format!(
        "1 validation error detected: Value {value} at '{path}' failed to satisfy constraint: Member must {problem}"
    ))
}

/// STS has other names for the same errors.
impl From<AwsError> for StsError {
    fn from(error: AwsError) -> Self {
        let code = match error.name {
            "ExpiredTokenException" => "ExpiredToken",
            "IncompleteSignatureException" => "IncompleteSignature",
            "InvalidSignatureException" => "SignatureDoesNotMatch",
            "MissingAuthenticationTokenException" => "MissingAuthenticationToken",
            "UnrecognizedClientException" => "InvalidClientTokenId",
            other => other,
        };
        Self { code, message: error.message.unwrap_or_default() }
    }
}

/// Builds an STS error with the code `ValidationError`.
fn validation_error(message: &str) -> StsError {
    StsError { code: "ValidationError", message: message.to_owned() }
}

/// Builds the STS error for an action or API version that this server does not have.
fn unknown_action_error(action: &str, version: &str) -> StsError {
    let message = format!("Could not find operation {action} for version {version}");
    StsError { code: "InvalidAction", message }
}

impl StsError {
    /// Translates a refusal of the cluster to the error that an STS client expects.
    ///
    /// `is_transient` is true if the gRPC code says that the request is not at fault. SDKs then
    /// retry, which is always safe, because creating a session changes nothing.
    #[must_use]
    pub fn from_refusal(details: RefusalDetails<'_>, is_transient: bool) -> Self {
        let code = match details.reason {
            Reason::AccessDenied | Reason::ApprovalRequired => "AccessDenied",
            Reason::Unauthenticated => "InvalidClientTokenId",
            Reason::InvalidIdentityToken => "InvalidIdentityToken",
            Reason::MalformedPolicy => "MalformedPolicyDocument",
            Reason::CallerLimit | Reason::DenialLimit | Reason::Overloaded => "Throttling",
            Reason::Sealed | Reason::Uninitialised | Reason::DiskReserve => "ServiceUnavailable",
            _ if is_transient => "ServiceUnavailable",
            _ => "ValidationError",
        };
        Self { code, message: details.message.to_owned() }
    }

    #[must_use]
    pub fn http_status(&self) -> u16 {
        match self.code {
            "AccessDenied"
            | "ExpiredToken"
            | "InvalidClientTokenId"
            | "MissingAuthenticationToken"
            | "SignatureDoesNotMatch" => 403,
            "NoSuchEntity" => 404,
            "DeleteConflict" | "EntityAlreadyExists" | "LimitExceeded" => 409,
            "ServiceUnavailable" => 503,
            _ => 400,
        }
    }

    /// Returns the XML body of the error response.
    #[must_use]
    pub fn body(&self, request_id: &str) -> String {
        self.body_with_namespace(STS_XML_NAMESPACE, request_id)
    }

    /// Returns the XML body of the error response, in the XML namespace of STS or of IAM.
    pub(crate) fn body_with_namespace(&self, namespace: &str, request_id: &str) -> String {
        let error =
            xml_element("Type", if self.http_status() < 500 { "Sender" } else { "Receiver" })
                + &xml_element("Code", self.code)
                + &xml_element("Message", &self.message);
        let id = xml_element("RequestId", request_id);
        format!("<ErrorResponse xmlns=\"{namespace}\"><Error>{error}</Error>{id}</ErrorResponse>")
    }
}

/// Builds the XML response to `action` from element names and their texts.
///
/// A name with a slash is nested in another element, as in `Credentials/SecretAccessKey`. Elements
/// with the same parent must be adjacent in `parts`.
#[must_use]
pub fn sts_response(action: &str, parts: &[(&str, &str)], request_id: &str) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(16 * 1024));
    let write = |text: &mut String, part: &str| text.push_str(part);
    let _ = write!(text, "<{action}Response xmlns=\"{STS_XML_NAMESPACE}\"><{action}Result>");
    let mut open = "";
    for (name, value) in parts {
        let (outer, name) = name.split_once('/').unwrap_or(("", name));
        if outer != open {
            if !open.is_empty() {
                write(&mut text, &format!("</{open}>"));
            }
            if !outer.is_empty() {
                write(&mut text, &format!("<{outer}>"));
            }
            open = outer;
        }
        write(&mut text, &Zeroizing::new(xml_element(name, value)));
    }
    if !open.is_empty() {
        write(&mut text, &format!("</{open}>"));
    }
    let id = xml_element("RequestId", request_id);
    let _ = write!(
        text,
        "</{action}Result><ResponseMetadata>{id}</ResponseMetadata></{action}Response>"
    );
    text
}

/// Formats an XML element, escaping its text.
pub(crate) fn xml_element(name: &str, text: &str) -> String {
    // XML can't represent these characters, even escaped.
    let is_illegal =
        |c: char| matches!(c, '\0'..='\u{8}' | '\u{b}'..='\u{1f}' | '\u{fffe}' | '\u{ffff}');
    let text =
        Zeroizing::new(quick_xml::escape::partial_escape(text).replace(is_illegal, "\u{fffd}"));
    ["<", name, ">", text.as_str(), "</", name, ">"].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_of_sdks_are_read() {
        let form = "Action=AssumeRole&Version=2011-06-15&RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fshop&\
                    RoleSessionName=one&DurationSeconds=900&ExternalId=a+b&PolicyArns.member.1.arn=p&\
                    PolicyArns.member.2.arn=q&Tags.member.1.Key=k&Tags.member.1.Value=&\
                    TransitiveTagKeys.member.1=k&SourceIdentity=ann&ProvidedContexts=&X-Amz-Date=1";
        let wanted = AssumeRoleParameters {
            role: "arn:aws:iam::1:role/shop".to_owned(),
            session: "one".to_owned(),
            seconds: Some(900),
            external_id: "a b".to_owned(),
            policy: String::new(),
            policy_arns: vec!["p".to_owned(), "q".to_owned()],
            tags: vec![("k".to_owned(), String::new())],
            transitive_tag_keys: vec!["k".to_owned()],
            source_identity: "ann".to_owned(),
        };
        assert!(StsRequest::parse(form).is_ok_and(|it| it == StsRequest::AssumeRole(wanted)));
        let form = "Action=GetCallerIdentity&Version=2011-06-15";
        assert!(StsRequest::parse(form).is_ok_and(|it| it == StsRequest::GetCallerIdentity));
    }

    #[test]
    fn what_is_missing_or_unknown_is_told_as_sts_does() {
        let refused = |form: &str| StsRequest::parse(form).err().unwrap();
        assert_eq!(refused("").code, "InvalidAction");
        assert_eq!(refused("Action=GetFederationToken&Version=2011-06-15").code, "InvalidAction");
        let missing = refused("Action=AssumeRole&Version=2011-06-15&RoleArn=a");
        assert!(missing.message.contains("'roleSessionName'"), "{}", missing.message);
        let body = StsError { code: "A", message: "<&>".into() }.body("1");
        assert!(body.contains("<Message>&lt;&amp;&gt;</Message></Error><RequestId>1</RequestId>"));
    }

    #[test]
    fn no_limit_of_a_session_gets_lost() {
        for (more, named) in [
            ("PolicyArns.member.2.arn=p", "PolicyArns.member.2.arn"),
            ("PolicyArns.member.1=p", "PolicyArns.member.1"),
            ("PolicyArns=p", "PolicyArns"),
            ("policy=p", "policy"),
            ("Policy=", "'policy'"),
            ("Policy=p&Policy=q", "Policy"),
            ("DurationSeconds=0", "'durationSeconds'"),
            ("SerialNumber=1", "SerialNumber"),
        ] {
            let form = format!(
                "Action=AssumeRole&Version={STS_API_VERSION}&RoleArn=a&RoleSessionName=b&{more}"
            );
            let refused = StsRequest::parse(&form).err().unwrap_or_else(|| panic!("{more}"));
            assert!(refused.message.contains(named), "{more}: {}", refused.message);
        }
    }

    #[test]
    fn every_parameter_in_the_model_of_sts_is_used_or_refused_by_name() {
        let parameters = include_str!("../testdata/sts.txt").lines();
        for (action, name) in parameters.map(|line| line.split_once(' ').unwrap()) {
            let read = |value: &str| {
                let required = ["RoleArn", "RoleSessionName", "Tags.member.1.Key"].into_iter();
                let needed = |other: &&str| match *other {
                    "Tags.member.1.Key" => name == "Tags.member.1.Value",
                    other => other != name && action.starts_with("AssumeRole"),
                };
                let others: Vec<_> =
                    required.filter(needed).map(|other| format!("&{other}=a")).collect();
                let others = others.concat();
                StsRequest::parse(&format!(
                    "Action={action}&Version={STS_API_VERSION}&{name}={value}{others}"
                ))
            };
            match (read("1000"), read("2000")) {
                (Ok(one), Ok(other)) => assert!(one != other, "{action} ignores {name}"),
                (Err(error), _) | (_, Err(error)) => assert!(
                    error.code == "InvalidAction" || error.message.contains(name),
                    "{action} {name}: {}",
                    error.message
                ),
            }
        }
    }

    #[test]
    fn answers_have_their_elements_nested() {
        let parts =
            [("Credentials/AccessKeyId", "a"), ("Credentials/SessionToken", "b"), ("Arn", "c")];
        let answer = sts_response("AssumeRole", &parts, "1");
        let result = "<AssumeRoleResult><Credentials><AccessKeyId>a</AccessKeyId><SessionToken>b</SessionToken>\
                      </Credentials><Arn>c</Arn></AssumeRoleResult>";
        assert!(answer.contains(result), "{}", *answer);
    }
}
