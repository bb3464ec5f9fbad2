//! New credentials, which are shown once.

use askama::Template;
use strongroom_wire::v1::{CreateAccessKeyResponse, CreateTokenResponse};
use zeroize::Zeroizing;

use crate::{
    pages::{Frame, html},
    problem::Answer,
    reload,
    visitor::Visitor,
};

#[derive(Template)]
#[template(path = "secret.html")]
struct Page<'a> {
    frame: Frame,
    /// Empty for a token.
    id: String,
    secret: Zeroizing<String>,
    token: Zeroizing<String>,
    /// For clients of AWS KMS.
    address: String,
    region: &'a str,
    back: &'a str,
}

/// Shows an access key. `region` can be empty; `back` is the page that follows.
pub(crate) fn access_key(
    visitor: &Visitor,
    made: CreateAccessKeyResponse,
    region: &str,
    back: &str,
) -> Answer {
    let (id, secret, token) =
        (made.access_key_id, made.secret_access_key.into(), made.token.into());
    let (frame, address) = (Frame::of(visitor), visitor.app.this_node().address);
    Ok(reload::once(html(&Page { frame, id, secret, token, address, region, back })?))
}

/// Shows a token.
pub(crate) fn token(visitor: &Visitor, made: CreateTokenResponse, back: &str) -> Answer {
    access_key(visitor, CreateAccessKeyResponse { token: made.token, ..<_>::default() }, "", back)
}
