//! Finds damaged or missing data in an object store, or in a copy of it. It reads every record, and
//! the size of every body.

use std::{collections::BTreeMap, pin::pin};

use futures::TryStreamExt as _;
use s3s::S3Result;
use serde::Serialize;

use super::{
    GatewayMaintenance,
    sweep::{OBJECT_RECORDS_MISSING_MESSAGE, has_bodies_without_objects},
};
use crate::{
    catalog::CONCURRENT_READS_MAX,
    content, errors,
    gateway::S3Gateway,
    layout,
    records::{Body, Bucket, BucketTags, Encryption, Object, Part, Upload},
};

/// The maximum number of problems that are listed. Further ones are only counted.
const LISTED_PROBLEMS_MAX: usize = 1000;
/// The text with which `strongroom s3 check` reports a bucket, object or upload whose record can't
/// be read.
const DAMAGED_RECORD_MESSAGE: &str = "its record is damaged";

/// The report of a check of the object store: what it contains, and what is damaged.
#[derive(Default, Serialize)]
pub struct StoreCheckReport {
    /// Number of buckets.
    pub buckets: u64,
    /// Number of objects.
    pub objects: u64,
    /// Number of multipart uploads in progress.
    pub uploads: u64,
    /// The total number of problems found.
    pub problem_count: u64,
    /// The first 1,000 problems.
    pub problems: Vec<StoreCheckFinding>,
    /// Buckets with objects that the gateway must read once to give rclone their MD5.
    pub warnings: Vec<StoreCheckFinding>,
}

/// A problem or warning about one bucket, object or upload.
#[derive(Serialize)]
pub struct StoreCheckFinding {
    /// The name of the S3 bucket that the finding concerns.
    pub bucket: String,
    /// The object's name. `None` for a bucket, or if only the damaged record contains the whole
    /// name.
    pub name: Option<String>,
    /// The path of the affected record in the object store.
    pub path: String,
    /// A description of the problem.
    pub message: String,
}

impl StoreCheckFinding {
    /// Creates a finding about the record at `path`, and derives the bucket and object name from
    /// that path.
    fn new(path: &str, name: Option<String>, message: impl Into<String>) -> Self {
        let bucket_only = || {
            (
                path.strip_prefix(layout::TAGS).unwrap_or(path).trim_start_matches(layout::BUCKETS),
                None,
            )
        };
        let (bucket, in_path) = layout::bucket_and_name_in_path(path).unwrap_or_else(bucket_only);
        let (bucket, path) = (bucket.to_owned(), path.to_owned());
        Self { bucket, name: name.or(in_path), path, message: message.into() }
    }
}

impl StoreCheckReport {
    /// Counts a problem in the S3 gateway's store, and lists it unless `LISTED_PROBLEMS_MAX` are
    /// listed already.
    fn add_problem(&mut self, problem: StoreCheckFinding) {
        self.problem_count += 1;
        if self.problems.len() < LISTED_PROBLEMS_MAX {
            self.problems.push(problem);
        }
    }
}

impl GatewayMaintenance {
    /// Checks that each record is authentic, and that its bodies exist and have the right sizes.
    pub async fn check(&self) -> anyhow::Result<StoreCheckReport> {
        check_store(&self.0).await.map_err(errors::to_operator_error)
    }
}

