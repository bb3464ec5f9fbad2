//! The ceremony pages: initialising a cluster, and unsealing its nodes with shares. They need no
//! sign-in.
//!
//! A share never passes through a second machine: the script sends it from the browser to [`share`]
//! on each node. To allow this, a node accepts cross-origin requests without cookies from the
//! consoles of the other nodes.

use askama::Template;
use axum::{
    Json,
    extract::{FromRequest as _, Request, State},
    response::{IntoResponse as _, Redirect, Response},
};
use data_encoding::BASE64URL_NOPAD;
use http::{HeaderMap, HeaderValue, StatusCode, header, request::Parts};
use serde::{Deserialize, Serialize};
use strongroom_server_common::statuses;
use strongroom_wire::v1::{
    InitRequest, InitResponse, NodeState, NodeStatusRequest, NodeStatusResponse,
    ResetUnsealRequest, SealNodeRequest, SubmitShareRequest,
};
use zeroize::Zeroizing;

use crate::{
    app::{ConsoleNodeInfo, ConsoleState},
    form::Form,
    headers::is_address,
    pages::html,
    problem::{ConsoleError, PageResult},
    session::random_text,
    text,
    visitor::{CEREMONY_PATH, PostedForm, cookie, cookie_name, is_cross_site},
};

/// The maximum size of a request with a share. A share has about 150 characters.
const SHARE_BYTES_MAX: usize = 4096;

/// The console page for initialising the cluster, and for unsealing its nodes with shares.
#[derive(Template)]
#[template(path = "ceremony.html")]
struct CeremonyPage {
    /// The node that serves the page.
    this: ConsoleNodeInfo,
    /// All nodes that this node knows, with their seal states.
    nodes: Vec<ConsoleNodeInfo>,
    /// The status of the serving node, including its progress towards being unsealed.
    status: NodeStatusResponse,
    /// The random token that the `init` form submits, with which the same browser can initialise
    /// again.
    init_token: String,
    /// Whether this browser has initialised the cluster, and has the token to do so again.
    has_initialised: bool,
    /// The error message to show if initialising or unsealing failed, or empty.
    problem: String,
}

/// The console page that shows the unseal shares and the administrator's token once, after the
/// cluster is initialised.
#[derive(Template)]
#[template(path = "shares.html")]
struct NewSharesPage {
    /// The node that serves the page.
    this: ConsoleNodeInfo,
    /// The response to `Init`, with the shares and the administrator's token. Both are wiped on
    /// drop.
    answer: InitResponse,
    /// The number of shares that are needed to unseal a node.
    threshold: u32,
}

impl Drop for NewSharesPage {
    fn drop(&mut self) {
        use zeroize::Zeroize as _;
        self.answer.shares.zeroize();
        self.answer.administrator_token.zeroize();
    }
}

impl CeremonyPage {
    /// Returns whether the serving node is uninitialised, sealed, verifying or unsealed.
    fn state(&self) -> NodeState {
        self.this.state
    }
}

/// Returns the name of the cookie in which the browser that initialised the cluster stores its init
/// token.
fn init_token_cookie_name(app: &ConsoleState) -> String {
    format!("{}-init", cookie_name(app))
}

/// Renders the page for initialising and unsealing, with the error message `problem` unless it is
/// empty.
async fn show(app: &ConsoleState, parts: &Parts, problem: String) -> PageResult {
    let status = app.api(parts).send(NodeStatusRequest {}).await?;
    let stored_token = cookie(&parts.headers, &init_token_cookie_name(app));
    let page = CeremonyPage {
        has_initialised: stored_token.is_some(),
        this: app.this_node(),
        nodes: app.nodes(),
        status,
        init_token: stored_token.unwrap_or_else(random_text),
        problem,
    };
    Ok(html(&page)?)
}

/// Shows the state of all nodes, and the next step for operators.
pub(crate) async fn page(State(app): State<ConsoleState>, request: Request) -> PageResult {
    let (parts, _) = request.into_parts();
    show(&app, &parts, String::new()).await
}

/// Redirects to the ceremony page when somebody opens a form's address with `GET`.
pub(crate) async fn back() -> Redirect {
    Redirect::to(CEREMONY_PATH)
}

