//! The emergency access page, where share holders make somebody an administrator. It needs no
//! sign-in, because it may be that nobody can sign in.

use askama::Template;
use axum::{
    extract::{FromRequest as _, Request, State},
    response::{IntoResponse as _, Redirect, Response},
};
use http::Uri;
use strongroom_files::text::normalise_words;
use strongroom_secmem::SecretText;
use strongroom_wire::v1::{
    BeginEmergencyAccessRequest, NodeState, SubmitEmergencyShareRequest,
    SubmitEmergencyShareResponse,
};

use crate::{
    app::{ConsoleNodeInfo, ConsoleState},
    form::Form,
    pages::html,
    problem::{ConsoleError, PageResult},
    visitor::{CEREMONY_PATH, is_cross_site},
};

/// The console page where share holders make somebody an administrator, without signing in.
#[derive(Template)]
#[template(path = "emergency.html")]
struct EmergencyAccessPage {
    /// The node that serves the page.
    this: ConsoleNodeInfo,
    /// The id of the emergency access, which the share holders need.
    access_id: String,
    /// The name of the user who is to become an administrator.
    name: String,
    /// The new token and the share threshold, if the visitor has just begun an emergency access.
    begun: Option<BegunEmergencyAccess>,
    /// The progress of the emergency access, if the visitor has just submitted a share.
    taken: Option<SubmitEmergencyShareResponse>,
    /// The error message to show, or empty.
    problem: String,
}

/// What the console shows once to the person who begins an emergency access.
struct BegunEmergencyAccess {
    /// The administrator's new token, which works once enough share holders have submitted their
    /// shares.
    token: SecretText,
    /// The number of shares that are needed to grant the emergency access.
    threshold: u32,
}

impl EmergencyAccessPage {
    fn new(app: &ConsoleState, form: &Form) -> Self {
        Self {
            this: app.this_node(),
            access_id: form.trimmed("access_id").to_owned(),
            name: form.trimmed("name").to_owned(),
            begun: None,
            taken: None,
            problem: String::new(),
        }
    }
}

/// Shows the forms for beginning emergency access and for submitting a share.
pub(crate) async fn page(State(app): State<ConsoleState>, uri: Uri) -> PageResult {
    if app.this_node().state != NodeState::Unsealed {
        return Ok(Redirect::to(CEREMONY_PATH).into_response());
    }
    let query = Form::from_query(&uri);
    Ok(html(&EmergencyAccessPage::new(&app, &query))?)
}

/// Begins emergency access, or submits a share for it.
pub(crate) async fn act(
    State(app): State<ConsoleState>,
    request: Request,
) -> Result<Response, Response> {
    let (parts, body) = request.into_parts();
    let (api, is_from_other_site) = (app.api(&parts), is_cross_site(&parts));
    let form = Form::from_request(Request::from_parts(parts, body), &app).await?;
    let mut page = EmergencyAccessPage::new(&app, &form);
    if is_from_other_site {
        "Another site sent this form. Fill in the one on this page.".clone_into(&mut page.problem);
    } else if form.text("action") == "begin" {
        let token = app.new_token();
        let request = BeginEmergencyAccessRequest {
            administrator_name: page.name.clone(),
            new_token: token.expose().to_owned(),
        };
        match api.send(request).await {
            Ok(response) => {
                page.access_id = response.access_id;
                page.begun = Some(BegunEmergencyAccess { token, threshold: response.threshold });
            }
            Err(status) => page.problem = ConsoleError::from(status).text(),
        }
    } else {
        let request = SubmitEmergencyShareRequest {
            access_id: page.access_id.clone(),
            administrator_name: page.name.clone(),
            share: normalise_words(form.text("share")).to_string(),
        };
        match api.send(request).await {
            Ok(response) => page.taken = Some(response),
            Err(status) => page.problem = ConsoleError::from(status).text(),
        }
    }
    let shown = html(&page).map_err(|error| ConsoleError::from(error).into_response())?;
    Ok(if page.begun.is_some() { crate::reload::show_once(shown) } else { shown })
}
