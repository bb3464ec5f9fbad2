//! A small in-memory S3-compatible object store on loopback, with just the features that backups
//! need.
//!
//! It accepts one access key id, and checks neither the signature nor the secret key. The names of
//! objects begin with their bucket.

mod versions;
mod wrong_answers;

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use http_body_util::{BodyExt as _, Full};
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Body as _, Bytes, Incoming},
    header::{AUTHORIZATION, CONTENT_RANGE, ETAG, IF_MATCH, IF_NONE_MATCH, LAST_MODIFIED, RANGE},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::{net::TcpListener, task::JoinHandle};

use self::wrong_answers::PlannedWrongAnswers;
pub use self::wrong_answers::{StoreRequest, WrongAnswer};

/// A fault that the fake object store can simulate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectStoreFault {
    /// The store refuses every request.
    Refuses,
    /// The store changes one byte of each new object.
    ChangesBytes,
    /// The store completes an upload, but responds to the first such request with an error.
    LosesAnswer,
    /// The store does not support conditional requests.
    Unconditional,
    /// The store ignores the conditions of requests, and overwrites objects.
    IgnoresConditions,
    /// The store responds to the next write with 409, as AWS does when two requests conflict.
    Conflicts,
    /// Another writer takes the name of an upload just before the upload is completed.
    TakesName,
    /// The store responds to every request with 503.
    Busy,
    /// A proxy without a route to the store responds to every request with 404.
    Unrouted,
    /// The store responds to so many further listings of versions with 503.
    FailsVersionListings(u32),
    /// The access key may not list versions.
    DeniesVersions,
    /// The store has no listing of versions, even if it keeps them.
    HidesVersions,
    /// The store deletes no object.
    KeepsObjects,
    /// The store refuses every part of a multipart upload.
    RefusesParts,
    /// The store refuses every write that has a checksum.
    RefusesChecksums,
    /// Writes block while this fault is set.
    HoldsWrites,
    /// Each write takes [`FakeObjectStore::SLOW_WRITE`].
    Slow,
}

#[derive(Default)]
struct FakeStoreState {
    objects: BTreeMap<String, Bytes>,
    /// The parts of each multipart upload in progress, by part number.
    uploads: BTreeMap<String, BTreeMap<u32, Bytes>>,
    /// The object's name for each upload that was ever begun, by the upload's id.
    upload_names: BTreeMap<String, String>,
    /// The replaced and deleted objects, oldest first. `None` while versioning is off.
    old_versions: Option<Vec<(String, Bytes)>>,
    requests: u64,
    sent_bytes: u64,
    /// Objects that are listed, but can't be read.
    cold: BTreeSet<String>,
    /// Objects that are dated decades before all others.
    aged: BTreeSet<String>,
    deletions: u64,
    writes_without_checksum: u64,
    mishap: Option<ObjectStoreFault>,
    wrong_answers: Option<PlannedWrongAnswers>,
}

/// An in-memory S3-compatible server for tests. It stops when this value is dropped.
pub struct FakeObjectStore {
    address: SocketAddr,
    content: Arc<Mutex<FakeStoreState>>,
    serving: JoinHandle<()>,
}

impl FakeObjectStore {
    /// The only access key id that the store accepts.
    pub const ACCESS_KEY_ID: &'static str = "testkit";
    /// How long a write takes while the store is slow.
    pub const SLOW_WRITE: Duration = Duration::from_secs(1);
    /// The environment variables that give the command line credentials for the store.
    pub const CREDENTIAL_VARIABLES: [(&'static str, &'static str); 2] =
        [("AWS_ACCESS_KEY_ID", Self::ACCESS_KEY_ID), ("AWS_SECRET_ACCESS_KEY", "any")];

