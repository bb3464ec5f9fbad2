//! AWS STS: sessions, and who the caller is.

use http::Response;
use prost::Message;
use strongroom_api::calls::Calls;
use strongroom_aws::{Assumption, StsFault, StsRequest, sts_answer};
use strongroom_edge::aws;
use strongroom_node::commit::errors;
use strongroom_wire::v1;
use tonic::{Status, body::Body};

use super::{Arrived, answered};

const SERVICE: &str = "sts";
const XML: &str = "text/xml";

pub(super) async fn answer(arrived: Arrived) -> Result<Response<Body>, Status> {
    let wrong = |error: StsFault| aws::fault(&error.into());
    let query = arrived.original.uri.query().unwrap_or_default();
    let form = match arrived.body.is_empty() {
        true => query.to_owned(),
        false => String::from_utf8_lossy(&arrived.body).into_owned(),
    };
    let id = arrived.request_id();
    if StsRequest::needs_signature(&form) {
        // The form is read only for who signed it.
        let signer = arrived.signer(SERVICE).await?;
        let ask = async |method: &str, message: &[u8]| {
            let path = format!("/strongroom.v1.Access/{method}");
            arrived.calls.unary(arrived.call_of(&path, message, &signer)).await
        };
        match StsRequest::read(&form).map_err(wrong)? {
            StsRequest::AssumeRole(wanted) => {
                let Assumption { role, session, seconds, external_id, policy } = wanted;
                let request = v1::AssumeRoleRequest {
                    role,
                    session_name: session,
                    duration_seconds: seconds.unwrap_or_default(),
                    external_id,
                    policy,
                };
                let answer = ask("AssumeRole", &request.encode_to_vec()).await?;
                begun("AssumeRole", &decoded(&answer)?, &id)
            }
            StsRequest::GetCallerIdentity => {
                let answer = ask("WhoAmI", &v1::WhoAmIRequest {}.encode_to_vec()).await?;
                let caller: v1::WhoAmIResponse = decoded(&answer)?;
                let account = caller.arn.split(':').nth(4).unwrap_or_default();
                let parts = [
                    ("Arn", caller.arn.as_str()),
                    ("UserId", caller.principal_id.as_str()),
                    ("Account", account),
                ];
                Ok(answered(XML, sts_answer("GetCallerIdentity", &parts, &id).as_str().to_owned()))
            }
            StsRequest::GetSessionToken { seconds } => {
                let duration_seconds = seconds.unwrap_or_default();
                let request = v1::GetSessionTokenRequest { duration_seconds };
                let answer = ask("GetSessionToken", &request.encode_to_vec()).await?;
                begun("GetSessionToken", &decoded(&answer)?, &id)
            }
            StsRequest::AssumeRoleWithWebIdentity(..) => {
                Err(wrong(invalid("the form names two actions")))
            }
        }
    } else {
        let StsRequest::AssumeRoleWithWebIdentity(wanted, token) =
            StsRequest::read(&form).map_err(wrong)?
        else {
            return Err(wrong(invalid("the form names two actions")));
        };
        let request = v1::AssumeRoleWithWebIdentityRequest {
            role: wanted.role,
            session_name: wanted.session,
            web_identity_token: token.as_str().to_owned(),
            duration_seconds: wanted.seconds.unwrap_or_default(),
            policy: wanted.policy,
        };
        let path = "/strongroom.v1.Access/AssumeRoleWithWebIdentity";
        let answer = arrived
            .calls
            .unary(Calls::request(&arrived.parts, path, &request.encode_to_vec()))
            .await?;
        begun("AssumeRoleWithWebIdentity", &decoded(&answer)?, &id)
    }
}

fn invalid(message: &str) -> StsFault {
    StsFault { code: "ValidationError", message: message.to_owned() }
}

fn decoded<M: Message + Default>(bytes: &[u8]) -> Result<M, Status> {
    M::decode(bytes).map_err(|error| errors::internal(&error))
}

/// The answer with a new session.
fn begun(
    action: &str,
    session: &v1::AssumeRoleResponse,
    id: &str,
) -> Result<Response<Body>, Status> {
    let expires = jiff::Timestamp::from_millisecond(session.expires_ms.cast_signed());
    let expires = expires.map_err(|error| errors::internal(&error))?.to_string();
    let parts = [
        ("Credentials/AccessKeyId", session.access_key_id.as_str()),
        ("Credentials/SecretAccessKey", &session.secret_access_key),
        ("Credentials/SessionToken", &session.session_token),
        ("Credentials/Expiration", &expires),
        ("AssumedRoleUser/AssumedRoleId", &session.access_key_id),
        ("AssumedRoleUser/Arn", &session.arn),
    ];
    let of_role = action != "GetSessionToken";
    let parts = if of_role { &parts[..] } else { &parts[..4] };
    Ok(answered(XML, sts_answer(action, parts, id).as_str().to_owned()))
}