/// Initialises the cluster, and shows the shares once.
pub(crate) async fn init(
    State(app): State<ConsoleState>,
    request: Request,
) -> Result<Response, Response> {
    let (parts, body) = request.into_parts();
    let api = app.api(&parts);
    let form = Form::from_request(Request::from_parts(parts.clone(), body), &app).await?;
    let show_form_again = async |problem: String| {
        show(&app, &parts, problem).await.map_err(ConsoleError::into_response)
    };
    if is_cross_site(&parts) {
        return show_form_again(
            "Another site sent this form. Fill in the one on this page.".to_owned(),
        )
        .await;
    }
    let (shares, threshold) = match form.shares_and_threshold() {
        Ok(numbers) => numbers,
        Err(problem) => return show_form_again(problem).await,
    };
    let init_token = BASE64URL_NOPAD.decode(form.text("init_token").as_bytes()).unwrap_or_default();
    let kept = BASE64URL_NOPAD.encode(&init_token);
    let kept = format!(
        "{}={kept}; Path=/; Secure; HttpOnly; SameSite=Strict; Max-Age=86400",
        init_token_cookie_name(&app)
    );
    let request = InitRequest {
        shares,
        threshold,
        init_token,
        administrator_name: form.trimmed("administrator_name").to_owned(),
        allow_absent: form.has("allow_absent"),
        ..InitRequest::default()
    };
    match api.send(request).await {
        Ok(response) => {
            let page = NewSharesPage { this: app.this_node(), answer: response, threshold };
            let page = html(&page).map_err(|error| ConsoleError::from(error).into_response())?;
            Ok(([(header::SET_COOKIE, kept)], crate::reload::show_once(page)).into_response())
        }
        Err(status) => show_form_again(ConsoleError::from(status).text()).await,
    }
}

/// Discards the shares that were submitted to this node so far.
pub(crate) async fn reset(State(app): State<ConsoleState>, request: Request) -> PageResult {
    let (parts, _) = request.into_parts();
    if is_cross_site(&parts) {
        return Err(ConsoleError::refused("Another site sent this form."));
    }
    match app.api(&parts).send(ResetUnsealRequest {}).await {
        Ok(_) => Ok(Redirect::to(CEREMONY_PATH).into_response()),
        Err(status) => show(&app, &parts, ConsoleError::from(status).text()).await,
    }
}

/// Seals this node.
pub(crate) async fn seal(PostedForm { visitor, form }: PostedForm) -> PageResult {
    if let Some(page) = visitor.require_recent_sign_in(&form, "seal this node") {
        return page;
    }
    match visitor.api.send(SealNodeRequest {}).await {
        Ok(_) => Ok(Redirect::to(CEREMONY_PATH).into_response()),
        Err(status) => {
            visitor.show_failure(ConsoleError::from(status).text());
            Ok(Redirect::to("/console/cluster").into_response())
        }
    }
}

/// A node's status as JSON, for the scripts of its own and the other nodes' consoles.
#[derive(Serialize)]
struct NodeStatusJson {
    /// The node's id in the cluster.
    id: u64,
    /// The node's display name.
    name: String,
    /// The node's seal state, as the console displays it.
    state: &'static str,
    /// The style in which the seal state is shown: `good`, `warn` or `bad`.
    tone: &'static str,
    /// The node's Raft role, such as leader or follower.
    role: String,
    /// The number of unseal shares that were submitted to the node so far.
    progress: u32,
    /// The number of shares that are needed to unseal the node.
    threshold: u32,
    /// The total number of unseal shares.
    shares: u32,
    /// The share holders whose shares are still needed, such as "1 of carol, dave, erin".
    waiting_for: String,
    /// The version of the program that the node runs.
    version: String,
    /// The index of the last Raft log entry that the node has applied.
    applied_index: u64,
    /// The number of records in the node's audit log.
    audit_size: u64,
    /// The Merkle root of the node's audit log, in hexadecimal.
    audit_root: String,
}

impl From<NodeStatusResponse> for NodeStatusJson {
    fn from(status: NodeStatusResponse) -> Self {
        let seal = status.seal.unwrap_or_default();
        let state = seal.state();
        Self {
            id: seal.node_id,
            state: text::node_state(state),
            tone: text::node_tone(state),
            role: status.role,
            progress: seal.progress,
            threshold: seal.threshold,
            shares: seal.shares,
            waiting_for: seal.waiting_for,
            name: seal.node_name,
            version: seal.version,
            applied_index: status.applied_index,
            audit_size: status.audit_size,
            audit_root: status.audit_root,
        }
    }
}

