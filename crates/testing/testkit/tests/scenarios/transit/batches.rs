//! A `batch_input` becomes the cluster's batch calls, and still has a result for each item.

use std::collections::BTreeSet;

use super::*;

/// Returns the results of a batch in which every item succeeds.
async fn results(client: &TransitClient, path: &str, items: &[Value]) -> Vec<Value> {
    let data = client.data(path, json!({ "batch_input": items })).await.unwrap();
    data["batch_results"].as_array().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_batch_has_few_events_and_they_have_every_context() -> anyhow::Result<()> {
    let (site, root) = start("transit-full-batch", 1).await;
    root.data("transit/keys/orders", NOTHING).await?;
    let app = client(&site, 1, &allow(&site, "orders", "app"));
    let text = |number: u8, bytes: usize| BASE64.encode(&vec![number; bytes]);
    let items = Vec::from_iter((0..=u8::MAX).map(|number| {
        json!({
            "plaintext": text(number, 4096),
            "context": text(number, 300),
            "reference": number.to_string(),
        })
    }));
    let encrypted = results(&app, "transit/encrypt/orders", &items).await;
    let ciphertexts = Vec::from_iter(encrypted.iter().zip(&items).map(|(result, item)| {
        assert_eq!(result["reference"], item["reference"]);
        json!({ "ciphertext": result["ciphertext"], "context": item["context"] })
    }));
    let decrypted = results(&app, "transit/decrypt/orders", &ciphertexts).await;
    let plaintexts = |all: &[Value]| Vec::from_iter(all.iter().map(|one| one["plaintext"].clone()));
    assert_eq!(plaintexts(&decrypted), plaintexts(&items));

    let sizes = Vec::from_iter((0..256).map(|number| json!({ "bits": 128 << (number % 2) })));
    let data_keys = results(&app, "transit/datakey/plaintext/orders", &sizes).await;
    let keys = Vec::from_iter(data_keys.iter().map(|key| key["plaintext"].as_str().unwrap()));
    assert_eq!([keys[254].len(), keys[255].len(), BTreeSet::from_iter(&keys).len()], [24, 44, 256]);

    let events = evidence::events(&site.administrator(), EventFilter::default()).await?;
    let named = |name: &str| Vec::from_iter(events.iter().filter(|event| event.operation == name));
    assert_eq!(named("GenerateDataKeys").len(), 2);
    for operation in ["EncryptBatch", "DecryptBatch"] {
        let events = named(operation);
        assert_eq!(events.len(), 4, "{operation}");
        assert!(events.iter().all(|event| event.parameters["alias_name"] == "alias/orders"));
        let items = events.iter().flat_map(|event| &event.items);
        let contexts = items.filter_map(|item| item.encryption_context.get("transit:context"));
        assert_eq!(BTreeSet::from_iter(contexts).len(), 256, "{operation}");
    }
    site.finish().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_item_fails_alone_and_a_refusal_of_the_key_fails_all() -> anyhow::Result<()> {
    let (site, root) = start("transit-bad-items", 1).await;
    root.data("transit/keys/orders", NOTHING).await?;
    let app = client(&site, 1, &allow(&site, "orders", "app"));
    let good = json!({ "plaintext": "aGk=" });
    let path = "transit/encrypt/orders";
    for (bad, words) in [
        (json!({ "plaintext": "aGk=", "context": BASE64.encode(&[1; 9000]) }), "context"),
        (json!({ "plaintext": "aGk=", "key_version": 2 }), "key_version"),
        (json!({ "plaintext": "?" }), "plaintext"),
    ] {
        let (status, body) = app.send(path, json!({ "batch_input": [good, bad, good] })).await?;
        let results = &body["data"]["batch_results"];
        assert_eq!(status, 400, "{body}");
        assert!(results[0]["ciphertext"].is_string() && results[2]["ciphertext"].is_string());
        assert!(results[1]["error"].as_str().unwrap().contains(words), "{body}");
    }
    let batch = json!({ "batch_input": [good, good] });
    app.refused("transit/encrypt/none", batch.clone(), 403, "permission denied").await?;
    site.shell().expect_output("key disable orders", 0, "");
    app.refused(path, batch, 400, "KEY_DISABLED").await?;
    site.finish().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rewrap_and_wrapped_data_keys_are_batches_without_a_right_to_plaintexts()
-> anyhow::Result<()> {
    let (site, root) = start("transit-rewrap-batch", 1).await;
    for name in ["orders", "other"] {
        root.data(&format!("transit/keys/{name}"), NOTHING).await?;
    }
    let app = client(&site, 1, &allow(&site, "orders", "app"));
    let mover = client(&site, 1, &allow(&site, "other", "mover"));
    let grant = "grant create orders --user mover --operation ReEncryptFrom --operation ReEncryptTo \
                 --operation GenerateDataKeyWithoutPlaintext";
    site.shell().expect_output(grant, 0, "");

    let context = |number: usize| BASE64.encode(number.to_string().as_bytes());
    let with_contexts = |results: &[Value]| {
        Vec::from_iter(results.iter().enumerate().map(|(number, result)| {
            json!({ "ciphertext": result["ciphertext"], "context": context(number) })
        }))
    };
    let item = |number| json!({ "plaintext": context(number), "context": context(number) });
    let items = Vec::from_iter((0..256).map(item));
    let old = with_contexts(&results(&app, "transit/encrypt/orders", &items).await);
    root.data("transit/keys/orders/rotate", NOTHING).await?;
    let new = results(&mover, "transit/rewrap/orders", &old).await;
    assert!(new.iter().all(|result| result["key_version"] == 2));
    let decrypted = results(&app, "transit/decrypt/orders", &with_contexts(&new)).await;
    assert!(decrypted.iter().zip(&items).all(|(got, item)| got["plaintext"] == item["plaintext"]));

    let wrapped = results(&mover, "transit/datakey/wrapped/orders", &vec![json!({}); 256]).await;
    assert!(wrapped.iter().all(|key| key["plaintext"].is_null()));
    let last = json!({ "ciphertext": wrapped[255]["ciphertext"] });
    let opened = app.data("transit/decrypt/orders", last).await?;
    assert_eq!(opened["plaintext"].as_str().unwrap().len(), 44);

    let events = evidence::events(&site.administrator(), EventFilter::default()).await?;
    let named = |name: &str| Vec::from_iter(events.iter().filter(|event| event.operation == name));
    let counts = |name: &str| Vec::from_iter(named(name).iter().map(|event| event.item_count));
    assert_eq!(counts("GenerateDataKeysWithoutPlaintext"), [256]);
    assert_eq!(counts("ReEncryptBatch"), [128, 128]);
    let mut contexts = BTreeSet::new();
    for event in named("ReEncryptBatch") {
        assert_eq!(event.parameters["alias_name"], "alias/orders");
        for [from, to] in event.items.as_chunks::<2>().0 {
            assert_eq!((from.key_version, to.key_version), (1, 2));
            assert_eq!(from.encryption_context, to.encryption_context);
            contexts.insert(&to.encryption_context["transit:context"]);
        }
    }
    assert_eq!(contexts.len(), 256);
    assert_eq!(site.json("audit stats --operation ReEncrypt")[0]["operations"], 256);
    let csv = site.shell().expect_output("audit list --all --csv --operation ReEncrypt", 0, "");
    assert_eq!(csv.matches("ReEncryptBatch").count(), 256);

    let wrong = json!({ "ciphertext": old[0]["ciphertext"], "context": context(1) });
    let batch = json!({ "batch_input": [wrong, old[0]] });
    let (status, body) = mover.send("transit/rewrap/orders", batch.clone()).await?;
    let mixed = &body["data"]["batch_results"];
    assert_eq!((status, &mixed[1]["key_version"]), (400, &json!(2)), "{body}");
    assert!(mixed[0]["error"].as_str().unwrap().contains("INVALID_CIPHERTEXT"), "{body}");
    mover.refused("transit/decrypt/orders", batch.clone(), 403, "permission denied").await?;
    let data_keys = json!({ "batch_input": [{}] });
    mover.refused("transit/datakey/plaintext/orders", data_keys, 403, "permission denied").await?;
    site.shell().expect_output("key disable orders", 0, "");
    mover.refused("transit/rewrap/orders", batch, 400, "KEY_DISABLED").await?;
    site.finish().await;
    Ok(())
}
