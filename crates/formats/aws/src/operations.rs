//! Identifies the operation of an AWS KMS request, and validates its body against AWS's API model.

use crate::{
    errors::AwsError,
    shapes::{SHAPES, Shape, ShapeKind},
    value::{JsonParseError, RequestValue},
};

/// The prefix of the `X-Amz-Target` header's value.
const TARGET_PREFIX: &str = "TrentService.";

/// The tag with which users of LocalStack choose the material of a new key.
pub const CUSTOM_MATERIAL_TAG: &str = "_custom_key_material_";

/// An operation of AWS KMS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AwsKmsOperation(&'static str);

impl AwsKmsOperation {
    /// Returns the operation that the header `X-Amz-Target` names.
    ///
    /// # Errors
    ///
    /// `UnknownOperationException`.
    pub fn from_target(target: &str) -> Result<Self, AwsError> {
        Self::from_name(target.strip_prefix(TARGET_PREFIX).unwrap_or_default())
    }

    /// Returns every operation of AWS KMS, including those that the cluster lacks.
    pub fn all() -> impl Iterator<Item = Self> {
        SHAPES.operations.keys().copied().map(Self)
    }

    /// Returns the operation with this name.
    ///
    /// # Errors
    ///
    /// `UnknownOperationException`.
    pub fn from_name(name: &str) -> Result<Self, AwsError> {
        let operation = SHAPES.operations.get_key_value(name).map(|(name, _)| Self(name));
        operation.ok_or(AwsError { name: "UnknownOperationException", message: None })
    }

    /// Returns the operation's name in the AWS API, such as `GenerateDataKey`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.0
    }

    /// Returns the names of the errors that AWS documents for the operation.
    #[must_use]
    pub fn errors(self) -> &'static [&'static str] {
        &SHAPES.operations[self.0].errors
    }

    /// Returns the name of the response's shape, if the operation has a response body.
    pub(crate) fn output_shape(self) -> Option<&'static str> {
        SHAPES.operations[self.0].output
    }

    /// Parses a request body, and checks its types and limits.
    ///
    /// # Errors
    ///
    /// `SerializationException` if the body is not JSON or a value has the wrong type.
    /// `ValidationException`, listing the first violations, if values are outside their limits.
    pub fn parse_request(self, body: &[u8]) -> Result<RequestValue, AwsError> {
        self.validate(parse_body(body)?)
    }

    /// Like [`Self::parse_request`], for an emulator: accepts `alias/aws/…`, and takes the value of
    /// [`CUSTOM_MATERIAL_TAG`] out of a `CreateKey`, because it can be longer than a tag may be.
    pub fn parse_emulated_request(
        self,
        body: &[u8],
    ) -> Result<(RequestValue, Option<String>), AwsError> {
        let (mut value, mut material) = (parse_body(body)?, None);
        if self.name() == "CreateKey"
            && let RequestValue::Map(members) = &mut value
            && let Some(RequestValue::List(tags)) = members.get_mut("Tags")
        {
            let found = tags.extract_if(.., |tag| tag.text("TagKey") == Some(CUSTOM_MATERIAL_TAG));
            material = found.last().map(|tag| tag.text("TagValue").unwrap_or_default().to_owned());
        }
        let mut value = self.validate(value)?;
        value.rename_aws_aliases();
        Ok((value, material))
    }

    fn validate(self, value: RequestValue) -> Result<RequestValue, AwsError> {
        let input = SHAPES.operations[self.0].input;
        let mut problems = Vec::new();
        validate_value(&value, SHAPES.get(input), "", &mut problems)?;
        match problems.len() {
            0 => Ok(value),
            count => {
                let errors = if count == 1 { "error" } else { "errors" };
                let list = problems.join("; ");
                let message = format!("{count} validation {errors} detected: {list}");
                Err(AwsError::new("ValidationException", message))
            }
        }
    }
}

fn parse_body(body: &[u8]) -> Result<RequestValue, AwsError> {
    RequestValue::parse(if body.is_empty() { b"{}" } else { body }).map_err(|error| match error {
        JsonParseError::Malformed => {
            AwsError::new("SerializationException", "the body is not JSON")
        }
        JsonParseError::TooManyValues => {
            AwsError::new("ValidationException", "the request has too many values")
        }
    })
}

/// A validation error does not quote a value longer than this.
const SHOWN_BYTES_MAX: usize = 512;
/// No further values are checked after this many problems.
const PROBLEMS_MAX: usize = 10;

