//! Browser uploads with HTML forms (`POST`). A form that satisfies its signed policy becomes a
//! `PutObject` request.

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use futures::{StreamExt as _, stream};
use http::{HeaderValue, Method, Response, StatusCode, header, request::Parts};
use multer::{Field, Multipart};
use s3s::{
    Body, S3Error, S3Result,
    post_policy::{PostPolicy, PostPolicyCondition as Condition},
    s3_error,
};
use strongroom_aws::s3::S3Signature;
use strongroom_base::limits::gateway::{FORM_FIELDS_BYTES_MAX, FORM_HELD_BYTES_MAX};

use super::{ParsedS3Request, percent_encode_name};
use crate::{
    call::{S3Call, S3CallState, decode_latin1},
    content::PlaintextStream,
    errors,
    records::{StringPairs, Time},
};

/// How many bytes are buffered before parsing starts, so that they include the first boundary.
const INITIAL_READ_BYTES: usize = 1024;
/// The form fields that the signed policy does not need to mention.
const POLICY_EXEMPT_FIELDS: [&str; 4] =
    ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];
/// The form fields that don't become headers of the upload.
const DROPPED_FIELDS: [&str; 5] =
    ["content-length", "referer", "user-agent", "x-amz-content-sha256", "x-amz-copy-source"];

/// The fields of an upload form, by their names in lower case.
pub(super) struct UploadForm(StringPairs);

/// Returns the multipart boundary if the request is a form upload to a bucket.
pub(super) fn upload_form_boundary(parts: &Parts, path: &str) -> Option<String> {
    let is_to_bucket =
        parts.uri.query().is_none() && s3s::path::check_bucket_name(path.trim_matches('/'));
    let kind = parts
        .headers
        .get(header::CONTENT_TYPE)
        .filter(|_| parts.method == Method::POST && is_to_bucket)?;
    multer::parse_boundary(kind.to_str().ok()?).ok()
}

/// Builds S3's `MalformedPOSTRequest` error for a browser upload form that can't be parsed.
fn malformed_form_error(why: impl std::fmt::Display) -> S3Error {
    s3_error!(MalformedPOSTRequest, "The form can't be read: {why}.")
}

/// Parses a browser's S3 upload form and checks it against its policy. Returns the equivalent
/// `PutObject` request, whose body streams the file.
pub(super) async fn read_upload_form(
    parts: &Parts,
    (path, client_address): (&str, IpAddr),
    boundary: String,
    body: PlaintextStream,
) -> S3Result<(ParsedS3Request, UploadForm)> {
    let buffered_bytes = Arc::new(AtomicUsize::new(0));
    let (mut form, file) = read_fields_until_file(Multipart::new(
        limit_buffering(body, Arc::clone(&buffered_bytes)).await?,
        boundary,
    ))
    .await?;
    let missing =
        || s3_error!(InvalidArgument, "The form needs a field named 'key' before the file.");
    let name = form
        .field("key")
        .map(|key| key.replace("${filename}", file.file_name().unwrap_or_default()));
    let name = name.filter(|name| !name.is_empty()).ok_or_else(missing)?;
    form.0.extend([
        ("key".to_owned(), name),
        ("bucket".to_owned(), path.trim_matches('/').to_owned()),
    ]);
    let signature =
        S3Signature::from_form(|name| form.field(name)).map_err(errors::invalid_signature)?;
    let (bytes_min, bytes_max) = form.require_policy(&signature.string_to_sign)?;

    let content = stream::try_unfold(
        (file, buffered_bytes, 0),
        move |(mut file, buffered_bytes, bytes)| async move {
            buffered_bytes.store(0, Relaxed);
            let piece = file.chunk().await.map_err(malformed_form_error)?;
            let bytes = bytes + piece.as_ref().map_or(0, |piece| piece.len() as u64);
            match piece {
                _ if bytes > bytes_max => {
                    Err(s3_error!(EntityTooLarge, "The form allows at most {bytes_max} bytes."))
                }
                None if bytes < bytes_min => {
                    Err(s3_error!(EntityTooSmall, "The form needs at least {bytes_min} bytes."))
                }
                piece => Ok(piece.map(|piece| (piece, (file, buffered_bytes, bytes)))),
            }
        },
    );
    let form_headers = form.0.iter().filter(|(name, _)| !DROPPED_FIELDS.contains(&name.as_str()));
    let form_headers = form_headers
        .map(|(name, value)| (if name == "acl" { "x-amz-acl" } else { name }, value.as_bytes()));
    let browser_headers = ["referer", "user-agent"]
        .into_iter()
        .filter_map(|name| Some((name, parts.headers.get(name)?.as_bytes())));
    let headers = form_headers
        .chain(browser_headers)
        .map(|(name, value)| (name.to_owned(), decode_latin1(value)))
        .collect();
    let call = S3Call {
        signature,
        auth_type: "POST",
        client_address,
        headers,
        query: StringPairs::new(),
        progress: S3CallState::default(),
    };
    Ok((
        ParsedS3Request {
            call: Arc::new(call),
            method: Method::PUT,
            path: form.object_url_path(),
            body: content.boxed(),
        },
        form,
    ))
}

