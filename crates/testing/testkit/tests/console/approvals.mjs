// Approvals and plans, and how the list of changes tells of them.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { click, follow, open, runParts, sees, signIn, snapshot, strongroom, visit } from "./browser.mjs";

const root = process.env.ADMINISTRATOR_TOKEN;
const browserOf = async (token) => {
  const page = await open();
  await signIn(page, token);
  return page;
};
// Nobody approves with a token that somebody else made.
const administrator = (name) => {
  const given = strongroom(root, "token", "create", "--user", name, "--role", "administrator").token;
  strongroom(given, "token", "renew", "--token-out", `${name}.token`);
  return readFileSync(`${name}.token`, "utf8").trim();
};
const pending = () => strongroom(root, "approval", "list").changes;
// Runs a command that needs approval, and returns the id of its request.
const request = (line) => {
  assert.throws(() => strongroom(root, ...line.split(" ")), /APPROVAL_REQUIRED/);
  return pending().at(-1).change_id;
};

const [eve, max] = [administrator("eve"), administrator("max")];
const key = strongroom(root, "key", "create", "--alias", "orders").key_metadata.key_id;
for (const name of ["bob", "carl"]) strongroom(root, "user", "create", name);
strongroom(eve, "approval", "approve", request("approval rule on"));
strongroom(root, "approval", "rule", "on");

const changeWaitsAgainAfterLockOut = async () => {
  const id = request("policy attach strongroom/KeyUser --user bob");
  const title = "Give the policy strongroom/KeyUser to bob";
  strongroom(eve, "approval", "approve", id);
  const [author, approver] = [await browserOf(root), await browserOf(max)];
  await visit(author, `/console/approvals/${id}`);
  strongroom(max, "lock-out", "eve");
  await click(author, `Complete: ${title}`);
  await sees(author, "This change waits for another administrator's approval.");
  assert.equal(await author.getByText("Approved by").count(), 0);
  assert.equal(pending()[0].approved_by, "");

  await visit(approver, `/console/approvals/${id}`);
  await click(approver, `Approve: ${title}`);
  await visit(author, `/console/approvals/${id}`);
  await sees(author, "Approved by max");
  await click(author, `Complete: ${title}`);
  assert.match(JSON.stringify(strongroom(root, "user", "show", "bob")), /strongroom\/KeyUser/);
  await visit(author, `/console/approvals/${id}`);
  await follow(author, "See what became of it");
  await sees(author, "root did AttachPolicy, approved by max");
};

const planIsReadApprovedAndCompleted = async () => {
  const id = request("team create shop");
  const { steps } = pending()[0];
  const title = `Carry out a plan of ${steps.length} steps`;
  const [author, approver] = [await browserOf(root), await browserOf(max)];
  // A search also looks into the steps.
  await visit(approver, "/console/approvals?changes=shop-lead");
  await follow(approver, id);
  assert.equal(await approver.getByRole("heading", { name: /^Step \d+: / }).count(), steps.length);
  await snapshot(approver, "plan");
  await click(approver, `Approve: ${title}`);
  await visit(author, `/console/approvals/${id}`);
  await click(author, `Complete: ${title}`);
  // The last step creates the lead's token, which is shown once.
  const token = await author.locator("#new-token").textContent();
  assert.match(strongroom(token.trim(), "whoami").arn, /shop-lead$/);
  assert.deepEqual(pending(), []);
};

const changesReadLikeSentences = async () => {
  strongroom(root, "key", "disable", "orders");
  strongroom(max, "approval", "reject", request("user delete carl"));
  const id = request("key enable orders");
  const page = await browserOf(root);
  await follow(page, "Changes");
  await snapshot(page, "changes");
  const rows = page.locator(".changes > li");
  const texts = (await rows.allInnerTexts()).map((text) => text.replace(/ \S+ \S+ UTC/, "").replaceAll("\n", " | "));
  assert.deepEqual(texts.slice(0, 4), [
    `root asked for EnableKey | it takes effect once it is approved and completed: Enable the key orders (${key})`,
    "max rejected the request of root for DeleteUser",
    "root asked for DeleteUser | the request no longer waits",
    'root did DisableKey | changed the state of the key orders from "Enabled" to "Disabled"',
  ]);
  assert(texts.includes("root did AttachPolicy, approved by max | attached the policy strongroom/KeyUser to the user bob"), texts.join("\n"));
  assert.equal(await rows.first().getByRole("link").last().getAttribute("href"), `/console/approvals/${id}`);

  // Every link leads to the page of what it names.
  const links = await page.locator(".changes a").evaluateAll((all) => all.map((link) => [link.href, link.textContent]));
  assert(links.some(([href, name]) => href.endsWith(`/keys/${key}`) && name === "orders"));
  for (const [href, name] of new Map(links)) {
    const response = await page.request.get(href);
    assert(response.ok() && (await response.text()).includes(name), href);
  }
  // The list of one approver lacks the requests, and still says what they were.
  await visit(page, "/console/changes?by=max");
  await sees(page, "max approved the request of root for a plan");
};

await runParts([changeWaitsAgainAfterLockOut, planIsReadApprovedAndCompleted, changesReadLikeSentences]);
