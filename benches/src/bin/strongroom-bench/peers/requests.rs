//! The request of each workload to Strongroom, in each protocol.

use std::{fs, net::SocketAddr};

use anyhow::{Context as _, anyhow};
use data_encoding::BASE64;
use http::{Request, Version};
use serde_json::{Value, json};
use strongroom_aws::{AwsKmsOperation, MessageTranslator};
use strongroom_testkit::{AwsClient, Cluster, create_access_key};
use strongroom_wire::FILE_DESCRIPTOR_SET;

use super::{
    replay::PreparedRequest,
    workload::{MESSAGE, Workload},
};
use crate::rights;

const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Resource": "*",
    "Action": ["kms:CreateKey", "kms:GenerateDataKey", "kms:Decrypt", "kms:GenerateMac", "kms:Sign"]}}"#;

/// Two users with rights by a policy: one for each protocol.
pub(super) struct Users {
    aws: AwsClient,
    token: String,
    messages: MessageTranslator,
}

/// A request in the terms of AWS KMS.
pub(super) struct KmsRequest {
    operation: &'static str,
    body: String,
    /// The field of the response that has the result.
    result: &'static str,
}

impl Users {
    pub(super) async fn create(cluster: &Cluster) -> anyhow::Result<Self> {
        let administrator = cluster.administrator(cluster.node(1));
        let access_key = create_access_key(&administrator, "by-access-key", POLICY).await?;
        let ca = fs::read(cluster.pki().ca_path())?;
        let key = administrator.call("Keys/CreateKey", json!({})).await?;
        let alias =
            json!({ "alias_name": "alias/bench", "target_key_id": key["key_metadata"]["key_id"] });
        administrator.call("Keys/CreateAlias", alias).await?;
        Ok(Self {
            aws: AwsClient::new(&ca, cluster.node(1).client_address()?, access_key)?,
            token: rights::with_policy(&administrator, POLICY).await?,
            messages: MessageTranslator::new(FILE_DESCRIPTOR_SET),
        })
    }

    /// Creates a key for the workload, and returns the request that uses it.
    pub(super) async fn request(&self, workload: Workload) -> anyhow::Result<KmsRequest> {
        let message = BASE64.encode(&MESSAGE);
        let (operation, body, result) = if let Some(names) = workload.signature() {
            let key = self.create_key(names.key_spec, "SIGN_VERIFY").await?;
            let body =
                json!({ "KeyId": key, "Message": message, "SigningAlgorithm": names.algorithm });
            ("Sign", body, "Signature")
        } else if workload == Workload::Mac {
            let key = self.create_key("HMAC_256", "GENERATE_VERIFY_MAC").await?;
            let body = json!({ "KeyId": key, "Message": message, "MacAlgorithm": "HMAC_SHA_256" });
            ("GenerateMac", body, r#""Mac""#)
        } else {
            let key = self.create_key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT").await?;
            let body = json!({ "KeyId": key, "KeySpec": "AES_256" });
            if workload == Workload::Decrypt {
                let data_key = self.aws.kms("GenerateDataKey", &body).await?.body;
                ("Decrypt", json!({ "CiphertextBlob": data_key["CiphertextBlob"] }), "Plaintext")
            } else {
                ("GenerateDataKey", body, "Plaintext")
            }
        };
        Ok(KmsRequest { operation, body: body.to_string(), result })
    }

    async fn create_key(&self, spec: &str, usage: &str) -> anyhow::Result<Value> {
        let request = json!({ "KeySpec": spec, "KeyUsage": usage });
        let response = self.aws.kms("CreateKey", &request).await?;
        let id = response.body.pointer("/KeyMetadata/KeyId");
        id.cloned().with_context(|| format!("no key: {response:?}"))
    }

    /// Its signature is valid for five minutes.
    pub(super) fn by_aws(
        &self,
        kms: &KmsRequest,
        address: SocketAddr,
    ) -> anyhow::Result<PreparedRequest> {
        let signed =
            self.aws.with_address(address).kms_request(kms.operation, &[], &kms.body).build()?;
        let mut request =
            Request::post("/").header("host", address.to_string()).body(kms.body.clone().into())?;
        request.headers_mut().extend(signed.headers().clone());
        Ok(PreparedRequest { address, request, expected: kms.result })
    }

    /// OpenBao gets the same request.
    pub(super) fn data_key_by_transit(
        &self,
        address: SocketAddr,
    ) -> anyhow::Result<PreparedRequest> {
        let request = Request::post("/v1/transit/datakey/plaintext/bench")
            .header("host", address.to_string())
            .header("x-vault-token", &self.token)
            .body(json!({ "bits": 256 }).to_string().into())?;
        Ok(PreparedRequest { address, request, expected: "plaintext" })
    }

    /// The message is the one that a node makes of the same request.
    pub(super) fn by_grpc(
        &self,
        kms: &KmsRequest,
        address: SocketAddr,
    ) -> anyhow::Result<PreparedRequest> {
        let call = AwsKmsOperation::from_name(kms.operation)
            .and_then(|operation| {
                self.messages
                    .translate_request(operation, &operation.parse_request(kms.body.as_bytes())?)
            })
            .map_err(|fault| anyhow!("{fault:?}"))?;
        let length = u32::try_from(call.message.len())?.to_be_bytes();
        let not_compressed = [0];
        let request = Request::post(format!("https://{address}{}", call.path))
            .version(Version::HTTP_2)
            .header("content-type", "application/grpc")
            .header("authorization", format!("Bearer {}", self.token))
            .body([&not_compressed[..], &length, &call.message].concat().into())?;
        Ok(PreparedRequest { address, request, expected: "arn:aws:kms:" })
    }
}
