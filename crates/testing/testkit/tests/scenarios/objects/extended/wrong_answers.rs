//! Gives each wrong answer of a store to the gateway and to its commands. The tests of the crate
//! `storage-targets` do the same for backups, the audit archive and feeds.

use futures::future::join_all;
use strongroom_testkit::{
    StoreRequest::{self, Deletion, Listing, Part, Read},
    WrongAnswer,
};
use tokio::{process::Command, sync::Mutex};

use super::*;

/// Something that uses the store: a command of `strongroom s3`, or a request to the gateway.
#[derive(Clone, Copy, Debug)]
enum Task {
    Sweep,
    Check,
    Rewrap,
    DeleteBucket,
    ListObjects,
    DeleteObject,
    PutLargeObject,
}

/// The requests that get the wrong answer, each with the tasks that depend on it.
const CASES: [(StoreRequest, &[Task]); 6] = [
    (
        Listing("objects/"),
        &[Task::Sweep, Task::Check, Task::Rewrap, Task::DeleteBucket, Task::ListObjects],
    ),
    (Read("objects/"), &[Task::Sweep, Task::Check, Task::Rewrap, Task::ListObjects]),
    (Listing("uploads/"), &[Task::Sweep]),
    (Read("parts/"), &[Task::Sweep]),
    (Deletion("objects/"), &[Task::DeleteObject]),
    (Part(2), &[Task::PutLargeObject]),
];

/// A gateway with a store of its own, in which everything is old enough for a sweep.
struct GatewayWithStore {
    store: FakeObjectStore,
    gateway: GatewayProcess,
    client: AwsClient,
    /// The commands, built beforehand, because building one rewrites the token file of all.
    sweep: Mutex<Command>,
    check: Mutex<Command>,
    rewrap: Mutex<Command>,
}

impl GatewayWithStore {
    /// Starts the gateway, and stores an object, an unfinished upload and one leftover body.
    async fn start(site: &Site, id: u64, answer: WrongAnswer) -> Self {
        let store = FakeObjectStore::start().await.unwrap();
        let timeout = if answer == WrongAnswer::Silence { "read_timeout = '400ms'" } else { "" };
        let settings = format!("{}\n{timeout}", remote_store_settings(&store, ""));
        let gateway =
            GatewayProcess::start(&site.cluster, id, &site.token, &settings).await.unwrap();
        let key = (site.client.access_key_id.clone(), site.client.secret_access_key.clone());
        let client = gateway.client(key).unwrap();
        client.s3("PUT", "/data", &[], "").await.unwrap();
        client.s3("PUT", "/data/kept", &[], "content").await.unwrap();
        client.upload_parts("/data/parts", Sse::S3, "", b"content").await.unwrap();
        store.put(&format!("bucket/bodies/00/{:064}", 0), "leftover");
        store.age_objects();

        let config = gateway.config();
        let [sweep, check, rewrap] = ["sweep", "check", "rewrap"].map(|name| {
            let words = ["s3", "--config", config.to_str().unwrap(), name];
            let command = CliRunner::new(&site.cluster, &site.tenant.user).command(&words);
            Mutex::new(Command::from(command.unwrap()))
        });
        Self { store, gateway, client, sweep, check, rewrap }
    }

    /// Carries out a task, and returns the message with which it fails.
    async fn run(&self, task: Task) -> Result<(), String> {
        let command = async |command: &Mutex<Command>| {
            let output = command.lock().await.output().await.unwrap();
            let message = String::from_utf8_lossy(&output.stderr).into_owned();
            if output.status.success() { Ok(()) } else { Err(message) }
        };
        let request = async |method: &str, target: &str, bytes: usize| {
            let response = self.client.s3(method, target, &[], vec![7_u8; bytes]).await;
            response.map(drop).map_err(|error| error.to_string())
        };
        match task {
            Task::Sweep => command(&self.sweep).await,
            Task::Check => command(&self.check).await,
            Task::Rewrap => command(&self.rewrap).await,
            Task::DeleteBucket => request("DELETE", "/data", 0).await,
            Task::ListObjects => request("GET", "/data?list-type=2", 0).await,
            Task::DeleteObject => request("DELETE", "/data/kept", 0).await,
            Task::PutLargeObject => request("PUT", "/data/large", 9 << 20).await,
        }
    }

    async fn survives(&self, answer: WrongAnswer) {
        for (request, tasks) in CASES.into_iter().filter(|(request, _)| request.can_get(answer)) {
            let case = format!("{answer:?} to {request:?}");
            self.store.answer_wrongly(request, answer, u32::MAX);
            let outcomes = join_all(tasks.iter().map(|task| self.run(*task))).await;
            for (task, outcome) in tasks.iter().zip(outcomes) {
                let blames_store =
                    |message: &String| message.contains("The store behind the gateway failed");
                assert!(outcome.as_ref().is_err_and(blames_store), "{task:?}, {case}: {outcome:?}");
            }
            self.store.end_wrong_answers();
            assert_eq!(self.store.deletions(), 0, "{case}");
        }

        // One wrong answer is retried, and the sweep then deletes the leftover, but nothing else.
        self.store.answer_wrongly(Listing("objects/"), answer, 1);
        self.run(Task::Sweep).await.unwrap();
        assert_eq!((self.store.end_wrong_answers(), self.store.deletions()), (1, 1), "{answer:?}");
        assert_eq!(self.client.download("/data/kept", Sse::S3).await.unwrap(), "content");
        self.gateway.kill();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_wrong_answer_of_the_store_deletes_anything_or_counts_as_success() {
    let site = Site::new("s3-wrong-answers", 1, "").await;
    let starts = WrongAnswer::ALL.into_iter().zip(2..);
    let starts = starts.map(|(answer, id)| GatewayWithStore::start(&site, id, answer));
    let gateways = join_all(starts).await;
    let runs = gateways.iter().zip(WrongAnswer::ALL);
    join_all(runs.map(|(gateway, answer)| gateway.survives(answer))).await;
    site.finish_with_gateway().await;
}
