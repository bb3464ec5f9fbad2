//! The requests that are timed. Every server gets the same ones, and every response is checked.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use strongroom_testkit::{AwsClient, S3Headers};
use tokio::task::JoinSet;

pub(super) const BUCKET: &str = "bench";

/// A server, and the encryption that its requests select.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) name: &'static str,
    pub(super) client: AwsClient,
    pub(super) upload_headers: S3Headers,
    pub(super) download_headers: S3Headers,
}

/// Requests for objects with the same content. Their names begin with `folder`.
#[derive(Clone)]
pub(super) struct Load {
    pub(super) folder: String,
    pub(super) content: Bytes,
    pub(super) in_flight: usize,
    pub(super) length: Duration,
}

#[derive(Clone, Copy)]
pub(super) enum Method {
    /// Each request creates an object.
    Put,
    /// Each caller reads the first object that it has created.
    Get,
}

impl Target {
    async fn put(&self, name: &str, content: Bytes) -> anyhow::Result<()> {
        let path = format!("/{BUCKET}/{name}");
        self.client.s3("PUT", &path, &self.upload_headers, content).await.map(drop)
    }

    async fn get(&self, name: &str, mut expected: &[u8]) -> anyhow::Result<()> {
        let path = format!("/{BUCKET}/{name}");
        let mut response = self.client.s3("GET", &path, &self.download_headers, "").await?;
        while let Some(piece) = response.chunk().await? {
            expected = expected.strip_prefix(&piece[..]).context("another content came back")?;
        }
        ensure!(expected.is_empty(), "only a part came back");
        Ok(())
    }

    /// Returns the requests a second.
    pub(super) async fn measure(&self, method: Method, load: &Load) -> anyhow::Result<f64> {
        let (began, mut callers) = (Instant::now(), JoinSet::new());
        for caller in 0..load.in_flight {
            let (target, load) = (self.clone(), load.clone());
            callers.spawn(async move {
                let (stem, mut count) = (format!("{}/{caller}", load.folder), 0_u32);
                while count == 0 || began.elapsed() < load.length {
                    match method {
                        Method::Put => {
                            target.put(&format!("{stem}-{count}"), load.content.clone()).await?
                        }
                        Method::Get => target.get(&format!("{stem}-0"), &load.content).await?,
                    }
                    count += 1;
                }
                anyhow::Ok(count)
            });
        }
        let count: u32 = callers.join_all().await.into_iter().sum::<anyhow::Result<_>>()?;
        Ok(f64::from(count) / began.elapsed().as_secs_f64())
    }

    /// Creates the objects with these numbers for listings, all in one folder.
    pub(super) async fn fill(&self, numbers: Range<usize>, content: &Bytes) -> anyhow::Result<()> {
        const CALLERS: usize = 32;
        let mut callers = JoinSet::new();
        for caller in 0..CALLERS {
            let (target, content) = (self.clone(), content.clone());
            let numbers = numbers.clone().skip(caller).step_by(CALLERS);
            callers.spawn(async move {
                for number in numbers {
                    target.put(&listed_name(number), content.clone()).await?;
                }
                anyhow::Ok(())
            });
        }
        callers.join_all().await.into_iter().collect()
    }

    /// Lists all `objects` that `fill` has created, and returns the time of those requests. With
    /// `change`, it replaces the content of an object before each page.
    pub(super) async fn list(
        &self,
        objects: usize,
        change: Option<&Bytes>,
    ) -> anyhow::Result<Duration> {
        let (mut time, mut listed, mut resume) = (Duration::ZERO, 0, String::new());
        loop {
            if let Some(content) = change {
                self.put(&listed_name(listed % objects), content.clone()).await?;
            }
            let (target, began) =
                (format!("/{BUCKET}?{resume}list-type=2&prefix=listed-"), Instant::now());
            let page = self.client.s3("GET", &target, &[], "").await?.text().await?;
            time += began.elapsed();
            listed += page.matches("<Key>").count();
            let rest = page.split_once("<NextContinuationToken>").map(|(_, rest)| rest);
            match rest.and_then(|rest| rest.split('<').next()).filter(|token| !token.is_empty()) {
                Some(token) => resume = format!("continuation-token={token}&"),
                None => break,
            }
        }
        ensure!(listed == objects, "{} listed {listed} of {objects} objects", self.name);
        Ok(time)
    }
}

/// The names are scattered, so that objects are not created in the order of a listing.
fn listed_name(number: usize) -> String {
    format!("listed-{:016x}", (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15))
}
