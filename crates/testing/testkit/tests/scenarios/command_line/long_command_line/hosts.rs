//! Disks and credentials of a host: a LUKS2 image in a file, and the real `cryptsetup`.
//!
//! The scenario plays systemd's part on the sockets. It tests passphrases instead of mapping the
//! image, so it needs neither root nor the device mapper.

use std::{
    fs::{self, File},
    io::Read as _,
    os::{
        fd::OwnedFd,
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixListener, UnixStream},
    },
    process::Command,
};

use strongroom_testkit::{acquire_cluster_slot, skip_if_alone, wait};

use super::{
    ADMINISTRATOR, START,
    call::{Call, field},
    form, make_certificates, share,
    site::{Background, Workspace},
    start,
};

const HOST: &str = "host.token";
const PASSWORD: &[u8] = b"the password of the shop's database\n";
const FORMAT: &str = "luksFormat --batch-mode --pbkdf pbkdf2 --pbkdf-force-iterations 1000";
/// Both wait far longer than the scenario does: a refusal must not wait.
const DISK: &str = "luks answer --crypttab crypttab --wait 1h";
const CREDENTIAL: &str = "credential answer --dir credentials --wait 1h";
/// systemd does not start a service whose credential is longer.
const SYSTEMD_BYTES_MAX: usize = 1024 * 1024;

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_waits_for_the_cluster_at_boot_and_stays_locked_once_its_key_is_disabled() {
    if skip_if_alone() {
        return;
    }
    let _turn = acquire_cluster_slot().await;
    let site = Workspace::new("hosts");
    make_images(&site);
    make_certificates(&site).await;
    start(&site).await;
    form(&site).await;
    unseal(&site).await;
    let token = format!("token create --user db-1 --role user --token-out {HOST}");
    administrator(&site, &token).succeeds().await;
    site.learn_file(HOST);
    let create = async || {
        field(&administrator(&site, "key create").prints().await["key_metadata"], "key_id")
            .to_owned()
    };
    let (key, spare) = (create().await, create().await);

    let passphrase = enroll(&site, &key).await;
    credentials(&site, &key).await;
    boot_before_the_cluster(&site, &passphrase).await;

    administrator(&site, &format!("key disable {key}")).succeeds().await;
    host(&site, "luks key disk.img --wait 1h").refused("KEY_DISABLED").await;
    assert!(Request::new(&site, DISK, "cryptsetup/data").refused("KEY_DISABLED").await.is_empty());
    no_credential(&site, "unit/shop@1.service/password", "KEY_DISABLED").await;

    remove(&site, &spare).await;
    assert!(!opens(&site, &passphrase));
    site.finish().await;
}

fn make_images(site: &Workspace) {
    site.write_private("recovery", b"correct horse\nbattery staple");
    for (image, version) in [("disk.img", "luks2"), ("old.img", "luks1")] {
        File::create(site.path(image)).unwrap().set_len(20 * 1024 * 1024).unwrap();
        assert!(cryptsetup(site, &format!("{FORMAT} --type {version} {image} recovery")));
    }
    let crypttab =
        "# data old.img\n\ndata\tdisk.img luks.sock luks\napart old.img - luks,header=disk.img";
    fs::write(site.path("crypttab"), crypttab).unwrap();
}