/// Feeds the body to `multer` one piece at a time, and fails if it holds too many bytes. Otherwise
/// `multer` would take all that has arrived, and buffer it until it finds what it looks for.
async fn limit_buffering(
    mut body: PlaintextStream,
    buffered_bytes: Arc<AtomicUsize>,
) -> S3Result<PlaintextStream> {
    // `multer` mistakes a short form for a truncated one, unless its first read includes the first
    // boundary.
    let mut first = Vec::new();
    while first.len() < INITIAL_READ_BYTES
        && let Some(piece) = body.next().await
    {
        first.extend_from_slice(&piece?);
    }
    let count = move |piece: S3Result<bytes::Bytes>| {
        let before =
            buffered_bytes.fetch_add(piece.as_ref().map_or(0, |piece| piece.len()), Relaxed);
        async move {
            tokio::task::yield_now().await;
            if before > FORM_HELD_BYTES_MAX {
                Err(malformed_form_error("no file follows its fields"))
            } else {
                piece
            }
        }
    };
    Ok(stream::iter([Ok(first.into())]).chain(body.then(count)).boxed())
}

/// Reads the fields that precede the file, and returns them with the unread file field.
async fn read_fields_until_file(
    mut multipart: Multipart<'static>,
) -> S3Result<(UploadForm, Field<'static>)> {
    let (mut fields, mut bytes) = (StringPairs::new(), 0);
    while let Some(field) = multipart.next_field().await.map_err(malformed_form_error)? {
        let name = field.name().unwrap_or_default().to_ascii_lowercase();
        if name == "file" {
            return Ok((UploadForm(fields), field));
        }
        let value = String::from_utf8(field.bytes().await.map_err(malformed_form_error)?.into())
            .map_err(malformed_form_error)?;
        bytes += name.len() + value.len();
        if bytes > FORM_FIELDS_BYTES_MAX || fields.insert(name, value).is_some() {
            return Err(malformed_form_error(
                "a field comes twice, or the fields have more than 64 KiB",
            ));
        }
    }
    Err(s3_error!(InvalidArgument, "The form needs a field named 'file'."))
}

impl UploadForm {
    /// Returns the value of a field of a browser's S3 upload form, by its name in lower case.
    fn field(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns `/BUCKET/KEY` for the object that the form uploads, percent-encoded.
    fn object_url_path(&self) -> String {
        format!("/{}/{}", self.0["bucket"], percent_encode_name(&self.0["key"]))
    }

    /// Checks the fields against the signed policy. Returns the minimum and maximum size of the
    /// file.
    fn require_policy(&self, policy: &str) -> S3Result<(u64, u64)> {
        let policy = PostPolicy::from_base64(policy)
            .map_err(|error| s3_error!(InvalidPolicyDocument, "{error}"))?;
        if policy.expiration < Time::now().to_timestamp() {
            return Err(s3_error!(AccessDenied, "The policy of the form has expired."));
        }
        let (mut named, mut sizes) = (Vec::new(), (0, u64::MAX));
        for condition in &policy.conditions {
            let (name, text, is_whole) = match condition {
                Condition::Eq { field, value } => (field.to_ascii_lowercase(), value, true),
                Condition::StartsWith { field, prefix } => {
                    (field.to_ascii_lowercase(), prefix, false)
                }
                Condition::ContentLengthRange { min, max } => {
                    sizes = (sizes.0.max(*min), sizes.1.min(*max));
                    continue;
                }
            };
            let rest = self.field(&name).unwrap_or_default().strip_prefix(text);
            if !rest.is_some_and(|rest| rest.is_empty() || !is_whole) {
                return Err(s3_error!(
                    AccessDenied,
                    "The policy of the form does not allow this {name}."
                ));
            }
            named.push(name);
        }
        let is_exempt =
            |name: &str| POLICY_EXEMPT_FIELDS.contains(&name) || name.starts_with("x-ignore-");
        match self.0.keys().find(|name| !named.contains(name) && !is_exempt(name)) {
            Some(name) => Err(s3_error!(
                AccessDenied,
                "The policy of the form does not name the field {name}."
            )),
            None if self.field("tagging").is_some() => {
                Err(s3_error!(NotImplemented, "A form can't have tags."))
            }
            None => Ok(sizes),
        }
    }

    /// Converts the response of a successful upload into the redirect or status that the form
    /// requests. The form was posted to `bucket_url`.
    pub(super) fn apply_success_action(&self, bucket_url: &str, response: &mut Response<Body>) {
        let etag = response
            .headers()
            .get(header::ETAG)
            .map(|it| decode_latin1(it.as_bytes()))
            .unwrap_or_default();
        let (bucket, name) = (&self.0["bucket"], &self.0["key"]);
        let mut location =
            format!("{}/{}", bucket_url.trim_end_matches('/'), percent_encode_name(name));
        let redirect = self.field("success_action_redirect").filter(|url| !url.is_empty());
        *response.status_mut() = match (redirect, self.field("success_action_status")) {
            (Some(url), _) => {
                let separator = if url.contains('?') { '&' } else { '?' };
                location = format!(
                    "{url}{separator}bucket={bucket}&key={}&etag={}",
                    percent_encode_name(name),
                    percent_encode_name(&etag)
                );
                StatusCode::SEE_OTHER
            }
            (None, Some("200")) => StatusCode::OK,
            (None, Some("201")) => {
                let [name, location] = [name, &location].map(quick_xml::escape::partial_escape);
                *response.body_mut() = Body::from(format!(
                    "<PostResponse><Location>{location}</Location><Bucket>{bucket}</Bucket>\
                     <Key>{name}</Key><ETag>{etag}</ETag></PostResponse>"
                ));
                response
                    .headers_mut()
                    .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
                StatusCode::CREATED
            }
            (None, _) => StatusCode::NO_CONTENT,
        };
        // Only a value from bytes may have more than ASCII, as the form's address can.
        let location = HeaderValue::from_bytes(location.as_bytes());
        response.headers_mut().extend(location.map(|value| (header::LOCATION, value)));
    }
}
