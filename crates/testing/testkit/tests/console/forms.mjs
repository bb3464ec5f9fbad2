// Forms say what is so: they overwrite no change of others, alter no untouched field, and tell what a removal leaves.

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { check, click, follow, open, runParts, sees, signIn, snapshot, strongroom, visit } from "./browser.mjs";

const token = process.env.ADMINISTRATOR_TOKEN;
const run = (...args) => strongroom(token, ...args);
const folder = mkdtempSync("forms-");
let files = 0;

const policy = (...statements) => JSON.stringify({ Version: "2012-10-17", Statement: statements });
const allow = (Action) => ({ Effect: "Allow", Action, Resource: "*" });
const fileWith = (text) => {
  const path = join(folder, `${(files += 1)}.json`);
  writeFileSync(path, text);
  return path;
};
const createKey = (alias) => run("key", "create", "--alias", alias).key_metadata.key_id;

const signedIn = async (credential = token) => {
  const page = await open();
  await signIn(page, credential);
  return page;
};

// Returns the text of the notice about the last form, which must have this colour.
const notice = async (page, tone) => {
  const shown = page.locator("main > .notice:not([hidden])").first();
  const text = await shown.innerText();
  assert.equal(await shown.getAttribute("class"), `notice ${tone}`, text);
  return text;
};

// Adds a statement to the policy in a field.
const addStatement = async (field, statement) => {
  const document = JSON.parse(await field.inputValue());
  document.Statement = [document.Statement, statement].flat();
  await field.fill(JSON.stringify(document, null, 2));
};

const tellWhatARemovalLeaves = async () => {
  const key = createKey("invoices");
  run("policy", "put", "readers", fileWith(policy(allow("kms:Decrypt"))));
  run("token", "create", "--user", "dana", "--role", "policy");
  run("group", "create", "clerks");
  run("group", "add", "clerks", "dana");
  run("policy", "attach", "readers", "--group", "clerks");
  const grant = () => run("grant", "create", key, "--user", "dana", "--operation", "Decrypt");
  const page = await signedIn();

  grant();
  await visit(page, `/console/keys/${key}?tab=grants`);
  await click(page, "Revoke the grant of dana");
  assert.match(await notice(page, "warn"), /dana can still call Decrypt on the key invoices.*through the group clerks/);
  await snapshot(page, "removal");

  run("policy", "attach", "readers", "--user", "dana");
  await visit(page, "/console/access/users/dana");
  await click(page, "Detach readers");
  assert.match(await notice(page, "warn"), /still has the policy through the group clerks/);

  grant();
  await visit(page, "/console/access/policies/edit?name=readers");
  await page.getByLabel("Document").fill(policy(allow("kms:Encrypt")));
  await click(page, "Save and put in force");
  assert.match(await notice(page, "warn"), /dana can still call Decrypt.*grant/);

  run("policy", "put", "readers", fileWith(policy(allow("kms:Decrypt"))));
  await visit(page, "/console/access/groups/clerks");
  await click(page, "Remove dana");
  assert.match(await notice(page, "warn"), /dana can still call Decrypt.*grant/);

  // Nothing else gives her the key now.
  await visit(page, `/console/keys/${key}?tab=grants`);
  await click(page, "Revoke the grant of dana");
  assert.equal(await notice(page, "good"), "The grant is revoked.");

  run("access-key", "create", "dana");
  await visit(page, "/console/access/users/dana");
  await page.getByRole("button", { name: /^Revoke [0-9a-f]{8}-/ }).click();
  await sees(page, "The token is revoked");
  assert.match(await notice(page, "warn"), /dana can still call with an access key/);
  await page.getByText("Revoke everything").click();
  await click(page, "Revoke all credentials");
  await notice(page, "good");
};

const keepTheOtherAdministratorsDeny = async () => {
  const key = createKey("ledger");
  run("policy", "put", "shared", fileWith(policy(allow("kms:Encrypt"))));
  const trusting = (Effect, Sid) => ({ Sid, Effect, Principal: { AWS: run("whoami").arn }, Action: "sts:AssumeRole" });
  run("role", "create", "shared", "--trust", fileWith(policy(trusting("Allow", "First"))));
  const onKey = (Effect, Sid) => ({ Sid, Effect, Principal: { AWS: run("whoami").arn }, Action: "kms:Decrypt", Resource: "*" });
  const [one, other] = [await signedIn(), await signedIn()];
  for (const [path, label, button, statement, stored] of [
    ["/console/access/policies/edit?name=shared", "Document", "Save and put in force",
      (Effect, Sid) => ({ ...allow("kms:Decrypt"), Effect, Sid }), () => run("policy", "show", "shared")],
    [`/console/keys/${key}?tab=policy`, "Who may use and manage the key", "Put the policy in force",
      onKey, () => run("key", "policy", "show", key)],
    ["/console/access/roles/shared", "Trust policy", "Save", trusting, () => run("role", "show", "shared")],
  ]) {
    const save = async (page) => {
      await click(page, button);
      if (await page.getByText("save it again to accept them").count()) await click(page, button);
    };
    for (const page of [one, other]) await visit(page, path);
    await addStatement(one.getByLabel(label), statement("Deny", "TheDeny"));
    await save(one);
    await addStatement(other.getByLabel(label), statement("Allow", "Mine"));
    const typed = await other.getByLabel(label).inputValue();
    await save(other);
    assert.match(await notice(other, "bad"), /has changed since you opened it/);
    assert.match((await other.locator(".notice ins").allInnerTexts()).join(), /TheDeny/);
    assert.equal(await other.getByLabel(label).inputValue(), typed);
    assert.match(JSON.stringify(stored()), /TheDeny/);
    assert.doesNotMatch(JSON.stringify(stored()), /Mine/);
    await snapshot(other, "conflict");

    await addStatement(other.getByLabel(label), statement("Deny", "TheDeny"));
    await save(other);
    assert.match(JSON.stringify(stored()), /Mine.*TheDeny/);
  }
};

