//! Calls about the objects of a KMIP client.

use rand::RngExt as _;
use strongroom_jepsen::value::Value;
use strongroom_testkit::{Caller, kmip, request_with_id};
use strongroom_wire::v1::{KmipChange, UpdateKmipObjectRequest, kmip_client::KmipClient};

use super::{about_key, digest};
use crate::{
    scribe::{Failed, Question, Refused, Scribe},
    stand::Place,
    workloads::kmip::USER,
};

impl From<kmip::Refusal> for Refused {
    fn from(refusal: kmip::Refusal) -> Self {
        Self(refusal.reason().to_owned())
    }
}

fn client(place: &Place) -> &kmip::Client {
    place.kmip.as_ref().expect("every node listens for KMIP")
}

impl Scribe {
    /// Stores random bytes. Returns their id.
    pub(crate) async fn register_object(&mut self, place: &Place) -> Result<String, Failed> {
        let bytes: [u8; 32] = self.random.random();
        self.ask(Question::new("register-object", &place.user, Value::Nil), |id| async move {
            let object =
                client(place).with_request_id(id).register(&id.to_string(), &bytes).await?;
            Ok((Value::map([("blob", object.as_str().into()), ("digest", digest(&bytes))]), object))
        })
        .await
    }

    /// Gets the bytes of an object.
    pub(crate) async fn fetch_object(&mut self, place: &Place, object: &str) -> Result<(), Failed> {
        let asked = Value::map([("key", object.into()), ("blob", object.into())]);
        self.ask(Question::new("fetch-object", &place.user, asked), |id| async move {
            let bytes = client(place).with_request_id(id).fetch(object).await?;
            Ok((Value::map([("digest", digest(&bytes))]), ()))
        })
        .await
    }

    /// Enables or disables an object.
    pub(crate) async fn switch_object(
        &mut self,
        caller: &Caller,
        object: &str,
        enabled: bool,
    ) -> Result<(), Failed> {
        let (f, change) = match enabled {
            true => ("enable-object", KmipChange::Enable),
            false => ("disable-object", KmipChange::Disable),
        };
        let request = UpdateKmipObjectRequest {
            user: USER.to_owned(),
            object_id: object.to_owned(),
            change: change.into(),
            ..Default::default()
        };
        self.ask(Question::new(f, caller, about_key(object)), |id| async move {
            KmipClient::new(caller.channel())
                .update_kmip_object(request_with_id(id, request))
                .await?;
            Ok((Value::Nil, ()))
        })
        .await
    }
}