/// Returns the passphrase of the new slot.
async fn enroll(site: &Workspace, key: &str) -> Vec<u8> {
    let enroll = |rest: &str| host(site, &format!("luks enroll --key-id {key} {rest}"));
    enroll("none.img").refused("can't find none.img").await;
    enroll("old.img").refused("old.img is LUKS1").await;
    enroll("disk.img").refused("this needs a passphrase").await;
    let wrong = enroll("disk.img --unlock-key-file -").with_input(b"wrong");
    wrong.refused("the passphrase opens no other slot").await;
    let right = "disk.img --unlock-key-file recovery";
    let too_long =
        format!("{} --context a={}", format!(" --key-id {key}").repeat(9), "a".repeat(8000));
    enroll(&format!("{right}{too_long}")).refused("can't store the token").await;
    assert_eq!(slots(site).await, ["0 passphrase"]);
    host(site, "luks test disk.img").refused("disk.img is not enrolled").await;

    enroll(right).succeeds().await;
    assert_eq!(slots(site).await, ["0 passphrase", "1 strongroom"]);
    let passphrase = host(site, "luks key disk.img").showing_a_secret().succeeds().await.stdout;
    site.learn("the disk's passphrase", &passphrase);
    assert_eq!(Request::new(site, DISK, "cryptsetup/apart").answered().await, passphrase);
    Request::new(site, DISK, "cryptsetup/other").refused("has no line for it").await;
    host(site, DISK).refused("standard input is not a connection").await;

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../deploy/host/keyscript");
    let mut keyscript = program(site, script);
    keyscript.arg("none").env("CRYPTTAB_SOURCE", "disk.img").env("STRONGROOM_TOKEN_FILE", HOST);
    assert_eq!(keyscript.output().unwrap().stdout, passphrase);
    passphrase
}

async fn credentials(site: &Workspace, key: &str) {
    site.learn("a credential", PASSWORD);
    let line =
        format!("credential encrypt shop@.service password --dir credentials --key-id {key}");
    host(site, &line).refused("the secret is empty").await;
    host(site, &line).with_input(PASSWORD).succeeds().await;
    let file = "credentials/shop@.service/password";
    host(site, &line).with_input(b"other").refused(&format!("{file} exists already")).await;

    no_credential(site, "unit/blog.service/password", "is missing").await;
    fs::create_dir(site.path("credentials/blog.service")).unwrap();
    fs::copy(site.path(file), site.path("credentials/blog.service/password")).unwrap();
    no_credential(site, "unit/blog.service/password", "expected pairs").await;
    no_credential(site, "unit/blog.service/../shop@.service/password", "no dot").await;
    no_credential(site, "cryptsetup/data", "use luks.sock in crypttab").await;
}

/// After a power cut, the host is up first. The nodes follow, and then their operators.
async fn boot_before_the_cluster(site: &Workspace, passphrase: &[u8]) {
    (1..=3).for_each(|node| site.kill(node));
    host(site, "luks key disk.img --wait 1s").refused("UNREACHABLE: gave up after 1 s").await;
    let disk = Request::new(site, DISK, "cryptsetup/data");
    let credential = Request::new(site, CREDENTIAL, "unit/shop@1.service/password");
    disk.waits("UNREACHABLE").await;
    credential.waits("UNREACHABLE").await;
    (1..=3).for_each(|node| site.serve(node));
    site.wait_states(2, ["sealed"; 3]).await;
    disk.waits("SEALED").await;
    unseal(site).await;
    assert_eq!(disk.answered().await, passphrase);
    assert!(opens(site, passphrase));
    assert_eq!(credential.answered().await, PASSWORD);
}

/// The key of slot 1 is disabled.
async fn remove(site: &Workspace, spare: &str) {
    let enroll = format!("luks enroll disk.img --key-id {spare}");
    host(site, &format!("{enroll} --unlock-key-file recovery")).succeeds().await;
    assert_eq!(host(site, "luks test disk.img").prints().await["slot"], 2);
    let remove = |rest: &str| host(site, &format!("luks remove disk.img --slot {rest}"));
    remove("0").refused("slot 0 is not enrolled").await;
    remove("2").refused("KEY_DISABLED: no other enrolled slot opens").await;
    let own = host(site, "luks key disk.img").showing_a_secret().succeeds().await.stdout;
    remove("2 --unlock-key-file -").with_input(&own).refused("the passphrase opens no other").await;
    remove("1 --unlock-key-file recovery --ca none.pem").succeeds().await;

    // Without any passphrase, one enrolment replaces another.
    assert!(cryptsetup(site, "luksRemoveKey disk.img recovery"));
    remove("2").refused("slot 2 is the only way to unlock").await;
    host(site, &enroll).succeeds().await;
    remove("2").succeeds().await;
    assert_eq!(slots(site).await, ["0 strongroom"]);
    assert!(!cryptsetup(site, "token export --token-id 1 disk.img"), "its token is removed, too");
    host(site, "luks test disk.img").succeeds().await;
}

