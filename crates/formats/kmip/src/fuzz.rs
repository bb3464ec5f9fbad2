//! Untrusted bytes: the request of a client.

use strongroom_fuzz::{Random, Target};

use crate::{
    KmipAttribute, KmipObjectAction, KmipObjectEdit, KmipObjectMetadata, KmipRequest, KmipVersion,
    RequestMessage, TtlvItem, TtlvTag, TtlvValue, code,
};

fn request(random: &mut Random) -> Vec<u8> {
    let attributes = [
        KmipAttribute::name_attribute("orders"),
        KmipAttribute::new("Cryptographic Algorithm", TtlvValue::Enumeration(3)),
        KmipAttribute::new("Cryptographic Length", TtlvValue::Integer(128)),
        KmipAttribute::new("Activation Date", TtlvValue::Time(5)),
        KmipAttribute::new("x-list", TtlvValue::Structure(vec![TtlvTag::DATA.bytes(b"a")])),
    ]
    .map(|it| it.to_item());
    let template =
        [TtlvTag::OBJECT_TYPE.choice(2), TtlvTag::TEMPLATE_ATTRIBUTE.structure(attributes.clone())];
    let block = [
        TtlvTag::KEY_FORMAT_TYPE.choice(1),
        TtlvTag::KEY_VALUE.structure([TtlvTag::KEY_MATERIAL.bytes(&[7; 16])]),
    ];
    let key = TtlvTag::SYMMETRIC_KEY.structure([TtlvTag::KEY_BLOCK.structure(block)]);
    let gcm = TtlvTag::CRYPTOGRAPHIC_PARAMETERS.structure([TtlvTag::BLOCK_CIPHER_MODE.choice(9)]);
    let first =
        [(code::CREATE, template.to_vec()), (code::REGISTER, [&template[..], &[key]].concat())];
    let second = [
        (code::LOCATE, attributes.to_vec()),
        (code::GET, Vec::new()),
        (code::REKEY, vec![TtlvTag::OFFSET.with(TtlvValue::Interval(60)), template[1].clone()]),
        (code::ENCRYPT, vec![gcm, TtlvTag::DATA.bytes(b"text")]),
        (
            *random.pick(&[code::ADD_ATTRIBUTE, code::MODIFY_ATTRIBUTE]),
            vec![random.pick(&attributes).clone()],
        ),
        (code::DELETE_ATTRIBUTE, vec![TtlvTag::ATTRIBUTE_NAME.text("Name")]),
        (
            code::REVOKE,
            vec![TtlvTag::REVOCATION_REASON.structure([TtlvTag::REVOCATION_REASON_CODE.choice(2)])],
        ),
    ];
    let batch = [random.pick(&first), random.pick(&second)].map(|(operation, payload)| {
        TtlvTag::BATCH_ITEM.structure([
            TtlvTag::OPERATION.choice(*operation),
            TtlvTag::REQUEST_PAYLOAD.structure(payload.clone()),
        ])
    });
    let header = TtlvTag::REQUEST_HEADER.structure([
        KmipVersion(*random.pick(&[0, 2, 4])).to_item(),
        TtlvTag::BATCH_COUNT.count(2),
    ]);
    TtlvTag::REQUEST_MESSAGE.structure([header].into_iter().chain(batch)).encode().to_vec()
}

/// Returns the object, and what the response has.
fn apply(
    request: KmipRequest,
    object: Option<KmipObjectMetadata>,
) -> Option<(KmipObjectMetadata, Vec<TtlvItem>)> {
    Some(match (request, object) {
        (KmipRequest::New(new), _) => (new.metadata.created_at(9), Vec::new()),
        (KmipRequest::Rekey(_, rekey), Some(old)) => {
            (rekey.replacement(&old, "a", 9).ok()?.metadata, Vec::new())
        }
        (KmipRequest::Locate(locate), Some(object)) => locate
            .matches("a", &object, 9)
            .then(|| (object, locate.page(&["a".to_owned()], KmipVersion(4))))?,
        (KmipRequest::Action(_, KmipObjectAction::Get(format)), Some(object)) => {
            object.expose(b"key", format).ok().map(|it| (object, vec![it]))?
        }
        (KmipRequest::Action(_, KmipObjectAction::Cipher(cipher)), Some(object)) => {
            cipher.resolve_mode(&object, &[0; 16], 9).ok().map(|_| (object, Vec::new()))?
        }
        (KmipRequest::Action(_, KmipObjectAction::Edit(edit)), Some(object)) => {
            let (after, shown) = object.with_edit(&edit, 9).ok()?;
            assert!(
                matches!(
                    edit,
                    KmipObjectEdit::Add(_)
                        | KmipObjectEdit::Modify(_)
                        | KmipObjectEdit::Delete { .. }
                ) == shown.is_some()
            );
            (after, Vec::from_iter(shown))
        }
        _ => return None,
    })
}

#[test]
fn every_request_has_a_response_and_what_is_stored_can_be_read() {
    let words = [&[0x42, 0, 8, 1, 0, 0, 0, 0][..], &[0xff; 4], b"x-"];
    Target { name: "kmip-request", words: &words, bytes_max: 2048 }.run(request, |bytes| {
        if let Ok(item) = TtlvItem::decode(bytes) {
            assert!(TtlvItem::decode(&item.encode()).is_ok_and(|again| again == item));
        }
        let message = RequestMessage::parse(bytes);
        let (mut response, mut object, mut done) = (message.start_response(9), None, 0);
        for (item, request) in message.items {
            let result = request.map(|request| {
                let (after, payload) = apply(request, object.take()).unzip();
                object = after;
                payload.unwrap_or_default()
            });
            done += usize::from(response.push(&item, result));
            assert!(
                object.iter().all(
                    |it| KmipObjectMetadata::decode(&it.encode()).is_ok_and(|read| read == *it)
                )
            );
        }
        assert!(response.finish().len().is_multiple_of(8));
        (done > 0).then_some(done)
    });
}