/// Validates a value against its shape, and adds the violations to `problems`. `path` is the
/// value's position in the request, as AWS writes it.
fn validate_value(
    value: &RequestValue,
    shape: &Shape,
    path: &str,
    problems: &mut Vec<String>,
) -> Result<(), AwsError> {
    match (&shape.kind, value) {
        _ if problems.len() >= PROBLEMS_MAX => {}
        (ShapeKind::Structure(members), RequestValue::Map(_)) => {
            for member in members {
                let path = || join_member_path(path, &to_lower_camel_case(member.name));
                match value.get(member.name) {
                    Some(value) => {
                        validate_value(value, SHAPES.get(member.shape), &path(), problems)?
                    }
                    None if member.required => problems.push(format!(
                        "Value null at '{}' failed to satisfy constraint: Member must not be null",
                        path()
                    )),
                    None => {}
                }
            }
        }
        (ShapeKind::List(of), RequestValue::List(items)) => {
            validate_length(items.len(), value, shape, path, problems);
            for (position, item) in items.iter().enumerate() {
                let path = format!("{path}.{}.member", position + 1);
                validate_value(item, SHAPES.get(of), &path, problems)?;
            }
        }
        (ShapeKind::Map(key, of), RequestValue::Map(members)) => {
            for (name, value) in members {
                if problems.len() >= PROBLEMS_MAX {
                    break;
                }
                if let Some(problem) = find_text_violation(name, SHAPES.get(key)) {
                    problems.push(format_violation(
                        &RequestValue::Text(name.clone().into()),
                        shape,
                        path,
                        &problem,
                    ));
                }
                validate_value(value, SHAPES.get(of), &join_member_path(path, name), problems)?;
            }
        }
        (
            ShapeKind::Text | ShapeKind::Enum(_) | ShapeKind::Pattern(..),
            RequestValue::Text(text),
        ) => {
            if let Some(problem) = find_text_violation(text, shape) {
                problems.push(format_violation(value, shape, path, &problem));
            }
        }
        (ShapeKind::Blob, RequestValue::Text(text)) => {
            match data_encoding::BASE64.decode(text.as_bytes()) {
                Ok(bytes) => {
                    let bytes = zeroize::Zeroizing::new(bytes);
                    validate_length(bytes.len(), value, shape, path, problems);
                }
                Err(_) => return Err(wrong_type_error(path, "base64")),
            }
        }
        (ShapeKind::Integer, RequestValue::Number(number)) if number.fract() == 0.0 => {
            if let Some(problem) = find_range_violation(*number, shape, "value") {
                problems.push(format_violation(value, shape, path, &problem));
            }
        }
        (ShapeKind::Boolean, RequestValue::Bool(_))
        | (ShapeKind::Timestamp, RequestValue::Number(_)) => {}
        (kind, _) => return Err(wrong_type_error(path, kind.type_description())),
    }
    Ok(())
}

impl ShapeKind {
    /// Describes the expected JSON type in an error message, such as "a list".
    const fn type_description(&self) -> &'static str {
        match self {
            Self::Structure(_) | Self::Map(..) => "an object",
            Self::List(_) => "a list",
            Self::Text | Self::Enum(_) | Self::Pattern(..) => "a text",
            Self::Blob => "base64",
            Self::Integer => "an integer",
            Self::Boolean => "true or false",
            Self::Timestamp => "a number of seconds",
        }
    }
}

/// Builds the `SerializationException` for a member of an AWS request that has the wrong JSON type.
fn wrong_type_error(path: &str, wanted: &str) -> AwsError {
    let what = if path.is_empty() { "the body" } else { path };
    AwsError::new("SerializationException", format!("{what} must be {wanted}"))
}

/// Returns the constraint of AWS's API model that a string violates, if any: its length, enum
/// values or pattern.
fn find_text_violation(text: &str, shape: &Shape) -> Option<String> {
    #[expect(clippy::cast_precision_loss, reason = "a text is far shorter")]
    let chars = text.chars().count() as f64;
    if let Some(problem) = find_range_violation(chars, shape, "length") {
        return Some(problem);
    }
    match &shape.kind {
        ShapeKind::Enum(values) if !values.contains(&text) => {
            Some(format!("satisfy enum value set: [{}]", values.join(", ")))
        }
        ShapeKind::Pattern(pattern, regex) if !regex.is_match(text) => {
            Some(format!("satisfy regular expression pattern: {pattern}"))
        }
        _ => None,
    }
}

/// Adds a violation to `problems` if a list or blob of an AWS request is outside the length limits
/// of its shape.
fn validate_length(
    len: usize,
    value: &RequestValue,
    shape: &Shape,
    path: &str,
    problems: &mut Vec<String>,
) {
    #[expect(clippy::cast_precision_loss, reason = "a request is far shorter")]
    let problem = find_range_violation(len as f64, shape, "length");
    problems.extend(problem.map(|problem| format_violation(value, shape, path, &problem)));
}

/// Returns the minimum or maximum of AWS's API model that a length or value violates, if any.
#[expect(clippy::cast_precision_loss, reason = "bounds are small")]
fn find_range_violation(amount: f64, shape: &Shape, what: &str) -> Option<String> {
    match (shape.min, shape.max) {
        (Some(min), _) if amount < min as f64 => {
            Some(format!("have {what} greater than or equal to {min}"))
        }
        (_, Some(max)) if amount > max as f64 => {
            Some(format!("have {what} less than or equal to {max}"))
        }
        _ => None,
    }
}