    /// Starts an empty store, in which every bucket exists.
    pub async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (address, content) =
            (listener.local_addr()?, Arc::new(Mutex::new(FakeStoreState::default())));
        let serving = tokio::spawn(serve(listener, Arc::clone(&content)));
        Ok(Self { address, content, serving })
    }

    /// Returns the store's URL.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the command-line arguments that name a backup location in this store.
    #[must_use]
    pub fn location_arguments(&self) -> String {
        format!("s3://bucket/kms --endpoint {} --allow-http", self.endpoint())
    }

    /// Returns the names of all objects, in ascending order.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.content.lock().objects.keys().cloned().collect()
    }

    /// Returns the content of the object with this name.
    #[must_use]
    pub fn object(&self, name: &str) -> Option<Bytes> {
        self.content.lock().objects.get(name).cloned()
    }

    /// Stores an object directly, without a request.
    pub fn put(&self, name: &str, bytes: impl Into<Bytes>) {
        self.content.lock().objects.insert(name.to_owned(), bytes.into());
    }

    /// Removes an object directly, and keeps no old version of it.
    pub fn remove(&self, name: &str) {
        self.content.lock().objects.remove(name);
    }

    /// Returns the number of multipart uploads that were begun, but neither completed nor aborted.
    #[must_use]
    pub fn uploads(&self) -> usize {
        self.content.lock().uploads.len()
    }

    /// Returns the number of requests that the store has received.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.content.lock().requests
    }

    /// Returns the total size of the response bodies that the store has sent.
    #[must_use]
    pub fn sent_bytes(&self) -> u64 {
        self.content.lock().sent_bytes
    }

    /// Returns the number of objects that requests have deleted.
    #[must_use]
    pub fn deletions(&self) -> u64 {
        self.content.lock().deletions
    }

    /// Returns the number of objects and parts that were sent without a checksum.
    #[must_use]
    pub fn writes_without_checksum(&self) -> u64 {
        self.content.lock().writes_without_checksum
    }

    /// Makes all objects look decades old, until they are written again.
    pub fn age_objects(&self) {
        let mut content = self.content.lock();
        content.aged = content.objects.keys().cloned().collect();
    }

    /// Moves exactly these objects to cold storage, where they are listed but can't be read.
    pub fn freeze(&self, names: impl IntoIterator<Item = String>) {
        self.content.lock().cold = names.into_iter().collect();
    }

    /// Makes the store simulate this fault from now on, or none for `None`.
    pub fn set_fault(&self, mishap: Option<ObjectStoreFault>) {
        crate::tier::refuse_in_default_suite("makes an object store fail");
        self.content.lock().mishap = mishap;
    }
}

