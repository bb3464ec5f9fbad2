// A cluster on three hosts, in a browser that trusts its CA and ignores no certificate error. Nodes stop and start while
// pages are open. The hosts are loopback addresses, and each certificate is made for its own.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, openSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";

const { STRONGROOM_BIN: program, FREE_PORTS: ports } = process.env;
const [clientPort, peerPort] = ports.split(",");
const hosts = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];
const run = (file, line) => execFileSync(file, line.split(" "), { stdio: "pipe" });

run(program, `tls init --dir pki --addresses ${hosts} --write-config --port 7400`);
for (const [index, host] of hosts.entries()) {
  const path = `pki/node-${index + 1}.toml`;
  const config = readFileSync(path, "utf8").replaceAll("0.0.0.0", host).replace("127.0.0.1:7402", "127.0.0.1:0");
  writeFileSync(path, config.replace(/:740([01])"/g, (_, last) => `:${last === "0" ? clientPort : peerPort}"`));
}
// Chromium reads the CAs that its user trusts when it starts.
mkdirSync(".pki/nssdb", { recursive: true });
run("certutil", "-d sql:.pki/nssdb -N --empty-password");
run("certutil", "-d sql:.pki/nssdb -A -n strongroom -t C,, -i pki/ca.pem");
Object.assign(process.env, {
  HOME: process.cwd(),
  CONSOLE_NODES: hosts.map((host) => `${host}:${clientPort}`).join(),
  STRONGROOM_CA: resolve("pki/ca.pem"),
});
const { check, click, nodes, open, runParts, sees, signIn, snapshot, strongroom, visit } = await import("./browser.mjs");

const servers = new Map();
process.on("exit", () => servers.forEach((server) => server.kill("SIGKILL")));
const stop = async (name, signal = "SIGKILL") => {
  servers.get(name).kill(signal);
  await once(servers.get(name), "exit");
};
const startNode = async (id) => {
  const log = openSync(`node-${id}.log`, "a");
  servers.set(id, spawn(program, ["server", "--config", `pki/node-${id}.toml`], { env: {}, stdio: ["ignore", log, log] }));
  const probe = await open();
  const responds = () => probe.request.get(`https://${nodes[id - 1]}/console/node`).then((response) => response.ok(), () => false);
  while (!(await responds())) {
    assert.equal(servers.get(id).exitCode, null, readFileSync(`node-${id}.log`, "utf8"));
    await delay(100);
  }
  await probe.context().close();
};

// A browser reports each request to a stopped node in its console.
const openTrusting = async () => {
  const page = await open(undefined, { ignoreHTTPSErrors: false });
  page.context().expectedMessage = /net::ERR_CONNECTION_/;
  page.setDefaultTimeout(30_000);
  return page;
};

await Promise.all([1, 2, 3].map(startNode));
strongroom("", "--cert", "pki/operator.pem", "--key", "pki/operator-key.pem", "init", "--shares", "3", "--share-dir", "shares");
const secrets = (pattern) =>
  readdirSync("shares").filter((name) => pattern.test(name)).map((name) => readFileSync(`shares/${name}`, "utf8").trim());
const [shares, [token]] = [secrets(/^share/), secrets(/^administrator/)];

const lateNodesGetTheShare = async () => {
  await Promise.all([1, 2, 3].map((id) => stop(id)));
  await startNode(1);
  const page = await openTrusting();
  await visit(page, "/console/ceremony");
  assert.equal(await page.locator("[data-state=Down]").count(), 2);
  // The holder has typed the share before the node starts, and the page does not lose it.
  const field = page.getByLabel("Your share");
  await field.fill(shares[0]);
  await startNode(2);
  await page.locator("[data-node='2'][data-state=Sealed]").waitFor();
  await field.press("Enter");
  await sees(page, "2 of 2 sealed nodes took the share. 1 node did not get it");
  await page.locator("[data-node='3']").getByText("did not get the last share").waitFor();
  await snapshot(page, "ceremony-late");

  await startNode(3);
  await page.locator("[data-node='3'][data-state=Sealed]").waitFor();
  await field.fill(shares[1]);
  await field.press("Enter");
  await sees(page, "3 of 3 sealed nodes took the share.");
  await field.fill(shares[0]);
  await field.press("Enter");
  await sees(page, "1 of 1 sealed nodes took the share.");
  await page.locator("[data-state=Unsealed]").nth(2).waitFor();
  await sees(page, "This node is unsealed.");
  await page.context().close();
};

const mistypedExportIsAnError = async () => {
  strongroom(token, "key", "create", "--alias", "orders");
  const page = await openTrusting();
  page.context().expectedMessage = /status of 40[04]/;
  await signIn(page, token, nodes[1]);
  const downloads = [];
  page.on("download", (download) => downloads.push(download));
  const exportWith = async (label, value) => {
    await visit(page, "/console/audit", nodes[1]);
    await page.getByLabel(label, { exact: true }).fill(value);
    await page.getByRole("button", { name: "Download CSV" }).click();
  };
  for (const [label, typo, message] of [["Key", "ordres", /ordres/], ["Who", "rooot", /rooot/], ["Tag", "env=prdo", /env=prdo/]]) {
    await exportWith(label, typo);
    await page.getByRole("heading", { name: /Not found|This does not work/ }).waitFor();
    assert.match(await page.locator("main").innerText(), message);
  }
  assert.equal(downloads.length, 0);
  const [download] = await Promise.all([page.waitForEvent("download"), exportWith("Key", "orders")]);
  assert.match(readFileSync(await download.path(), "utf8"), /CreateKey/);
  await page.context().close();
};

const stoppedNodeIsNotChecked = async () => {
  const page = await openTrusting();
  await signIn(page, token);
  const otherPages = [await page.context().newPage(), await page.context().newPage()];
  await visit(otherPages[0], "/console/cluster");
  await visit(otherPages[1], "/console/");
  await visit(page, "/console/audit?key=orders");
  await page.locator("#events tbody a").first().click();
  const verdicts = async () => {
    await page.getByRole("button", { name: "Check it" }).click();
    await page.locator("#results li").nth(3).waitFor();
    return page.locator("#results .badge").allTextContents();
  };
  assert.deepEqual(await verdicts(), ["agrees", "agrees", "agrees", "agrees"]);

  // A log that really differs is still told apart.
  await page.route(`https://${nodes[1]}/console/node`, (route) => route.fulfill({
    headers: { "access-control-allow-origin": "*" },
    json: { audit_size: Number(page.url().match(/audit\/(\d+)/)[1]) + 1, audit_root: "00".repeat(32) },
  }), { times: 1 });
  assert.deepEqual(await verdicts(), ["agrees", "agrees", "does not agree", "agrees"]);

  // What is typed or focused on the cluster page neither stops its refresh, nor is lost by it.
  await otherPages[0].getByText("Remove a node").click();
  await otherPages[0].getByRole("combobox").selectOption("3");
  await otherPages[0].locator("#live .scroll").focus();
  await stop(3);
  for (const other of otherPages) await other.locator("tr", { hasText: "node-3" }).getByText("Down").waitFor();
  assert.equal(await otherPages[0].getByRole("combobox").inputValue(), "3");
  assert.equal(await otherPages[0].locator("#live .scroll:focus").count(), 1);

  assert.deepEqual(await verdicts(), ["agrees", "agrees", "agrees", "not checked"]);
  await check(page);
  await snapshot(page, "not-checked");
  await page.context().close();
};

const developmentServerKeepsItsKeys = async () => {
  await Promise.all([1, 2].map((id) => stop(id)));
  const start = async () => {
    const args = ["dev", "--dir", "dev", "--listen", "127.0.0.1:0", "--monitor", "127.0.0.1:0"];
    servers.set("dev", spawn(program, args, { env: {}, stdio: ["ignore", "pipe", "ignore"] }));
    let link;
    for await (const line of createInterface(servers.get("dev").stdout)) {
      link ??= line.match(/^# console: (\S+)/)?.[1];
      if (line.includes("Ctrl-C")) break;
    }
    const page = await open();
    await page.goto(link);
    await page.getByRole("heading", { name: "Overview" }).waitFor();
    return { page, address: new URL(link).host };
  };
  const first = await start();
  // This server has another CA, which shows that the browser does check certificates.
  const strict = await open(undefined, { ignoreHTTPSErrors: false });
  strict.context().expectedMessage = /ERR_CERT_AUTHORITY_INVALID/;
  await assert.rejects(strict.goto(`https://${first.address}/console/`), /ERR_CERT_AUTHORITY_INVALID/);

  await visit(first.page, "/console/keys/new", first.address);
  await click(first.page, "Next");
  await first.page.locator("[name=alias]").fill("kept");
  for (const button of ["Next", "Next", "Next", "Create the key"]) await click(first.page, button);
  const path = `${new URL(first.page.url()).pathname}?tab=try`;
  await visit(first.page, path, first.address);
  await first.page.locator("[name=plaintext]").fill("written before the restart");
  await click(first.page, "Encrypt it");
  const ciphertext = await first.page.locator("[name=encoded]").inputValue();
  await stop("dev", "SIGINT");

  const { page, address } = await start();
  await visit(page, path, address);
  await page.locator("[name=encoded]").fill(ciphertext);
  await click(page, "Decrypt it");
  assert.equal(await page.locator("#decrypted").textContent(), "written before the restart");
};

await runParts([lateNodesGetTheShare, mistypedExportIsAnError, stoppedNodeIsNotChecked, developmentServerKeepsItsKeys]);
