// Signing in, users and their rights, and changes that need a second person.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { check, click, follow, nodes, open, openTab, picture, sees, signIn, strongroom, visit } from "./browser.mjs";

export const signInAndOut = async ({ token }) => {
  const page = await open();
  await visit(page, "/console/keys?state=ENABLED");
  assert(page.url().includes("/console/sign-in"), page.url());
  await page.getByLabel("Token").fill("srt_wrong");
  await page.getByLabel("Token").press("Enter");
  await sees(page, "The cluster does not know these credentials.");
  await check(page);
  await page.getByLabel("Token").fill(token);
  await page.getByLabel("Token").press("Enter");
  await page.waitForURL("**/console/keys?state=ENABLED");
  assert(!(await page.content()).includes(token), "the page has the token");
  const [cookie] = await page.context().cookies();
  assert.deepEqual([cookie.httpOnly, cookie.secure, cookie.sameSite], [true, true, "Strict"]);
  // A form without the token of the session does nothing.
  const forged = await page.request.post(`https://${nodes[0]}/console/keys/services`, { form: { service: "forged" } });
  assert.equal(forged.status(), 400);
  await click(page, "Sign out");
  await visit(page, "/console/keys");
  assert(page.url().includes("/console/sign-in"), page.url());
  await page.context().close();
};

export const manageUsers = async ({ token, orders }) => {
  const page = await open();
  await signIn(page, token);
  await visit(page, "/console/access/policies/edit");
  await page.getByLabel("Name", { exact: true }).fill("shop");
  await page.getByLabel("Document").fill('{"Version": "2012-10-17", "Statement": 1}');
  await click(page, "Save and put in force");
  await page.getByRole("alert").waitFor();
  const Condition = { "ForAnyValue:StringEquals": { "kms:ResourceAliases": "alias/missing" } };
  await page.getByLabel("Document").fill(JSON.stringify({ Statement: { Effect: "Deny", Action: "kms:*", Resource: "*", Condition } }));
  await click(page, "Check and simulate");
  await sees(page, "this statement matches 0 of");
const statement = { Effect: "Allow", Action: ["kms:Encrypt", "kms:ListKeys", "strongroom:WhoAmI"], Resource: "*" };
  await page.getByLabel("Document").fill(JSON.stringify({ Version: "2012-10-17", Statement: statement }));
  await page.getByText("Simulate a request with this draft").click();
  await page.getByLabel("User").fill("ann");
  await page.getByLabel(/^Key/).fill("orders");
  await page.getByLabel("Encryption context").fill("tenant=a");
  await click(page, "Check and simulate");
  await page.getByRole("rowheader", { name: "kms:Encrypt", exact: true }).waitFor();
  assert.throws(() => strongroom(token, "policy", "show", "shop"), /POLICY_NOT_FOUND/);
  await click(page, "Save and put in force");
  await sees(page, "The policy shop is in force.");
  await check(page);

  await visit(page, "/console/access");
  await page.getByLabel("Name", { exact: true }).first().fill("shop-server");
  await click(page, "Create the user");
  await check(page);
  await page.locator("select[name=policy]").selectOption("shop");
  await click(page, "Attach");
  await sees(page, "The user has the policy.");
  await page.getByLabel("Key", { exact: true }).fill(orders);
  await click(page, "Simulate");
  const decision = (action) => page.locator("tr", { has: page.getByRole("rowheader", { name: action, exact: true }) });
  assert((await decision("kms:Encrypt").textContent()).includes("allowed"));
  assert((await decision("kms:Decrypt").textContent()).includes("denied"));
  await click(page, "Create an access key");
  const id = await page.locator("#new-id").textContent();
  const secret = await page.locator("#new-secret").textContent();
  await page.reload();
  assert.equal(strongroom(token, "access-key", "list", "shop-server").access_keys.length, 1);
  assert(!(await page.content()).includes(secret), "the secret is shown again");
  const who = strongroom(`${id}.${secret}`, "whoami");
  assert(JSON.stringify(who).includes("shop-server"), JSON.stringify(who));

  // The access key opens the console, too, on another node.
  const other = await open();
  await visit(other, "/console/", nodes[2]);
  await other.getByLabel("Access key id").fill(id);
  await other.getByLabel("Secret access key").fill(secret);
  await other.getByLabel("Secret access key").press("Enter");
  await other.waitForURL("**/console/");
  await visit(other, "/console/audit", nodes[2]);
  await sees(other, /not authorized|ACCESS_DENIED/);
  await click(page, `Deactivate ${id}`);
  await visit(other, "/console/keys", nodes[2]);
  assert(other.url().includes("/console/sign-in"), other.url());
  await other.context().close();
  await page.context().close();
};