/// Formats one violation as AWS does in a `ValidationException`. Sensitive, binary and long values
/// are not quoted.
fn format_violation(value: &RequestValue, shape: &Shape, path: &str, problem: &str) -> String {
    let shown = match (value, &shape.kind) {
        _ if shape.sensitive => String::new(),
        (_, ShapeKind::Blob) => String::new(),
        (RequestValue::Text(text), _) if text.len() <= SHOWN_BYTES_MAX => format!(" '{}'", **text),
        (RequestValue::Number(number), _) => format!(" '{number}'"),
        _ => String::new(),
    };
    format!("Value{shown} at '{path}' failed to satisfy constraint: Member must {problem}")
}

/// Appends a member's name to the dotted path by which validation errors locate a value in an AWS
/// request.
fn join_member_path(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

/// Converts `KeyId` to `keyId`, as AWS's validation errors name members.
fn to_lower_camel_case(name: &str) -> String {
    let mut chars = name.chars();
    let first = chars.next().map(|first| first.to_ascii_lowercase());
    first.into_iter().chain(chars).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(operation: &str, body: &str) -> AwsError {
        let operation = AwsKmsOperation::from_target(&format!("TrentService.{operation}")).unwrap();
        operation
            .parse_request(body.as_bytes())
            .err()
            .unwrap_or_else(|| panic!("{body} was accepted"))
    }

    #[test]
    fn what_is_out_of_its_bounds_is_told_as_aws_does() {
        let aws = [
            (
                "GenerateMac",
                r#"{"KeyId": "a", "Message": "aGk=", "MacAlgorithm": "X"}"#,
                "1 validation error detected: Value 'X' at 'macAlgorithm' failed to satisfy constraint: Member \
                 must satisfy enum value set: [HMAC_SHA_224, HMAC_SHA_256, HMAC_SHA_384, HMAC_SHA_512]",
            ),
            (
                "DescribeKey",
                "{}",
                "1 validation error detected: Value null at 'keyId' failed to satisfy constraint: Member \
                 must not be null",
            ),
            (
                "CreateAlias",
                r#"{"AliasName": "alias/a b", "TargetKeyId": ""}"#,
                "2 validation errors detected: Value 'alias/a b' at 'aliasName' failed to satisfy constraint: \
                 Member must satisfy regular expression pattern: ^[a-zA-Z0-9:/_-]+$; Value '' at 'targetKeyId' \
                 failed to satisfy constraint: Member must have length greater than or equal to 1",
            ),
        ];
        for (operation, body, message) in aws {
            let fault = refused(operation, body);
            assert_eq!((fault.name, fault.status()), ("ValidationException", 400));
            assert_eq!(fault.message.as_deref(), Some(message));
        }
        let long = data_encoding::BASE64.encode(&[0; 4097]);
        let fault = refused("Encrypt", &format!(r#"{{"KeyId": "a", "Plaintext": "{long}"}}"#));
        let message = "1 validation error detected: Value at 'plaintext' failed to satisfy constraint: Member \
                       must have length less than or equal to 4096";
        assert_eq!(fault.message.as_deref(), Some(message));
    }

    #[test]
    fn a_request_of_many_small_values_is_refused_before_it_is_parsed_or_after_few_problems() {
        let grant = |operations: usize| {
            let list = vec![r#""""#; operations].join(",");
            let body = format!(r#"{{"KeyId":"a","GranteePrincipal":"b","Operations":[{list}]}}"#);
            refused("CreateGrant", &body).message.unwrap()
        };
        assert_eq!(grant(170_000), "the request has too many values");
        assert!(grant(2000).starts_with("10 validation errors"));
        let commas = format!(r#"{{"Description":"\"{}"}}"#, ",".repeat(5000));
        assert!(
            AwsKmsOperation::from_name("CreateKey")
                .unwrap()
                .parse_request(commas.as_bytes())
                .is_ok()
        );
    }

    #[test]
    fn other_types_and_other_operations_are_refused() {
        for body in ["{", "[]", r#"{"KeyId": 5}"#, r#"{"KeyId": "a", "GrantTokens": "b"}"#] {
            assert_eq!(refused("DescribeKey", body).name, "SerializationException", "{body}");
        }
        for target in ["TrentService.Decript", "Decrypt", ""] {
            assert!(AwsKmsOperation::from_target(target).is_err(), "{target}");
        }
    }

    #[test]
    fn absent_and_null_are_the_same_and_what_is_unknown_is_ignored() {
        let operation = AwsKmsOperation::from_target("TrentService.DescribeKey").unwrap();
        let body = br#"{"KeyId": "a", "GrantTokens": null, "New": {"x": [1]}}"#;
        let value = operation.parse_request(body).ok().unwrap();
        assert_eq!(value.text("KeyId"), Some("a"));
        assert!(value.get("GrantTokens").is_none());
        assert!(operation.errors().contains(&"NotFoundException"));
    }
}