/// Returns the request's `Origin` header if it is the console of a node of this cluster.
fn origin(app: &ConsoleState, headers: &HeaderMap) -> Option<HeaderValue> {
    let origin = headers.get(header::ORIGIN)?;
    let address = origin.to_str().ok()?.strip_prefix("https://")?;
    let nodes = app.nodes();
    let is_ours = nodes.iter().any(|node| node.address == address && is_address(address));
    is_ours.then(|| origin.clone())
}

/// Adds the CORS headers that let the consoles of the other nodes read a response.
fn with_cors_headers(app: &ConsoleState, headers: &HeaderMap, mut response: Response) -> Response {
    if let Some(origin) = origin(app, headers) {
        response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        response.headers_mut().insert(header::VARY, HeaderValue::from_static("origin"));
    }
    response
}

/// Responds to a browser's CORS preflight request.
pub(crate) async fn preflight(State(app): State<ConsoleState>, headers: HeaderMap) -> Response {
    let allowed = [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST"),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, "content-type"),
        (header::ACCESS_CONTROL_MAX_AGE, "600"),
    ];
    with_cors_headers(&app, &headers, (StatusCode::NO_CONTENT, allowed).into_response())
}

/// Returns this node's status as JSON.
pub(crate) async fn node(State(app): State<ConsoleState>, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let response = match app.api(&parts).send(NodeStatusRequest {}).await {
        Ok(status) => Json(NodeStatusJson::from(status)).into_response(),
        Err(status) => error_json(status),
    };
    with_cors_headers(&app, &parts.headers, response)
}

/// An error from submitting a share or reading a node's status, as JSON for the ceremony page's
/// script.
#[derive(Serialize)]
struct CeremonyErrorJson {
    /// The error's machine-readable reason.
    reason: String,
    /// The error's text, for display to the share holder.
    message: String,
}

/// Returns an error as JSON with the status 200, because browsers log any other status as an error
/// in their developer console.
fn error_json(status: tonic::Status) -> Response {
    let reason = statuses::error_info(&status).reason;
    let refusal = CeremonyErrorJson { reason, message: ConsoleError::from(status).text() };
    Json(refusal).into_response()
}

/// The JSON body with which the ceremony page's script submits an unseal share.
#[derive(Deserialize)]
struct SubmittedShareJson {
    /// The text of one unseal share.
    share: String,
}

/// Submits a share to this node. It arrives as JSON from the script, or as a form from a browser
/// without scripts.
pub(crate) async fn share(State(app): State<ConsoleState>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let is_ours = origin(&app, &parts.headers).is_some() || !is_cross_site(&parts);
    let content = parts.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let is_form = content.is_some_and(|content| content.starts_with("application/x-www-form"));
    let read = axum::body::to_bytes(body, SHARE_BYTES_MAX).await;
    let text = match &read {
        Err(_) => None,
        Ok(bytes) if is_form => Some(Zeroizing::new(Form::parse(bytes).text("share").to_owned())),
        Ok(bytes) => serde_json::from_slice::<SubmittedShareJson>(bytes)
            .ok()
            .map(|given| Zeroizing::new(given.share)),
    };
    let response = match text.filter(|_| is_ours) {
        None => Err(statuses::invalid_argument(
            "share",
            "must be the text of one share, sent by a console of this cluster",
        )),
        Some(text) => {
            let share = strongroom_files::text::normalise_words(&text).to_string();
            let given = app.api(&parts).send(SubmitShareRequest { share }).await;
            match given {
                Ok(_) => app.api(&parts).send(NodeStatusRequest {}).await,
                Err(status) => Err(status),
            }
        }
    };
    if is_form {
        let problem = response.err().map(|status| ConsoleError::from(status).text());
        let page = show(&app, &parts, problem.unwrap_or_default()).await;
        return page.unwrap_or_else(ConsoleError::into_response);
    }
    let response = match response {
        Ok(status) => Json(NodeStatusJson::from(status)).into_response(),
        Err(status) => error_json(status),
    };
    with_cors_headers(&app, &parts.headers, response)
}
