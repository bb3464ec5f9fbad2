//! The AWS KMS API. Each operation becomes a call of the service `Keys` or `Crypto`.

use http::Response;
use prost::Message as _;
use strongroom_aws::{
    AwsKmsOperation, CUSTOM_MATERIAL_TAG, RefusalDetails, RequestValue, TranslatedRequest,
};
use strongroom_base::KeyId;
use strongroom_node::{commit::errors, core::NodeCore};
use strongroom_operations::Reason;
use strongroom_server_common::{
    aws::{self, KMS_PATH_PREFIX},
    statuses,
};
use strongroom_wire::v1::{CreateKeyRequest, Tag};
use tonic::{Code, Status, body::Body};

use super::{AwsRequest, MESSAGES, ok_response};

/// The service name that the signature of an AWS KMS request must have in its scope.
const KMS_SIGNING_NAME: &str = "kms";
const KMS_CONTENT_TYPE: &str = "application/x-amz-json-1.1";

/// Authenticates a request to the AWS KMS API, makes the equivalent gRPC call, and translates the
/// response into JSON.
pub(super) async fn handle_kms_request(aws_request: AwsRequest) -> Result<Response<Body>, Status> {
    let signer = aws_request.authenticate(KMS_SIGNING_NAME).await?;
    let fault = |error| aws::protocol_error_status(&error);
    let name = aws_request.parts.uri.path().strip_prefix(KMS_PATH_PREFIX).unwrap_or_default();
    let operation = AwsKmsOperation::from_name(name).map_err(fault)?;
    let (request, custom_material) = match aws_request.core.config.is_emulated {
        true => operation.parse_emulated_request(&aws_request.body).map_err(fault)?,
        false => (operation.parse_request(&aws_request.body).map_err(fault)?, None),
    };
    operation.check_request_rules(&request).map_err(fault)?;
    let TranslatedRequest { path, mut message } =
        MESSAGES.translate_request(operation, &request).map_err(fault)?;
    if let Some(tag_value) = custom_material {
        // Appending to an encoded message adds to its repeated fields.
        let tags = vec![Tag { tag_key: CUSTOM_MATERIAL_TAG.to_owned(), tag_value }];
        message.extend(CreateKeyRequest { tags, ..<_>::default() }.encode_to_vec());
    }
    let call = aws_request.grpc_request(path, &message, &signer);
    let refused = |status| to_aws_error(&aws_request.core, operation, &request, status);
    let message = aws_request.calls.unary(call).await.map_err(refused)?;
    let response_json = MESSAGES.translate_response(operation, &message);
    Ok(ok_response(KMS_CONTENT_TYPE, response_json.map_err(|error| errors::internal(&error))?))
}

/// Rewrites a final refusal in AWS's wording, which quotes parts of the request. Other nodes would
/// respond in the same way, so a front does not need to see the cluster's own reason. Other errors
/// are returned unchanged.
fn to_aws_error(
    core: &NodeCore,
    operation: AwsKmsOperation,
    request: &RequestValue,
    status: Status,
) -> Status {
    let info = statuses::error_info(&status);
    let is_final = match status.code() {
        Code::InvalidArgument | Code::NotFound | Code::AlreadyExists | Code::PermissionDenied => {
            true
        }
        Code::FailedPrecondition => info.reason != Reason::Sealed.text(),
        _ => false,
    };
    let Some(cluster) = core.lifecycle.serving_cluster().ok().filter(|_| is_final) else {
        return status;
    };
    let arn = |id| cluster.key_arn(id);
    let placeholder_arn = arn(KeyId::from_bytes([0; 16]));
    let arn_prefix = placeholder_arn.split_once("key/").map_or("", |(arn_prefix, _)| arn_prefix);
    let key = info.metadata.get("key_id").and_then(|id| id.parse().ok()).map(arn);
    let details = RefusalDetails {
        key: key.as_deref().unwrap_or_default(),
        arn_prefix,
        request: Some(request),
        ..aws::refusal_details(&info, status.message())
    };
    aws::refusal_status(status.code(), &info.reason, &operation.to_aws_error(details))
}

#[cfg(test)]
mod tests {
    use strongroom_wire::v1;

    use super::*;

    #[test]
    fn no_member_of_an_answer_gets_lost() {
        assert_eq!(MESSAGES.unmapped_response_members(), Vec::<String>::new());
    }

    #[test]
    fn a_request_becomes_a_call_and_its_answer_has_the_names_of_aws() {
        let operation = AwsKmsOperation::from_name("Decrypt").unwrap();
        let request = br#"{"CiphertextBlob":"AQID","EncryptionContext":{"a":"b"},"KeyId":null}"#;
        let request = operation.parse_request(request).unwrap();
        let TranslatedRequest { path, message } =
            MESSAGES.translate_request(operation, &request).unwrap();
        assert_eq!(path, "/strongroom.v1.Crypto/Decrypt");
        let message = <v1::DecryptRequest as prost::Message>::decode(message.as_slice()).unwrap();
        assert_eq!(message.ciphertext_blob, [1, 2, 3]);
        assert_eq!(message.encryption_context["a"], "b");
        let answer = v1::DecryptResponse {
            plaintext: b"hi".to_vec(),
            key_id: "arn".to_owned(),
            key_material_id: String::new(),
            encryption_algorithm: v1::EncryptionAlgorithm::RsaesOaepSha256.into(),
        };
        let answer = MESSAGES
            .translate_response(operation, &prost::Message::encode_to_vec(&answer))
            .unwrap();
        let expected =
            r#"{"EncryptionAlgorithm":"RSAES_OAEP_SHA_256","KeyId":"arn","Plaintext":"aGk="}"#;
        assert_eq!(answer, expected);
    }

    #[test]
    fn what_the_cluster_does_not_have_is_refused_and_nothing_is_done() {
        for (name, request, error) in [
            (
                "CreateGrant",
                r#"{"KeyId":"k","GranteePrincipal":"p","Operations":["Decrypt"],
                    "Constraints":{"SourceArn":"arn:aws:s3:local:111122223333:bucket"}}"#,
                "UnsupportedOperationException",
            ),
            ("GetKeyPolicy", r#"{"KeyId":"k","PolicyName":"other"}"#, "NotFoundException"),
            (
                "ConnectCustomKeyStore",
                r#"{"CustomKeyStoreId":"c"}"#,
                "CustomKeyStoreNotFoundException",
            ),
        ] {
            let operation = AwsKmsOperation::from_name(name).unwrap();
            let request = operation.parse_request(request.as_bytes()).unwrap();
            let refused =
                MESSAGES.translate_request(operation, &request).err().map(|fault| fault.name);
            assert_eq!(refused, Some(error), "{name}");
        }
    }
}
