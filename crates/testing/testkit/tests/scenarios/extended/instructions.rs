//! What a command or the manual tells an operator to do works as it is written.

use std::{
    fs::{self, Permissions},
    io::Write as _,
    os::unix::fs::PermissionsExt as _,
    process::{Command, Output, Stdio},
    time::Duration,
};

use anyhow::ensure;
use strongroom_testkit::{
    Cluster, NetworkNamespaces, Node, fixture::CliRunner, server_binary, skip, skip_without, wait,
};

const PATIENCE: Duration = Duration::from_mins(1);

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&*output.stdout, &output.stderr].concat()).into_owned()
}

/// The command that a text gives, and that has `word`, without the program's name.
fn printed(text: &str, word: &str) -> String {
    let commands = text.lines().filter_map(|line| Some(line.split_once("strongroom ")?.1));
    let mut found = commands.filter(|command| command.split(' ').any(|it| it == word));
    found.next().unwrap_or_else(|| panic!("no command with {word}: {text}")).to_owned()
}

/// A command on the machine of `node`, in its folder, without any settings.
fn on_machine_of(node: &Node, line: &str) -> tokio::process::Command {
    let mut command = tokio::process::Command::new("nsenter");
    command.arg(format!("--net={}", node.namespace().unwrap().display()));
    command.arg(server_binary().unwrap()).args(line.split(' ')).current_dir(node.folder());
    command.env("STRONGROOM_CLIENT_CONFIG", "/dev/null").stdin(Stdio::null()).kill_on_drop(true);
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_on_another_machine_joins_by_the_commands_as_they_are_printed() {
    if let Some(why) = NetworkNamespaces::unavailable_reason() {
        return skip(why);
    }
    let cluster = Cluster::builder("printed").nodes(1).spares(1).namespaces().fixed_ports();
    let cluster = cluster.serving().await.unwrap();
    let (new, tenant) = (cluster.node(2), cluster.tenant().await.unwrap());
    let shell = CliRunner::new(&cluster, &tenant.administrator);
    shell.expect_output("cluster ca adopt pki", 0, "");
    let added = shell.expect_output("cluster add --invitation node-2/invitation", 0, "");
    // This machine does not have the package.
    let join = printed(&added, "join").replace(" --install", "");
    let joined = on_machine_of(new, &join).output().await.unwrap();
    assert!(joined.status.success(), "{}", text(&joined));
    let serve = || {
        let mut server = on_machine_of(new, &printed(&text(&joined), "server"));
        server.stderr(fs::File::create(new.log_path()).unwrap()).spawn().unwrap()
    };

    let config = new.folder().join("node-2.toml");
    let written = fs::read_to_string(&config).unwrap();
    fs::write(&config, written.replace("0.0.0.0", "127.0.0.1")).unwrap();
    let mut server = serve();
    cluster.node(1).wait_warning("member_unreachable", true).await.unwrap();
    shell.expect_output("cluster members", 0, "running, but unreachable at 198.1");
    server.kill().await.unwrap();

    fs::write(config, written).unwrap();
    let _server = serve();
    for (number, share) in cluster.init_secrets().threshold_shares().iter().enumerate() {
        fs::write(new.folder().join("share"), share).unwrap();
        let entered = wait::until("a share is taken", PATIENCE, || async {
            let mut unseal = on_machine_of(new, &printed(&text(&joined), "unseal"));
            let output = unseal.stdin(fs::File::open(new.folder().join("share"))?).output().await?;
            ensure!(output.status.success(), "share {number}: {}", text(&output));
            Ok(())
        });
        entered.await.unwrap();
    }
    let votes = wait::until("node 2 votes", PATIENCE, || async {
        let members = shell.run_json(&["cluster", "members"])?.output;
        ensure!(members["members"][1]["voter"] == true, "{members}");
        Ok(())
    });
    votes.await.unwrap();
    cluster.discard();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_quorum_is_recovered_from_a_pipe_on_a_node_that_is_not_the_first() {
    let cluster = Cluster::builder("survivor").fixed_ports().serving().await.unwrap();
    let (survivor, tenant) = (cluster.node(3), cluster.tenant().await.unwrap());
    let user = survivor.caller().with_token(&tenant.user);
    let (blob, key) = user.data_key(&tenant.key_id, &[]).await.unwrap();
    cluster.kill_all().unwrap();

    let (config, backup) =
        (survivor.folder().join("server.toml"), cluster.folder().join("left.srb"));
    let mut recover = Command::new(server_binary().unwrap());
    let recovered = recover.arg("recover").arg("--config").arg(&config).arg("--write").arg(&backup);
    let next = text(&recovered.output().unwrap());
    fs::rename(survivor.data_dir(), survivor.folder().join("away")).unwrap();
    let mut settings: toml::Table = fs::read_to_string(&config).unwrap().parse().unwrap();
    settings["cluster"].as_table_mut().unwrap().remove("members");
    let entry = &next[next.find("[[cluster.members]]").unwrap()..next.find("  3. ").unwrap()];
    fs::write(config, format!("{settings}{entry}")).unwrap();
    survivor.start().await.unwrap();

    let shell = CliRunner::new(&cluster, &tenant.user).as_operator();
    let address = format!("--address {} ", survivor.client_address().unwrap());
    assert!(printed(&next, "restore").contains(&address), "{next}");
    let mut restore = shell.command(&["backup", "restore", "-", "--allow-unsigned"]).unwrap();
    let mut restore = restore.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    restore.stdin.take().unwrap().write_all(&fs::read(&backup).unwrap()).unwrap();
    let restored = restore.wait_with_output().unwrap();
    assert!(restored.status.success(), "{}", text(&restored));
    cluster.unseal(survivor).await.unwrap();
    let user = survivor.caller().with_token(&tenant.user);
    assert_eq!(user.decrypt(&blob, &[]).await.unwrap(), key);

    // If the CA is lost, too.
    let id = cluster.pki().cluster();
    shell.expect_output("backup verify left.srb", 0, "local");
    let values = "--account 123456789012 --region east --partition aws-cn";
    shell.expect_output(
        &format!("tls init --dir new --cluster-id {id} {values} --write-config"),
        0,
        "",
    );
    let written = fs::read_to_string(cluster.folder().join("new/node-1.toml")).unwrap();
    assert!(["\"123456789012\"", "\"east\"", "\"aws-cn\""].iter().all(|it| written.contains(it)));
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_the_node_may_not_open_is_no_reason_to_replace_it() {
    if skip_without("setpriv") {
        return;
    }
    let cluster = Cluster::builder("denied").nodes(1).serving().await.unwrap();
    let node = cluster.node(1);
    node.stop(PATIENCE).await.unwrap();
    let files = strongroom_testkit::faults::files_under(node.data_dir()).unwrap();
    let is_read = |name: &str| name == "CURRENT" || name == "LOCK" || name.starts_with("MANIFEST");
    let live = files.iter().filter(|it| !it.starts_with(node.data_dir().join("snapshots")));
    let read: Vec<_> =
        live.filter(|it| is_read(it.file_name().unwrap().to_str().unwrap())).collect();
    assert!(read.len() >= 3, "{files:?}");
    for file in read {
        fs::set_permissions(file, Permissions::from_mode(0o000)).unwrap();
        // Root may open every file, unless it gives that right up.
        let mut server = tokio::process::Command::new("setpriv");
        if rustix::process::geteuid().is_root() {
            server.arg("--bounding-set=-dac_override,-dac_read_search");
        }
        server.arg(server_binary().unwrap()).args(["server", "--config", "server.toml"]);
        let ended = server.current_dir(node.folder()).kill_on_drop(true).output();
        let said = text(&tokio::time::timeout(PATIENCE, ended).await.unwrap().unwrap());
        assert!(said.contains("chown -R") && !said.contains("replace"), "{file:?}: {said}");
        fs::set_permissions(file, Permissions::from_mode(0o600)).unwrap();
    }
    cluster.restart_and_unseal(node).await.unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_has_a_node_that_lost_its_data_replaced() {
    let cluster = Cluster::builder("emptied").fixed_ports().serving().await.unwrap();
    let (lost, tenant) = (cluster.node(2), cluster.tenant().await.unwrap());
    let shell = CliRunner::new(&cluster, &tenant.administrator);
    shell.expect_output("cluster ca adopt pki", 0, "");
    lost.kill().unwrap();
    fs::remove_dir_all(lost.data_dir()).unwrap();
    lost.start().await.unwrap();

    let [first, second] = [cluster.node(1), lost].map(|node| node.client_address().unwrap());
    let doctor = format!("doctor --address {first},{second}");
    let said = shell.expect_output(&doctor, 2, "the cluster is not initialised");
    assert!(!said.contains("run `strongroom init`"), "{said}");
    let advice = printed(&said, "replace");
    shell.expect_output(advice.split('`').next().unwrap(), 0, "strongroom join");
    cluster.discard();
}
