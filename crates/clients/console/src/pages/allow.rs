//! The page that allows one application to use one key.

use askama::Template;
use axum::response::{IntoResponse as _, Redirect};
use http::Uri;
use strongroom_admin_workflows::{
    application,
    names::{self, Aliases},
    results::GrantEffect,
};
use strongroom_wire::v1::{DescribeKeyRequest, KeyMetadata};

use crate::{
    form::Form,
    pages::{FormChoice, PageFrame, html, secret},
    problem::{ConsoleError, PageResult},
    visitor::{PostedForm, Visitor},
};

/// The console page whose form grants one application the use of one key.
#[derive(Template)]
#[template(path = "allow.html")]
struct AllowApplicationPage<'a> {
    /// The layout around the form: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// The values with which the form is filled in, from the URL or from a failed submission.
    form: &'a Form,
    /// The key's alias and id. It is empty until the key is known.
    label: String,
    /// The key's id, so that the grant is for the key that was shown, even if its alias moves.
    key_id: String,
    /// A checkbox for each operation of the key that can be granted.
    operations: Vec<FormChoice>,
    /// The error message to show if the grant failed, or empty.
    problem: String,
}

/// Fetches the metadata of the key that the form's `key` field names by id or alias.
async fn key(visitor: &Visitor, form: &Form) -> Result<KeyMetadata, ConsoleError> {
    let request = DescribeKeyRequest { key_id: names::key(form.trimmed("key")) };
    Ok(visitor.api.send(request).await?.key_metadata.unwrap_or_default())
}

/// Returns the operations that the form selects, or all of the key's operations if the form has not
/// offered a choice yet.
fn chosen(form: &Form, key: &KeyMetadata) -> Vec<String> {
    match form.has("operation") || form.has("offered") {
        true => form.all("operation").map(str::to_owned).collect(),
        false => application::operations(key).iter().map(ToString::to_string).collect(),
    }
}

/// Renders the form that allows an application to use a key, with the error message `problem`
/// unless it is empty.
async fn show(visitor: &Visitor, form: &Form, problem: String) -> PageResult {
    let mut page = AllowApplicationPage {
        frame: PageFrame::of(visitor),
        form,
        label: String::new(),
        key_id: String::new(),
        operations: Vec::new(),
        problem,
    };
    if form.has("key") {
        let key = match key(visitor, form).await {
            Ok(key) => key,
            Err(problem) => {
                return Ok(html(&AllowApplicationPage { problem: problem.shown()?, ..page })?);
            }
        };
        let chosen = chosen(form, &key);
        let choice = |name: &&str| FormChoice {
            value: (*name).to_owned(),
            label: (*name).to_owned(),
            is_chosen: chosen.iter().any(|it| it == name),
        };
        page.operations = application::operations(&key).iter().map(choice).collect();
        page.label =
            Aliases::of(&visitor.api, [key.key_id.clone()].into()).await.label(&key.key_id);
        page.key_id = key.key_id;
    }
    Ok(html(&page)?)
}

/// Shows the form, filled in from the URL's query.
pub(crate) async fn page(visitor: Visitor, uri: Uri) -> PageResult {
    show(&visitor, &Form::from_query(&uri), String::new()).await
}

/// Creates the grant, and shows the credentials if the application is new.
pub(crate) async fn act(PostedForm { visitor, form }: PostedForm) -> PageResult {
    // Nothing is granted that the visitor has not seen.
    if !form.has("offered") {
        return show(&visitor, &form, String::new()).await;
    }
    let intent = format!("let {} use the key {}", form.trimmed("user"), form.trimmed("key"));
    if let Some(page) = visitor.require_recent_sign_in(&form, &intent) {
        return page;
    }
    let name = form.trimmed("user");
    let result = async {
        let key = key(&visitor, &form).await?;
        Ok::<_, ConsoleError>((
            application::allow_application(
                &visitor.api,
                &key,
                name,
                &chosen(&form, &key),
                None,
                false,
                None,
            )
            .await?,
            key,
        ))
    };
    let (access, key) = match result.await {
        Ok(result) => result,
        Err(problem) => return show(&visitor, &form, problem.shown()?).await,
    };
    let back = format!("/console/keys/{}?tab=grants", key.key_id);
    let credentials = match access.access_key {
        Some(_) => ", with these credentials.",
        None => ". It existed before, and keeps its credentials and its other rights.",
    };
    match access.effect {
        GrantEffect::Denied(reason) => {
            visitor.show_failure(format!("{name} has the grant, but that is not enough: {reason}."))
        }
        GrantEffect::Allows if access.access_key.is_some() => {
            visitor.show_success(format!("{name} can use the key{credentials}"))
        }
        GrantEffect::Allows | GrantEffect::Unknown => {
            visitor.show_success(format!("{name} has the grant{credentials}"))
        }
    }
    if let Some(made) = access.access_key {
        return secret::access_key(&visitor, made, &back);
    }
    Ok(Redirect::to(&back).into_response())
}

/// Creates the narrow grant that the page of a denied request offers.
pub(crate) async fn grant_denied_request(
    axum::extract::Path(sequence): axum::extract::Path<String>,
    PostedForm { visitor, form }: PostedForm,
) -> PageResult {
    if let Some(page) = visitor.require_recent_sign_in(&form, "grant the request that was denied") {
        return page;
    }
    let visitor = Visitor { query: form, ..visitor };
    let event = super::audit::find_event(&visitor, &sequence).await?;
    let denial = strongroom_admin_workflows::denials::explain(&visitor.api, &event).await;
    let grant = denial
        .and_then(|denial| denial.grant)
        .ok_or_else(|| ConsoleError::refused("No grant fits this request."))?;
    let back = format!("/console/keys/{}?tab=grants", grant.key_id);
    let done = format!("{} has the grant.", grant.grantee);
    visitor.report(visitor.api.send(grant.request()).await, &done);
    Ok(Redirect::to(&back).into_response())
}
