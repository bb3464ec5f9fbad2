//! The rekey page. An operator begins a rekey, the holders of the current shares approve it, and
//! the holders of the new shares prove that they have them.
//!
//! It needs no sign-in: the shares and the operator's certificate are the proof.

use askama::Template;
use axum::{
    extract::{FromRequest as _, Request, State},
    response::{IntoResponse as _, Redirect, Response},
};
use data_encoding::BASE64URL_NOPAD;
use strongroom_files::text::normalise_words;
use strongroom_wire::v1::{
    BeginRekeyRequest, BeginRekeyResponse, GetTermsRequest, GetTermsResponse, NodeState,
    RekeyStage, SubmitRekeyShareRequest, SubmitRekeyShareResponse,
};
use zeroize::Zeroize as _;

use crate::{
    app::{ConsoleNodeInfo, ConsoleState},
    form::Form,
    pages::html,
    problem::{ConsoleError, PageResult},
    session::random_text,
    visitor::{CEREMONY_PATH, is_cross_site},
};

/// The console page for beginning a rekey, which replaces the unseal shares, and for submitting
/// shares to it.
#[derive(Template)]
#[template(path = "rekey.html")]
struct RekeyPage {
    /// The node that serves the page.
    this: ConsoleNodeInfo,
    /// The id of the rekey, which the share holders need.
    rekey_id: String,
    /// The number of new shares that the rekey creates.
    shares: u32,
    /// The number of new shares that will be needed to unseal a node.
    threshold: u32,
    /// The secret with which the operator fetches the new shares.
    token: String,
    /// The response to beginning the rekey, which can contain the new shares. They are wiped on
    /// drop.
    begun: Option<BeginRekeyResponse>,
    /// The progress of the rekey, if the visitor has just submitted a share.
    taken: Option<SubmitRekeyShareResponse>,
    /// The ceremony parameters that a share for this rekey approves.
    terms: GetTermsResponse,
    /// The error message to show, or empty.
    problem: String,
}

impl Drop for RekeyPage {
    fn drop(&mut self) {
        if let Some(begun) = &mut self.begun {
            begun.new_shares.zeroize();
        }
    }
}

impl RekeyPage {
    /// Creates the page's state from a form or query. `token` must come from this page's own form,
    /// because a link must not be able to choose it.
    fn new(app: &ConsoleState, form: &Form, token: &str) -> Self {
        Self {
            this: app.this_node(),
            rekey_id: form.trimmed("rekey_id").to_owned(),
            shares: form.number("shares").unwrap_or_default(),
            threshold: form.number("threshold").unwrap_or_default(),
            token: if token.is_empty() { random_text() } else { token.to_owned() },
            begun: None,
            taken: None,
            terms: GetTermsResponse::default(),
            problem: String::new(),
        }
    }

    /// Fetches the rekey's ceremony parameters. They stay empty for a rekey that is over, which
    /// accepts no shares.
    async fn read_parameters(&mut self, api: &crate::api::ConsoleApiClient) {
        self.terms = match api.send(GetTermsRequest { id: self.rekey_id.clone() }).await {
            Ok(parameters) => parameters,
            Err(status) if status.code() == tonic::Code::FailedPrecondition => {
                GetTermsResponse::default()
            }
            Err(status) => {
                self.problem = ConsoleError::from(status).text();
                GetTermsResponse::default()
            }
        };
    }

    /// Returns the link that fills in the form for a share holder.
    fn link(&self) -> String {
        let Self { this, rekey_id, shares, threshold, .. } = self;
        format!(
            "https://{}/console/rekey?rekey_id={rekey_id}&shares={shares}&threshold={threshold}",
            this.address
        )
    }
}

/// Shows the forms for beginning a rekey and for submitting a share.
pub(crate) async fn page(
    State(app): State<ConsoleState>,
    parts: http::request::Parts,
) -> PageResult {
    if app.this_node().state != NodeState::Unsealed {
        return Ok(Redirect::to(CEREMONY_PATH).into_response());
    }
    let query = Form::from_query(&parts.uri);
    let mut page = RekeyPage::new(&app, &query, "");
    if !page.rekey_id.is_empty() {
        page.read_parameters(&app.api(&parts)).await;
    }
    Ok(html(&page)?)
}

/// Begins a rekey, shows its progress, or submits a share for it.
pub(crate) async fn act(
    State(app): State<ConsoleState>,
    request: Request,
) -> Result<Response, Response> {
    let (parts, body) = request.into_parts();
    let (api, is_from_other_site) = (app.api(&parts), is_cross_site(&parts));
    let form = Form::from_request(Request::from_parts(parts, body), &app).await?;
    let mut page = RekeyPage::new(&app, &form, form.text("rekey_token"));
    if is_from_other_site {
        "Another site sent this form. Fill in the one on this page.".clone_into(&mut page.problem);
    } else if ["begin", "show"].contains(&form.text("action")) {
        let (shares, threshold) = match form.shares_and_threshold() {
            Ok(numbers) => numbers,
            Err(problem) => {
                page.problem = problem;
                return html(&page).map_err(|error| ConsoleError::from(error).into_response());
            }
        };
        page.threshold = threshold;
        let rekey_token = BASE64URL_NOPAD.decode(page.token.as_bytes()).unwrap_or_default();
        let (discard_other, show_shares) =
            (form.has("discard_other"), form.text("action") == "show");
        let request = BeginRekeyRequest {
            shares,
            threshold,
            rekey_token,
            discard_other,
            show_shares,
            ..<_>::default()
        };
        match api.send(request).await {
            Ok(response) => {
                page.rekey_id.clone_from(&response.rekey_id);
                page.begun = Some(response);
                page.read_parameters(&api).await;
            }
            Err(status) => page.problem = ConsoleError::from(status).text(),
        }
    } else {
        page.read_parameters(&api).await;
        if !page.problem.is_empty() {
            return html(&page).map_err(|error| ConsoleError::from(error).into_response());
        }
        if page.terms.needs_consent && form.text("terms_of") != page.rekey_id {
            "Your share was not used. Read what it agrees to, then enter it again."
                .clone_into(&mut page.problem);
            return html(&page).map_err(|error| ConsoleError::from(error).into_response());
        }
        let (rekey_id, shares, threshold) = (page.rekey_id.clone(), page.shares, page.threshold);
        let share = normalise_words(form.text("share")).to_string();
        match api.send(SubmitRekeyShareRequest { rekey_id, shares, threshold, share }).await {
            Ok(response) => page.taken = Some(response),
            Err(status) => page.problem = ConsoleError::from(status).text(),
        }
    }
    html(&page).map_err(|error| ConsoleError::from(error).into_response())
}