/// Reads every bucket, object and upload record of an S3 gateway, and reports damaged records and
/// missing content.
async fn check_store(gateway: &S3Gateway) -> S3Result<StoreCheckReport> {
    let mut report = StoreCheckReport::default();
    // The number of objects without an MD5 for rclone, by the path of the bucket's record.
    let mut without_md5 = BTreeMap::<String, u64>::new();
    let mut buckets = pin!(gateway.catalog.scan::<Bucket>(layout::BUCKETS.to_owned()));
    while let Some((path, bucket)) = buckets.try_next().await? {
        report.buckets += 1;
        if bucket.is_none() {
            let advice = "restore that file, or delete it and create the bucket again";
            report.add_problem(StoreCheckFinding::new(
                &path,
                None,
                format!("{DAMAGED_RECORD_MESSAGE}: {advice}"),
            ));
        }
        without_md5.insert(path, 0);
    }
    let mut tags = pin!(gateway.catalog.scan::<BucketTags>(layout::TAGS.to_owned()));
    while let Some((path, found)) = tags.try_next().await? {
        if found.is_none() {
            report.add_problem(StoreCheckFinding::new(
                &path,
                None,
                "its tags are damaged: set them again, or delete that file",
            ));
        }
    }

    let objects = gateway.catalog.scan::<Object>(layout::OBJECTS.to_owned());
    let mut objects = pin!(
        objects.map_ok(|found| check_object(gateway, found)).try_buffered(CONCURRENT_READS_MAX)
    );
    while let Some((path, lacks_md5, problem)) = objects.try_next().await? {
        report.objects += 1;
        let bucket =
            layout::bucket_path(layout::bucket_and_name_in_path(&path).unwrap_or_default().0);
        if !without_md5.contains_key(&bucket) && gateway.store.metadata(&bucket).await?.is_none() {
            report.add_problem(StoreCheckFinding::new(
                &bucket,
                None,
                "it has objects, but no record: create it again",
            ));
        }
        *without_md5.entry(bucket).or_default() += u64::from(lacks_md5);
        problem.into_iter().for_each(|problem| report.add_problem(problem));
    }
    let mut uploads = pin!(gateway.catalog.scan::<Upload>(layout::UPLOADS.to_owned()));
    while let Some((path, found)) = uploads.try_next().await? {
        report.uploads += 1;
        if let Some(problem) = check_upload(gateway, found).await?
            && gateway.store.metadata(&path).await?.is_some()
        {
            report.add_problem(StoreCheckFinding::new(
                &path,
                None,
                format!("abort this upload: {problem}"),
            ));
        }
    }
    if has_bodies_without_objects(gateway).await? {
        report.add_problem(StoreCheckFinding::new(
            layout::OBJECTS,
            None,
            OBJECT_RECORDS_MISSING_MESSAGE,
        ));
    }
    without_md5.retain(|_, count| *count > 0);
    report.warnings =
        without_md5.iter().map(|(path, count)| missing_md5_warning(path, *count)).collect();
    Ok(report)
}

/// Builds the warning for a bucket with `count` objects whose MD5 rclone has yet to ask for.
fn missing_md5_warning(path: &str, count: u64) -> StoreCheckFinding {
    let message = format!(
        "{count} objects have an ETag that ends with -1, and no MD5 yet. When rclone first looks at \
         one, the gateway reads all of it. rclone needs kms:Decrypt for that, or else \
         `--checksum` uploads the file again"
    );
    StoreCheckFinding::new(path, None, message)
}

/// Checks one object. Returns its path, whether it still lacks an MD5 for rclone, and its problem,
/// if any.
async fn check_object(
    gateway: &S3Gateway,
    (path, found): (String, Option<Object>),
) -> S3Result<(String, bool, Option<StoreCheckFinding>)> {
    let Some(object) = found else {
        return Ok((
            path.clone(),
            false,
            Some(StoreCheckFinding::new(&path, None, DAMAGED_RECORD_MESSAGE)),
        ));
    };
    let mut problem = check_bodies(gateway, &object.encryption, object.body_files()).await?;
    // Read the record again, because the object may have been replaced meanwhile.
    if problem.is_some() {
        let again = gateway.catalog.read::<Object>(&path).await?;
        problem = problem.filter(|_| again.is_some_and(|it| it.record.id == object.id));
    }
    let lacks_md5 = object.needs_md5_for_rclone() && object.masked_md5().is_none();
    let problem = problem.map(|problem| StoreCheckFinding::new(&path, Some(object.name), problem));
    Ok((path, lacks_md5, problem))
}

/// Describes what is damaged or missing in an unfinished multipart upload, or returns `None` if it
/// is intact.
async fn check_upload(gateway: &S3Gateway, found: Option<Upload>) -> S3Result<Option<String>> {
    let Some(Upload { object, .. }) = found else {
        return Ok(Some(DAMAGED_RECORD_MESSAGE.to_owned()));
    };
    let parts = gateway.catalog.scan::<Part>(layout::parts_folder(object.id));
    let parts: Vec<_> = parts.map_ok(|(_, part)| part.map(|it| it.body)).try_collect().await?;
    match parts.into_iter().collect::<Option<Vec<_>>>() {
        Some(parts) => check_bodies(gateway, &object.encryption, &parts).await,
        None => Ok(Some("the record of a part is damaged".to_owned())),
    }
}

/// Describes the first content file of an S3 object or upload that is missing or has the wrong
/// size, or returns `None`.
async fn check_bodies(
    gateway: &S3Gateway,
    encryption: &Encryption,
    bodies: &[Body],
) -> S3Result<Option<String>> {
    for body in bodies {
        let path = layout::body_path(body.id);
        match gateway.store.metadata(&path).await? {
            None => return Ok(Some(format!("{path} is missing"))),
            Some(file) if file.size != content::stored_bytes(*body, encryption.layers.len()) => {
                return Ok(Some(format!("{path} has another length")));
            }
            Some(_) => {}
        }
    }
    Ok(None)
}