/// A connection of systemd, and the process that answers it.
struct Request<'a> {
    site: &'a Workspace,
    stream: UnixStream,
    process: Background,
}

impl<'a> Request<'a> {
    fn new(site: &'a Workspace, line: &str, wanted: &str) -> Self {
        let random = format!("{:x}", rand::random::<u64>());
        // The process sees only that its peer has this name, not which side has connected.
        let name = SocketAddr::from_abstract_name(format!("{random}/{wanted}")).unwrap();
        let listener = UnixListener::bind_addr(&name).unwrap();
        let theirs = OwnedFd::from(UnixStream::connect_addr(&name).unwrap());
        let arguments: Vec<_> = line.split(' ').chain(["--token-file", HOST]).collect();
        let process = site.start_with_input(&random, &arguments, theirs.into());
        Self { site, stream: listener.accept().unwrap().0, process }
    }

    async fn waits(&self, reason: &str) {
        let line = format!("waiting for the cluster: {reason}");
        let told = || async {
            anyhow::ensure!(self.process.err().contains(&line), "{}", self.process.err());
            Ok(())
        };
        wait::until(&line, START, told).await.unwrap();
    }

    async fn answered(self) -> Vec<u8> {
        self.ended(0, "").await
    }

    async fn refused(self, reason: &str) -> Vec<u8> {
        self.ended(1, reason).await
    }

    /// What systemd reads.
    async fn ended(mut self, code: i32, words: &str) -> Vec<u8> {
        let mut answer = Vec::new();
        self.stream.set_read_timeout(Some(START)).unwrap();
        self.stream.read_to_end(&mut answer).unwrap();
        let (status, told) = (self.process.ended().await, self.process.err());
        assert!(status.code() == Some(code) && told.contains(words), "{status}: {told}");
        self.site.print_of(&self.process);
        answer
    }
}

async fn no_credential(site: &Workspace, wanted: &str, reason: &str) {
    let answer = Request::new(site, CREDENTIAL, wanted).refused(reason).await;
    assert!(answer.len() > SYSTEMD_BYTES_MAX && answer.iter().all(|byte| *byte == 0));
}

async fn unseal(site: &Workspace) {
    let shares = [1, 2, 3].map(|number| format!("--share-file={}", share(number)));
    site.call(&["unseal", &shares[0], &shares[1], &shares[2]]).succeeds().await;
    site.wait_states(0, ["unsealed"; 3]).await;
}

fn host<'a>(site: &'a Workspace, line: &str) -> Call<'a> {
    site.call(&line.split(' ').collect::<Vec<_>>()).with_token(HOST)
}

fn administrator<'a>(site: &'a Workspace, line: &str) -> Call<'a> {
    site.call(&line.split(' ').collect::<Vec<_>>()).with_token(ADMINISTRATOR)
}

async fn slots(site: &Workspace) -> Vec<String> {
    let list = host(site, "luks list disk.img").prints().await;
    let slots = list["slots"].as_array().unwrap().iter();
    slots.map(|slot| format!("{} {}", slot["slot"], field(slot, "kind"))).collect()
}

fn opens(site: &Workspace, passphrase: &[u8]) -> bool {
    site.write_private("tried", passphrase);
    cryptsetup(site, "open --test-passphrase --key-file tried disk.img")
}

fn cryptsetup(site: &Workspace, line: &str) -> bool {
    let output = program(site, "cryptsetup").args(line.split(' ')).output();
    let output = output.expect("cryptsetup-bin is installed; STRONGROOM_ALONE=1 does without it");
    println!("cryptsetup {line}: {}", String::from_utf8_lossy(&output.stderr));
    output.status.success()
}

/// Another program, which finds `strongroom` on its path.
fn program(site: &Workspace, name: &str) -> Command {
    let (ours, usual) = (site.program.parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut command = Command::new(name);
    command.current_dir(&site.folder).env_clear().envs(site.environment());
    command.env("PATH", format!("{ours}:{usual}:/usr/sbin:/sbin"));
    command
}