export const manageGroupsAndRoles = async ({ token, orders }) => {
  const page = await open();
  await signIn(page, token);
  await visit(page, "/console/access");
  await page.getByLabel("Name", { exact: true }).last().fill("clerks+co");
  await click(page, "Create the group");
  await sees(page, "The group is created.");
  await check(page);
  await page.getByLabel("Policy").selectOption("shop");
  await click(page, "Attach");
  await sees(page, "All members have the rights of the policy.");
  const clerk = strongroom(token, "token", "create", "--user", "clerk", "--role", "policy").token;
  assert.throws(() => strongroom(clerk, "encrypt", "--key-id", orders, "--in", process.argv[1]), /ACCESS_DENIED/);
  await page.getByLabel("User", { exact: true }).fill("clerk");
  await click(page, "Add");
  await sees(page, "The user is in the group.");
  strongroom(clerk, "encrypt", "--key-id", orders, "--in", process.argv[1]);
  await click(page, "Remove clerk");
  await sees(page, "no longer in the group");
  assert.throws(() => strongroom(clerk, "encrypt", "--key-id", orders, "--in", process.argv[1]), /ACCESS_DENIED/);
  await click(page, "Detach shop");
  await sees(page, "The group no longer has the policy.");
  await page.getByText("Delete this group").click();
  await click(page, "Delete the group");
  await sees(page, "The group is deleted.");

  await follow(page, "Create a role");
  await page.getByLabel("Name", { exact: true }).fill("night-shift");
  const trust = page.getByLabel("Trust policy");
  const written = await trust.inputValue();
  await trust.fill("{");
  await click(page, "Create the role");
  await page.getByRole("alert").waitFor();
  await check(page);
  await trust.fill(written.replace("NAME", "clerk"));
  await click(page, "Create the role");
  await sees(page, "The role is created.");
  await check(page);
  await page.locator("select[name=policy]").selectOption("shop");
  await click(page, "Attach");
  await sees(page, "The role has the policy.");
  await page.getByLabel("Longest session").fill("4h");
  await click(page, "Save");
  await sees(page, "The role is changed.");
  const role = strongroom(token, "role", "show", "night-shift");
  assert.equal(role.max_session_seconds, 4 * 3600, JSON.stringify(role));
  await click(page, "End all sessions");
  await sees(page, "All sessions of the role have ended.");
  await click(page, "Detach shop");
  await sees(page, "The role no longer has the policy.");
  await page.getByText("Delete this role").click();
  await click(page, "Delete the role");
  await sees(page, "The role is deleted.");
  await page.context().close();
};

export const approveChange = async ({ token }) => {
  const given = strongroom(token, "token", "create", "--user", "eve", "--role", "administrator").token;
  // Nobody approves with a token that somebody else made.
  const file = join(mkdtempSync(join(tmpdir(), "console-")), "eve.token");
  strongroom(given, "token", "renew", "--token-out", file);
  const second = readFileSync(file, "utf8").trim();
  const [first, other] = [await open(), await open()];
  await signIn(first, token);
  await signIn(other, second, nodes[1]);
  // The rule itself needs a second person.
  assert.throws(() => strongroom(token, "approval", "rule", "on"), /APPROVAL_REQUIRED/);
  await follow(other, "Approvals");
  await click(other, "Approve: Require a second person for changes");
  await sees(other, "Approved.");
  strongroom(token, "approval", "rule", "on");
  await visit(first, "/console/access/policies/edit?name=shop");
  const document = first.getByLabel("Document");
  await document.fill((await document.inputValue()).replace("kms:Encrypt", "kms:Decrypt"));
  await click(first, "Save and put in force");
  await sees(first, "A second person must approve");
  await visit(other, "/console/", nodes[1]);
  await sees(other, "1 change waits for a second person.");
  await follow(other, "Approvals");
  assert.match(await other.locator("del").textContent(), /kms:Encrypt/);
  assert.match(await other.locator("ins").textContent(), /kms:Decrypt/);
  await picture(other, "approval");
  await click(other, "Approve: Set the policy shop");
  await sees(other, "Approved.");
  await follow(first, "Approvals");
  await click(first, "Complete: Set the policy shop");
  await sees(first, "The change is made.");
  assert.match(strongroom(token, "policy", "show", "shop").document, /kms:Decrypt/);
  // A command of several steps is one plan, whose steps the approver reads.
  assert.throws(() => strongroom(token, "team", "create", "planned"), /APPROVAL_REQUIRED/);
  await follow(other, "Approvals");
  await sees(other, "Step 3: Give the policy team.planned to planned-lead");
  await click(other, "Reject: Carry out a plan of 5 steps");
  await sees(other, "The change is rejected.");
  await first.context().close();
  await other.context().close();
};