impl Drop for FakeObjectStore {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

async fn serve(listener: TcpListener, content: Arc<Mutex<FakeStoreState>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let content = Arc::clone(&content);
        let service = service_fn(move |request: Request<Incoming>| {
            let content = Arc::clone(&content);
            async move {
                let (parts, body) = request.into_parts();
                let body = body.collect().await.map(http_body_util::Collected::to_bytes);
                let asked = FakeStoreRequest::new(&parts, body.unwrap_or_default());
                let wrong_answer =
                    content.lock().wrong_answers.as_mut().and_then(|plan| plan.answer_to(&asked));
                if let Some(answer) = wrong_answer {
                    return Ok(answer.respond().await);
                }
                if asked.method == Method::PUT
                    && content.lock().mishap == Some(ObjectStoreFault::Slow)
                {
                    tokio::time::sleep(FakeObjectStore::SLOW_WRITE).await;
                }
                while asked.method == Method::PUT
                    && content.lock().mishap == Some(ObjectStoreFault::HoldsWrites)
                {
                    tokio::time::sleep(Duration::from_millis(25)).await;
                }
                let mut content = content.lock();
                let before = content.objects.get(&asked.name).cloned();
                let answer = handle_request(&mut content, &asked).unwrap_or_else(refused);
                content.keep_replaced(&asked.name, before);
                content.sent_bytes += answer.size_hint().lower();
                Ok::<_, Infallible>(answer)
            }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

type FakeStoreResponse = Response<Full<Bytes>>;
/// The HTTP status and S3 error code of a refused request.
type FakeStoreError = (StatusCode, &'static str);

const LONG_AGO: &str = "Sat, 01 Jan 2000 08:00:00 GMT";
const NO_SUCH_UPLOAD: FakeStoreError = (StatusCode::NOT_FOUND, "NoSuchUpload");
const NOT_IMPLEMENTED: FakeStoreError = (StatusCode::NOT_IMPLEMENTED, "NotImplemented");

/// A parsed S3 request to the fake object store.
struct FakeStoreRequest {
    method: Method,
    name: String,
    query: BTreeMap<String, String>,
    /// The requested byte range: the first byte, and the one after the last.
    range: Option<(usize, Option<usize>)>,
    conditional: bool,
    if_match: Option<String>,
    known: bool,
    has_checksum: bool,
    body: Bytes,
}

impl FakeStoreRequest {
    fn may_replace(&self, content: &FakeStoreState) -> bool {
        !self.conditional
            || content.mishap == Some(ObjectStoreFault::IgnoresConditions)
            || content.objects.get(&self.name).map(|it| tag(it)) == self.if_match
    }

    fn new(parts: &hyper::http::request::Parts, body: Bytes) -> Self {
        let header = |name| parts.headers.get(name).and_then(|value| value.to_str().ok());
        let pairs = parts.uri.query().unwrap_or_default().split('&').map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (name.to_owned(), value.replace("%2F", "/"))
        });
        let range = header(RANGE).and_then(|text| text.strip_prefix("bytes=")?.split_once('-'));
        let credential = format!("Credential={}/", FakeObjectStore::ACCESS_KEY_ID);
        Self {
            method: parts.method.clone(),
            name: parts.uri.path().trim_matches('/').to_owned(),
            query: pairs.collect(),
            range: range.and_then(|(from, to)| {
                Some((from.parse().ok()?, to.parse::<usize>().ok().map(|last| last + 1)))
            }),
            if_match: parts
                .headers
                .get(IF_MATCH)
                .and_then(|it| it.to_str().ok())
                .map(str::to_owned),
            conditional: header(IF_NONE_MATCH).or_else(|| header(IF_MATCH)).is_some(),
            known: header(AUTHORIZATION).is_some_and(|text| text.contains(&credential)),
            has_checksum: parts.headers.contains_key("x-amz-checksum-sha256"),
            body,
        }
    }
}

/// Executes a request on the store's contents.
fn handle_request(
    content: &mut FakeStoreState,
    asked: &FakeStoreRequest,
) -> Result<FakeStoreResponse, FakeStoreError> {
    content.requests += 1;
    content.writes_without_checksum +=
        u64::from(asked.method == Method::PUT && !asked.has_checksum);
    let upload = asked.query.get("uploadId");
    match (content.mishap, &asked.method, upload) {
        (Some(ObjectStoreFault::Busy), ..) => {
            return Err((StatusCode::SERVICE_UNAVAILABLE, "SlowDown"));
        }
        (Some(ObjectStoreFault::Unrouted), ..) => return Err((StatusCode::NOT_FOUND, "NoRoute")),
        (Some(ObjectStoreFault::FailsVersionListings(left @ 1..)), ..)
            if asked.query.contains_key("versions") =>
        {
            content.mishap = Some(ObjectStoreFault::FailsVersionListings(left - 1));
            return Err((StatusCode::SERVICE_UNAVAILABLE, "SlowDown"));
        }
        (Some(ObjectStoreFault::Unconditional), ..) if asked.conditional => {
            return Err(NOT_IMPLEMENTED);
        }
        (Some(ObjectStoreFault::RefusesChecksums), ..) if asked.has_checksum => {
            return Err((StatusCode::BAD_REQUEST, "InvalidArgument"));
        }
        (Some(ObjectStoreFault::Conflicts), &Method::PUT, _) => {
            content.mishap = None;
            return Err((StatusCode::CONFLICT, "ConditionalRequestConflict"));
        }
        (Some(ObjectStoreFault::Refuses), ..)
        | (Some(ObjectStoreFault::KeepsObjects), &Method::DELETE, None)
        | (Some(ObjectStoreFault::RefusesParts), &Method::PUT, Some(_)) => {
            return Err((StatusCode::FORBIDDEN, "AccessDenied"));
        }
        _ => {}
    }
    if !asked.known {
        return Err((StatusCode::FORBIDDEN, "InvalidAccessKeyId"));
    }
    match (&asked.method, upload) {
        (&Method::GET, _) if asked.query.contains_key("list-type") => Ok(list(content, asked)),
        (&Method::GET, _) if asked.query.contains_key("versions") => {
            versions::list_versions(content, asked)
        }
        (&Method::GET, _) if asked.query.contains_key("versioning") => {
            Ok(versions::versioning(content))
        }
        (&Method::GET, _) if asked.query.contains_key("uploads") => {
            Ok(versions::list_uploads(content, asked))
        }
        (&Method::GET, _) if content.cold.contains(&asked.name) => {
            Err((StatusCode::FORBIDDEN, "InvalidObjectState"))
        }
        (&Method::GET | &Method::HEAD, _) => read(content, asked),
        (&Method::POST, None) if asked.query.contains_key("uploads") => {
            let id = content.begin_upload(&asked.name);
            let xml = format!(
                "<InitiateMultipartUploadResult><UploadId>{id}</UploadId>\
                 </InitiateMultipartUploadResult>"
            );
            Ok(Response::new(Full::from(xml)))
        }
        (&Method::PUT, Some(upload)) => {
            let number = asked.query.get("partNumber").and_then(|number| number.parse().ok());
            let parts = content.uploads.get_mut(upload).zip(number);
            let (parts, number) = parts.ok_or(NO_SUCH_UPLOAD)?;
            parts.insert(number, asked.body.clone());
            Ok(tagged(&asked.body))
        }
        (&Method::PUT, None) if !asked.may_replace(content) => {
            Err((StatusCode::PRECONDITION_FAILED, "PreconditionFailed"))
        }
        (&Method::PUT, None) => {
            content.aged.remove(&asked.name);
            content.objects.insert(asked.name.clone(), asked.body.clone());
            Ok(tagged(&asked.body))
        }
        (&Method::POST, Some(upload)) => complete(content, asked, upload),
        (&Method::DELETE, Some(upload)) => {
            content.uploads.remove(upload).ok_or(NO_SUCH_UPLOAD)?;
            Ok(empty())
        }
        (&Method::DELETE, None) => {
            content.deletions += u64::from(content.objects.remove(&asked.name).is_some());
            Ok(empty())
        }
        _ => Err(NOT_IMPLEMENTED),
    }
}

fn complete(
    content: &mut FakeStoreState,
    asked: &FakeStoreRequest,
    upload: &str,
) -> Result<FakeStoreResponse, FakeStoreError> {
    if content.mishap == Some(ObjectStoreFault::TakesName) {
        content.objects.insert(asked.name.clone(), Bytes::from_static(b"another's"));
    }
    if !asked.may_replace(content) {
        return Err((StatusCode::PRECONDITION_FAILED, "PreconditionFailed"));
    }
    let parts = content.uploads.remove(upload).ok_or(NO_SUCH_UPLOAD)?;
    let mut object = parts.into_values().collect::<Vec<_>>().concat();
    if content.mishap == Some(ObjectStoreFault::ChangesBytes) {
        let middle = object.len() / 2;
        object[middle] ^= 1;
    }
    content.objects.insert(asked.name.clone(), object.into());
    if content.mishap == Some(ObjectStoreFault::LosesAnswer) {
        content.mishap = None;
        return Err((StatusCode::INTERNAL_SERVER_ERROR, "InternalError"));
    }
    let xml =
        "<CompleteMultipartUploadResult><ETag>\"whole\"</ETag></CompleteMultipartUploadResult>";
    Ok(Response::new(Full::from(xml)))
}

fn read(
    content: &FakeStoreState,
    asked: &FakeStoreRequest,
) -> Result<FakeStoreResponse, FakeStoreError> {
    let object = content.requested_version(asked);
    let object = object.ok_or((StatusCode::NOT_FOUND, "NoSuchKey"))?;
    let (from, to) = asked.range.unwrap_or((0, None));
    let to = to.unwrap_or(object.len()).min(object.len());
    if from >= to && asked.range.is_some() {
        return Err((StatusCode::RANGE_NOT_SATISFIABLE, "InvalidRange"));
    }
    let mut answer = Response::new(Full::from(object.slice(from..to)));
    let headers = answer.headers_mut();
    headers.insert(ETAG, tag(object).parse().expect("digits are a header's text"));
    let time =
        if content.aged.contains(&asked.name) { LONG_AGO } else { "Sun, 20 Dec 2026 08:00:00 GMT" };
    headers.insert(LAST_MODIFIED, time.parse().expect("constant"));
    if asked.range.is_some() {
        let range = format!("bytes {from}-{}/{}", to - 1, object.len());
        headers.insert(CONTENT_RANGE, range.parse().expect("numbers are a header's text"));
        *answer.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    Ok(answer)
}

fn list(content: &FakeStoreState, asked: &FakeStoreRequest) -> FakeStoreResponse {
    let prefix = asked.query.get("prefix").cloned().unwrap_or_default();
    let prefix = format!("{}/{prefix}", asked.name);
    let objects = content.objects.iter().filter(|(name, _)| name.starts_with(&prefix));
    let folders: BTreeSet<_> = objects
        .clone()
        .filter_map(|(name, _)| {
            let slash = name[prefix.len()..].find(asked.query.get("delimiter")?)?;
            Some(&name[asked.name.len() + 1..=prefix.len() + slash])
        })
        .collect();
    let folders: String = folders
        .iter()
        .flat_map(|it| ["<CommonPrefixes><Prefix>", it, "</Prefix></CommonPrefixes>"])
        .collect();
    let objects: String = objects
        .filter(|(name, _)| folders.is_empty() || !name[prefix.len()..].contains('/'))
        .map(|(name, object)| {
            let key = &name[asked.name.len() + 1..];
            format!(
                "<Contents><Key>{key}</Key><LastModified>2026-12-20T08:00:00.000Z</LastModified>\
                 <ETag>{}</ETag><Size>{}</Size></Contents>",
                tag(object),
                object.len()
            )
        })
        .collect();
    let xml = format!(
        "<ListBucketResult><IsTruncated>false</IsTruncated>{objects}{folders}</ListBucketResult>"
    );
    Response::new(Full::from(xml))
}

fn tag(object: &[u8]) -> String {
    format!("\"{:x}\"", BuildHasherDefault::<DefaultHasher>::default().hash_one(object))
}

fn tagged(object: &[u8]) -> FakeStoreResponse {
    let mut answer = Response::new(Full::default());
    answer.headers_mut().insert(ETAG, tag(object).parse().expect("digits are a header's text"));
    answer
}

fn empty() -> FakeStoreResponse {
    let mut answer = Response::new(Full::default());
    *answer.status_mut() = StatusCode::NO_CONTENT;
    answer
}

fn refused((status, code): FakeStoreError) -> FakeStoreResponse {
    let xml = format!("<Error><Code>{code}</Code><Message>refused</Message></Error>");
    let mut answer = Response::new(Full::from(xml));
    *answer.status_mut() = status;
    answer
}
