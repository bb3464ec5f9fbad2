use std::fs;

use futures::{TryStreamExt as _, stream};

use super::*;
use crate::{
    errors, layout,
    records::Body,
    store::{BackingStore, tests::local},
};

fn keys(layers: u8) -> ObjectDataKeys {
    (0..layers).map(|byte| Arc::new(EnvelopeDataKey::init_with(|key| key.fill(byte)))).collect()
}

fn text(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at % 251) as u8).collect()
}

async fn put(store: &BackingStore, keys: &ObjectDataKeys, text: &[u8]) -> Body {
    let pieces = text.chunks(50_000).map(|piece| Ok(Bytes::copy_from_slice(piece)));
    write_new_body(store, keys, <_>::default(), false, stream::iter(pieces)).await.unwrap().0
}

async fn get(
    store: &Arc<BackingStore>,
    keys: ObjectDataKeys,
    bodies: &[Body],
    range: Range<usize>,
) -> S3Result<Vec<u8>> {
    let pieces =
        read_plaintext_range(store, keys, bodies, range.start as u64..range.end as u64).await?;
    Ok(pieces.try_collect::<Vec<_>>().await?.concat())
}

#[tokio::test]
async fn every_range_around_the_ends_of_chunks_and_parts_comes_back() {
    let folder = tempfile::tempdir().unwrap();
    let (store, text) = (local(&folder), text(7 * BODY_CHUNK_BYTES + 1));
    let ends =
        [1, BODY_CHUNK_BYTES, 2 * BODY_CHUNK_BYTES, 6 * BODY_CHUNK_BYTES, 7 * BODY_CHUNK_BYTES];
    let marks: Vec<_> = ends.iter().flat_map(|end| [end - 1, *end, end + 1]).collect();
    for layers in 0..=2 {
        let mut bodies = Vec::new();
        for part in [&text[..2 * BODY_CHUNK_BYTES], &[], &text[2 * BODY_CHUNK_BYTES..]] {
            bodies.push(put(&store, &keys(layers), part).await);
        }
        for (at, start) in marks.iter().enumerate() {
            for end in &marks[at..] {
                let got = get(&store, keys(layers), &bodies, *start..*end).await.unwrap();
                assert!(got == text[*start..*end], "{layers} layers, {start}..{end}");
            }
        }
    }
}

#[tokio::test]
async fn cut_reordered_swapped_and_mixed_bodies_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (store, text) = (local(&folder), text(3 * BODY_CHUNK_BYTES));
    let file = |body: Body| folder.path().join(layout::body_path(body.id));
    for layers in 1..=2 {
        let (body, twin) =
            (put(&store, &keys(layers), &text).await, put(&store, &keys(layers), &text).await);
        let [own, other] = [body, twin].map(|body| fs::read(file(body)).unwrap());
        let frame = own.len() / 3;
        let chunks: Vec<_> = own.chunks(frame).chain(other.chunks(frame)).collect();
        let orders: [&[usize]; 7] =
            [&[], &[0, 1], &[0, 1, 2, 2], &[1, 0, 2], &[0, 0, 2], &[3, 4, 5], &[0, 4, 2]];
        let mut changes: Vec<Vec<u8>> =
            orders.map(|order| order.iter().flat_map(|at| chunks[*at]).copied().collect()).into();
        for at in [0, 3, 4, frame - 1, own.len() - 1] {
            changes.push(own.clone());
            changes.last_mut().unwrap()[at] ^= 1;
        }
        for changed in changes {
            fs::write(file(body), changed).unwrap();
            let refused = get(&store, keys(layers), &[body], 0..text.len()).await.map(drop);
            assert!(errors::is_damage(&refused.unwrap_err()));
        }
        // Only the last chunk is damaged, and a range before it does not read it.
        assert_eq!(get(&store, keys(layers), &[body], 5..9).await.unwrap(), text[5..9]);
    }
}

#[tokio::test]
async fn an_upload_that_breaks_off_leaves_no_file() {
    let folder = tempfile::tempdir().unwrap();
    let pieces = [Ok(Bytes::from(text(3 << 20))), Err(entity_too_large())];
    let store = local(&folder);
    let written =
        write_new_body(&store, &keys(1), <_>::default(), true, stream::iter(pieces)).await;
    assert!(written.is_err());
    let folders: Vec<_> = fs::read_dir(folder.path().join(layout::BODIES)).unwrap().collect();
    assert_eq!(folders.len(), 1);
    assert_eq!(fs::read_dir(folders[0].as_ref().unwrap().path()).unwrap().count(), 0);
}
