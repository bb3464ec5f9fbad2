//! The wrong answers that a failing store, or a proxy before it, gives to chosen requests. Such a
//! request is not carried out.

use http_body_util::Full;
use hyper::{
    Method, Response, StatusCode,
    header::{CONTENT_TYPE, ETAG, LAST_MODIFIED},
};

use super::{FakeObjectStore, FakeStoreRequest, FakeStoreResponse, LONG_AGO, refused};

/// A wrong answer to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrongAnswer {
    /// Status 200, with a maintenance page that a web server reads from a file.
    WebPage,
    /// Status 404, with a web server's page.
    NotFoundPage,
    /// Status 200, and nothing else.
    EmptyBody,
    /// A listing that ends before its first entry.
    CutListing,
    /// A listing that announces more, but does not say where it continues.
    NoContinuation,
    /// No response at all.
    Silence,
    /// Status 400 with the code `RequestTimeout`, which S3 sends if a body arrives too slowly.
    RequestTimeout,
    /// Status 500.
    ServerError,
}

/// A kind of request to the store. A text is a part of the object's name, or of the listed prefix.
#[derive(Clone, Copy, Debug)]
pub enum StoreRequest {
    /// A listing of objects or of their versions.
    Listing(&'static str),
    Read(&'static str),
    Head(&'static str),
    Write(&'static str),
    /// The upload of the part with this number.
    Part(u32),
    /// The request that completes a multipart upload.
    Completion,
    Deletion(&'static str),
}

/// The wrong answers that the store is set to give.
pub(super) struct PlannedWrongAnswers {
    request: StoreRequest,
    answer: WrongAnswer,
    times: u32,
    given: u32,
}

impl FakeObjectStore {
    /// Gives `answer` to the next `times` requests of this kind.
    pub fn answer_wrongly(&self, request: StoreRequest, answer: WrongAnswer, times: u32) {
        crate::tier::refuse_in_default_suite("makes an object store fail");
        self.content.lock().wrong_answers =
            Some(PlannedWrongAnswers { request, answer, times, given: 0 });
    }

    /// Answers correctly again, and returns the number of wrong answers that were given.
    pub fn end_wrong_answers(&self) -> u32 {
        self.content.lock().wrong_answers.take().map_or(0, |plan| plan.given)
    }
}

impl PlannedWrongAnswers {
    /// Returns the wrong answer that this request gets, if any.
    pub(super) fn answer_to(&mut self, asked: &FakeStoreRequest) -> Option<WrongAnswer> {
        let applies = self.given < self.times && self.request.matches(asked);
        self.given += u32::from(applies);
        applies.then_some(self.answer)
    }
}

impl StoreRequest {
    /// Returns whether this kind of request can get `answer`, and a client could tell that it is
    /// wrong.
    #[must_use]
    pub fn can_get(self, answer: WrongAnswer) -> bool {
        match answer {
            WrongAnswer::CutListing | WrongAnswer::NoContinuation => {
                matches!(self, Self::Listing(_))
            }
            // A response to HEAD has no body.
            WrongAnswer::NotFoundPage | WrongAnswer::RequestTimeout => {
                !matches!(self, Self::Head(_))
            }
            _ => true,
        }
    }

    fn matches(self, asked: &FakeStoreRequest) -> bool {
        let has = |name: &str| asked.query.contains_key(name);
        let is_for_object = |method: Method, text: &str| {
            asked.method == method && asked.name.contains(text) && !has("uploadId")
        };
        match self {
            Self::Listing(text) => {
                (has("list-type") || has("versions"))
                    && asked.query.get("prefix").is_some_and(|prefix| prefix.contains(text))
            }
            Self::Read(text) => is_for_object(Method::GET, text),
            Self::Head(text) => is_for_object(Method::HEAD, text),
            Self::Write(text) => is_for_object(Method::PUT, text),
            Self::Deletion(text) => is_for_object(Method::DELETE, text),
            Self::Part(number) => asked.query.get("partNumber") == Some(&number.to_string()),
            Self::Completion => asked.method == Method::POST && has("uploadId"),
        }
    }
}

impl WrongAnswer {
    pub const ALL: [Self; 8] = [
        Self::WebPage,
        Self::NotFoundPage,
        Self::EmptyBody,
        Self::CutListing,
        Self::NoContinuation,
        Self::Silence,
        Self::RequestTimeout,
        Self::ServerError,
    ];

    pub(super) async fn respond(self) -> FakeStoreResponse {
        let plain = |body: &'static str| Response::new(Full::from(body));
        match self {
            Self::WebPage => web_page(StatusCode::OK),
            Self::NotFoundPage => web_page(StatusCode::NOT_FOUND),
            Self::EmptyBody => plain(""),
            Self::CutListing => plain("<ListBucketResult><IsTruncated>false</IsTruncated>"),
            Self::NoContinuation => plain(
                "<ListBucketResult><IsTruncated>true</IsTruncated><Version></Version>\
                 </ListBucketResult>",
            ),
            Self::Silence => std::future::pending().await,
            Self::RequestTimeout => refused((StatusCode::BAD_REQUEST, "RequestTimeout")),
            Self::ServerError => refused((StatusCode::INTERNAL_SERVER_ERROR, "InternalError")),
        }
    }
}

fn web_page(status: StatusCode) -> FakeStoreResponse {
    Response::builder()
        .status(status)
        .header(CONTENT_TYPE, "text/html; charset=utf-8")
        .header(ETAG, "\"page\"")
        .header(LAST_MODIFIED, LONG_AGO)
        .body(Full::from("<html><body><h1>We will be back soon</h1></body></html>"))
        .expect("the headers are constants")
}