// The program that the console shows works with nothing but the settings that it offers.
const runExample = async (page) => {
  const folder = mkdtempSync(join(tmpdir(), "console-"));
  const downloading = page.waitForEvent("download");
  await click(page, "Download the settings");
  const download = await downloading;
  await download.saveAs(join(folder, download.suggestedFilename()));

  await visit(page, "/console/keys/orders");
  await openTab(page, "Use it", "Examples");
  writeFileSync(join(folder, "records.py"), await page.locator("[id='example-records.py']").textContent());
  const script = ". ./strongroom-env.sh && echo hello | python3 records.py encrypt acme";
  const env = { PATH: process.env.PATH_WITH_BOTO3, AWS_EC2_METADATA_DISABLED: "true" };
  assert(JSON.parse(execFileSync("/bin/sh", ["-c", script], { cwd: folder, env })).data_key);
};

// One application gets one key, is denied something, gets that, too, and loses its credentials.
export const giveAndRevoke = async ({ token, orders }) => {
  const page = await open();
  await signIn(page, token);
  await visit(page, "/console/keys/orders");
  await follow(page, "Give it to an application");
  await page.getByLabel("Name of the application").fill("checkout");
  await page.getByLabel("Decrypt", { exact: true }).uncheck();
  await click(page, "Give access");
  const application = await page.locator("#new-token").textContent();
  await runExample(page);
  const blob = join(mkdtempSync(join(tmpdir(), "console-")), "blob");
  writeFileSync(`${blob}.txt`, "text");
  strongroom(application, "encrypt", "--key-id", "orders", "--in", `${blob}.txt`, "--out", blob);
  assert.throws(() => strongroom(application, "decrypt", "--in", blob), /ACCESS_DENIED/);

  await follow(page, "Audit");
  await follow(page, "Denied requests");
  await follow(page, "Why, and how to allow it");
  await sees(page, "allows it");
  await click(page, "Allow it");
  await sees(page, "checkout has the grant.");
  strongroom(application, "decrypt", "--in", blob);

  await follow(page, "Permissions");
  // Ann is an administrator, so she can give herself the key in one step.
  const users = await page.getByRole("rowheader").allTextContents();
  assert.deepEqual(users.map((it) => it.replace("has no credential that works", " (none)")), ["ann", "bob", "checkout", "shop-server (none)"]);
  await picture(page, "users");

  await follow(page, "Activity");
  await follow(page, "Who decrypted with it yesterday");
  await sees(page, "There are no events.");
  await page.getByLabel("When").selectOption("Last hour");
  await click(page, "Search");
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("button", { name: "Download CSV" }).click()]);
  const lines = readFileSync(await download.path(), "utf8").trim().split("\r\n").slice(1);
  assert(lines.length === 2 && lines.every((line) => line.includes('"checkout"') && line.includes(orders)), lines.join());

  await visit(page, "/console/access/users/checkout");
  await click(page, "Create a token");
  const further = await page.locator("#new-token").textContent();
  await follow(page, "Done");
  await click(page, `Revoke ${strongroom(further, "whoami").token_id}`);
  assert.throws(() => strongroom(further, "whoami"), /UNAUTHENTICATED/);
  await page.getByText("Revoke everything").click();
  await click(page, "Revoke all credentials");
  assert.throws(() => strongroom(application, "whoami"), /UNAUTHENTICATED/);
  await page.getByText("Lock this user out").click();
  await click(page, "Lock out");
  await sees(page, "The user is locked out");
  await page.locator("#changes").getByText("locked out the user").waitFor();
  await click(page, "Show the exposure");
  await page.getByText("No command is left to run.").waitFor();
  await visit(page, "/console/changes");
  // These changes created the user, so undoing them must not let him back in.
  assert.doesNotMatch(await page.locator("#undo").textContent(), /user unlock checkout/);
  await page.locator("#undo").getByText("strongroom key disable").waitFor();
  await page.context().close();
};

export const resumeForm = async ({ token }) => {
  const page = await open();
  // The link of `strongroom dev`.
  await page.goto(`https://${nodes[0]}/console/sign-in#token=${token}`);
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  await visit(page, "/console/keys/orders");
  await page.getByLabel("What the key is for").fill("Typed before the session ended");
  await page.context().clearCookies();
  await click(page, "Save the description");
  await sees(page, "your input is kept");
  await page.getByLabel("Token").fill(token);
  await page.getByLabel("Token").press("Enter");
  await sees(page, "Your form was not sent yet");
  await check(page);
  await click(page, "Send it");
  assert.equal(strongroom(token, "key", "show", "orders").key_metadata.description, "Typed before the session ended");
  await page.context().close();
};