const keepOtherChangesOfAKey = async () => {
  const [key, second] = [createKey("tickets"), createKey("tickets-2")];
  const page = await signedIn();
  await visit(page, `/console/keys/${key}`);
  run("key", "update-description", key, "theirs");
  await page.getByLabel("What the key is for").fill("mine\nin two lines");
  await click(page, "Save the description");
  assert.match(await notice(page, "bad"), /has changed since you opened it[^]*\+theirs/);
  assert.equal(run("key", "show", key).key_metadata.description, "theirs");
  await click(page, "Save the description");
  assert.equal(run("key", "show", key).key_metadata.description, "mine\nin two lines");

  await visit(page, `/console/keys/${key}?tab=tags`);
  run("key", "tag", "set", key, "env=prod");
  await page.getByLabel("Name", { exact: true }).fill("env");
  await page.getByLabel("Value", { exact: true }).fill("test");
  await click(page, "Set the tag");
  assert.match(await notice(page, "bad"), /\+env=prod/);
  await click(page, "Set the tag");
  assert.deepEqual(run("key", "show", key).tags, [{ tag_key: "env", tag_value: "test" }]);
  run("key", "tag", "set", key, "env=live");
  await click(page, "Remove env");
  assert.match(await notice(page, "bad"), /\+env=live/);

  await visit(page, `/console/keys/${key}?tab=aliases`);
  run("alias", "update", "tickets", second);
  await click(page, "Delete alias/tickets");
  assert.match(await notice(page, "bad"), /was moved to the key/);
  assert.equal(run("key", "show", "tickets").key_metadata.key_id, second);
};

const leaveUntouchedFieldsAlone = async () => {
  const trust = (Sid) => fileWith(policy({ Sid, Effect: "Allow", Principal: { AWS: run("whoami").arn }, Action: "sts:AssumeRole" }));
  run("role", "create", "night", "--trust", trust("First"), "--max-session", "90m");
  const page = await signedIn();
  await visit(page, "/console/access/roles/night");
  assert.equal(await page.getByLabel("Longest session").inputValue(), "1h 30m");
  run("role", "update", "night", "--trust", trust("Second"));
  await page.getByLabel("Description").fill("Runs at night");
  await click(page, "Save");
  await notice(page, "good");
  let role = run("role", "show", "night");
  assert.deepEqual([role.max_session_seconds, role.description], [5400, "Runs at night"]);
  assert.match(JSON.stringify(role), /Second/);

  // After a conflict in one field, the others have their present values.
  run("role", "update", "night", "--description", "theirs", "--max-session", "2h");
  await page.getByLabel("Description").fill("mine");
  await click(page, "Save");
  await notice(page, "bad");
  await click(page, "Save");
  role = run("role", "show", "night");
  assert.deepEqual([role.max_session_seconds, role.description], [7200, "mine"]);

  run("backup", "schedule", "set", process.env.BACKUPS, "--every", "12h", "--keep", "5");
  await visit(page, "/console/cluster");
  run("backup", "schedule", "set", process.env.BACKUPS, "--every", "6h");
  await page.getByText("Set the schedule").first().click();
  await page.getByLabel("Keep the newest").fill("9");
  await click(page, "Set the schedule");
  const { every_hours: hours, keep } = run("backup", "schedule", "show");
  assert.deepEqual([hours, keep], [6, 9]);
};

const noteAnUnusableKey = async () => {
  const key = createKey("archive");
  run("user", "create", "reader");
  run("grant", "create", key, "--user", "reader", "--operation", "Decrypt");
  const page = await signedIn();
  const path = "/console/access/users/reader?simulate=archive&try=Decrypt";
  await visit(page, path);
  assert.doesNotMatch(await page.locator("#simulation").innerText(), /the key is/);
  run("key", "disable", key);
  await visit(page, path);
  await sees(page, "the key is disabled, so every call that uses it fails");
  await snapshot(page, "simulation");
  const { notes } = run("policy", "simulate", "reader", "kms:Decrypt", "--key-id", key);
  assert.match(notes[0], /the key is disabled/);
};

