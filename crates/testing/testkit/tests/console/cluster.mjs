// Settings of the cluster.

import assert from "node:assert/strict";
import { check, click, follow, nodes, open, sees, signIn, snapshot, strongroom, visit } from "./browser.mjs";

export const changeCluster = async ({ token }) => {
  const page = await open();
  await signIn(page, token);
  // The first page has one line about backups, and leaves the other risks to the checklist.
  assert.equal(await page.locator(".needs li", { hasText: /backup/i }).count(), 1);
  assert.equal(await page.getByText("development server").count(), 0);
  await follow(page, "production checklist");
  const listed = await page.locator(".needs b").allTextContents();
  assert(listed.includes("backups") && listed.includes("second-person"), listed.join());
  await snapshot(page, "checklist");

  await follow(page, "Cluster");
  await click(page, "Rotate them");
  await sees(page, "encrypted under new keys");
  const epochs = strongroom(token, "cluster", "epochs");
  assert(JSON.stringify(epochs).includes('"epoch":2'), JSON.stringify(epochs));

  // The nodes of this test write backups only to one directory, and say so.
  await page.getByText("Set the schedule").first().click();
  await page.getByLabel(/^Destination/).fill("/mnt/backup");
  await click(page, "Set the schedule");
  await sees(page, /backup\.directory/);
  assert.equal(await page.getByLabel(/^Destination/).inputValue(), "/mnt/backup");
  await page.getByLabel(/^Destination/).fill(process.env.BACKUPS);
  await page.getByLabel("Keep the newest").fill("200");
  await click(page, "Set the schedule");
  for (const count of [1, 2]) {
    const listed = page.getByText(`Backups in the destination: ${count}`);
    for (let tries = 0; tries < 120 && !(await listed.count()); tries += 1) {
      await page.waitForTimeout(500);
      await page.reload();
    }
    await listed.waitFor();
    if (count === 1) await click(page, "Back up now");
  }
  await page.getByText("Set the schedule").first().click();
  assert.equal(await page.getByLabel("Keep the newest").inputValue(), "200");
  // A backup location that fails can't replace one that works.
  await click(page, "Remove the schedule");
  await page.getByText("Set the schedule").first().click();
  await page.getByLabel(/^Destination/).fill("s3://backups/strongroom");
  await page.getByLabel("Endpoint").fill("https://127.0.0.1:9");
  await page.getByLabel("Access key id of the store").fill("nobody");
  await page.getByLabel("Secret access key of the store").fill("canary-secret");
  await click(page, "Set the schedule");
  await sees(page, "The schedule is set, but its destination does not work");
  await sees(page, "s3://backups/strongroom");
  assert(!(await page.content()).includes("canary-secret"), "the page has the key of the store");
  await visit(page, "/console/cluster");
  assert.equal(strongroom(token, "backup", "schedule", "show").every_hours, 24);
  await page.getByText("Set the schedule").first().click();
  await click(page, "Remove the schedule");
  await sees(page, "The cluster creates no backups.");

  // Only the leader's own console can hand leadership over.
  let handed = 0;
  for (const node of nodes) {
    const other = await open();
    await signIn(other, token, node);
    await visit(other, "/console/cluster", node);
    const button = other.getByRole("button", { name: "Make another node the leader" });
    if (handed === 0 && (await button.count())) {
      await button.click();
      await sees(other, "Another node is the leader.");
      handed += 1;
    }
    await other.context().close();
  }
  assert.equal(handed, 1);
  const reason = page.getByText("handed over, because an administrator asked for it");
  // A node waits for the reason before it tells of the change.
  for (let loads = 0; loads < 20 && !(await reason.count()); loads += 1) {
    await page.waitForTimeout(500);
    await visit(page, "/console/cluster");
  }
  assert.ok(await reason.count());

  strongroom(token, "doctor", "accept", "machines", "--reason", "<b>one</b> machine");
  await visit(page, "/console/checklist");
  await sees(page, "so keys are lost with the nodes");
  await sees(page, "<b>one</b> machine");
  await page.context().close();
};

export const loseQuorum = async ({ token }) => {
  const [, second, third] = process.env.CONSOLE_PIDS.split(",").map(Number);
  const page = await open();
  await signIn(page, token);
  page.setDefaultTimeout(60_000);
  try {
    process.kill(third, "SIGSTOP");
    process.kill(second, "SIGSTOP");
    // Nobody reloads the overview.
    await page.getByRole("heading", { name: "The quorum is lost" }).waitFor();
    await check(page);
    await visit(page, "/console/cluster");
    assert.equal(await page.getByText("Start it, or repair the network").count(), 2);
    process.kill(second, "SIGCONT");
    await follow(page, "To the overview");
    await visit(page, "/console/cluster");
    assert.equal(await page.locator("tr", { hasText: "Down" }).getByText("unknown").count(), 1);
  } finally {
    for (const pid of [second, third]) process.kill(pid, "SIGCONT");
  }
  await page.context().close();
};