const endTheSessionOfALockedOutUser = async () => {
  const thief = await signedIn(run("token", "create", "--user", "mallory", "--role", "administrator").token);
  // The page that a form has led to is stored, and makes no call.
  await visit(thief, "/console/access/policies/edit");
  await click(thief, "Check and simulate");
  const page = await signedIn();
  await visit(page, "/console/access/users/mallory");
  await page.getByText("Lock this user out").click();
  await click(page, "Lock out");
  await thief.reload();
  await sees(thief, "Your credentials are no longer valid");
  await visit(thief, "/console/keys/new");
  assert.match(thief.url(), /sign-in/);

  await visit(page, "/console/access?users=locked");
  assert.deepEqual(await page.getByRole("rowheader").allInnerTexts(), ["mallory locked out"]);
  await page.getByLabel("Find").first().fill("");
  await page.getByLabel("Sort by").first().selectOption("Newest first");
  await click(page, "Search users");
  assert.equal(await page.getByRole("rowheader").first().innerText(), "mallory locked out");
  await snapshot(page, "users");
};

const showTheOperationsBeforeGranting = async () => {
  const key = createKey("orders");
  const page = await signedIn();
  await follow(page, "Access");
  await follow(page, "Give an application a key");
  await page.getByLabel(/^Key/).fill("odrers");
  await click(page, "Next");
  await page.getByRole("alert").waitFor();
  await page.getByLabel(/^Key/).fill("orders");
  await click(page, "Next");
  assert.equal(await page.getByRole("checkbox", { checked: true }).count(), 9);
  await snapshot(page, "allow");
  for (const box of await page.getByRole("checkbox").all()) await box.uncheck();
  await page.getByLabel("Encrypt", { exact: true }).check();
  await page.getByLabel("Name of the application").fill("checkout");
  await click(page, "Give access");
  assert.deepEqual(run("grant", "list", key).grants.map((grant) => grant.operations), [["Encrypt"]]);
};

const linkToAWaitingChange = async () => {
  const key = createKey("payroll");
  const tokenFile = join(folder, "eve.token");
  strongroom(run("token", "create", "--user", "eve", "--role", "administrator").token, "token", "renew", "--token-out", tokenFile);
  const eve = readFileSync(tokenFile, "utf8").trim();
  const newest = () => run("approval", "list").changes.sort((one, other) => other.created_ms - one.created_ms)[0].change_id;
  const withApproval = (...args) => {
    assert.throws(() => run(...args), /APPROVAL_REQUIRED/);
    strongroom(eve, "approval", "approve", newest());
    run(...args);
  };
  withApproval("approval", "rule", "on");
  const page = await signedIn();
  // Returns the id of the change that the page links to.
  const waits = async () => {
    assert.match(await notice(page, "warn"), /A second person must approve/);
    assert.equal(await page.locator(".notice.bad, .notice.good").count(), 0);
    const link = await page.getByRole("link", { name: "See the pending change" }).getAttribute("href");
    assert.equal(link, `/console/approvals/${newest()}`);
    return newest();
  };

  await visit(page, "/console/access/allow?key=payroll&user=payer");
  await click(page, "Give access");
  await waits();
  await snapshot(page, "waiting");
  await follow(page, "See the pending change");
  await sees(page, "payer");

  await visit(page, `/console/keys/${key}?tab=aliases`);
  await click(page, "Delete alias/payroll");
  await waits();

  // A change that is completed later does not overwrite what was approved in between.
  const label = "Who may use and manage the key";
  const statement = (Effect, Sid) => ({ Sid, Effect, Principal: { AWS: run("whoami").arn }, Action: "kms:Decrypt", Resource: "*" });
  await visit(page, `/console/keys/${key}?tab=policy`);
  const theirs = JSON.parse(await page.getByLabel(label).inputValue());
  await addStatement(page.getByLabel(label), statement("Allow", "Mine"));
  await click(page, "Put the policy in force");
  if (await page.getByText("save it again to accept them").count()) await click(page, "Put the policy in force");
  const change = await waits();
  strongroom(eve, "approval", "approve", change);
  withApproval("key", "policy", "put", key, fileWith(policy(...[theirs.Statement, statement("Deny", "TheDeny")].flat())));
  await visit(page, `/console/approvals/${change}`);
  await page.getByRole("button", { name: /^Complete/ }).click();
  await sees(page, "The key policy has changed meanwhile");
  await check(page);
  assert.match(JSON.stringify(run("key", "policy", "show", key)), /TheDeny/);
};

await runParts([
  tellWhatARemovalLeaves, keepTheOtherAdministratorsDeny, keepOtherChangesOfAKey, leaveUntouchedFieldsAlone,
  noteAnUnusableKey, endTheSessionOfALockedOutUser, showTheOperationsBeforeGranting, linkToAWaitingChange,
]);
