// The table of 1,200 keys: searches, orders and CSV over all of them. Deleted keys and their certificates.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { click, follow, nodes, open, runParts, sees, signIn, snapshot, strongroom, visit } from "./browser.mjs";
import { download, setClock, startEmulator, until } from "./emulator.mjs";

const DAY_SECONDS = 86_400;
const { kms, token } = await startEmulator();

const create = async (tags, request = {}) => {
  const Tags = Object.entries(tags).map(([TagKey, TagValue]) => ({ TagKey, TagValue }));
  return (await kms("CreateKey", { Tags, ...request })).KeyMetadata.KeyId;
};
const name = (id, alias) => kms("CreateAlias", { AliasName: `alias/${alias}`, TargetKeyId: id });
const forEachAtOnce = (items, task) => {
  const queue = items.values();
  return Promise.all(Array.from({ length: 32 }, async () => { for (const item of queue) await task(item); }));
};
const shell = (command) => {
  const env = { ...process.env, STRONGROOM_ADDRESS: nodes[0], STRONGROOM_TOKEN: token };
  return execSync(command.replace(/^strongroom/, process.env.STRONGROOM_BIN), { env, stdio: "pipe", maxBuffer: 1 << 24 }).toString();
};
const signedIn = async () => {
  const page = await open();
  await signIn(page, token);
  return page;
};
const listed = (page) => page.locator("tbody code").allInnerTexts();

// Two keys are deleted, which takes nine days.
const [acme, other] = [await create({ tenant: "acme" }), await create({ tenant: "other" })];
await name(acme, "tenants/acme");
for (const KeyId of [acme, other]) await kms("ScheduleKeyDeletion", { KeyId, PendingWindowInDays: 7 });
const shown = (id) => strongroom(token, "key", "show", id);
const planned = shown(other).key_metadata.deletion_date_ms;
setClock(8 * DAY_SECONDS);
await until("both deletions are announced", () => [acme, other].every((id) => shown(id).key_metadata.deletion_date_ms > planned));
setClock(9 * DAY_SECONDS + 600);

const keys = [];
await forEachAtOnce([...Array(1200).keys()], async (number) => {
  const tags = { env: number % 100 === 0 ? "prod" : "test", team: number % 200 === 0 ? "shop" : "books" };
  keys[number] = await create(tags);
  if (number % 300 === 0 || number === 1) await name(keys[number], `shop/${number}`);
});
const unused = new Set(keys.filter((_, number) => number % 39 === 0));
await forEachAtOnce(keys.filter((id) => !unused.has(id)), (KeyId) => kms("Encrypt", { KeyId, Plaintext: "aGk=" }));

const combineSearchTerms = async () => {
  const page = await signedIn();
  for (const [search, step] of [["tag:env=prod tag:team=shop", 200], ["shop/ tag:env=prod", 300], ["alias=shop/600 state=Enabled", 0]]) {
    await visit(page, "/console/keys");
    await page.getByLabel("Search").fill(search);
    await click(page, "Search");
    const expected = step ? keys.filter((_, number) => number % step === 0) : [keys[600]];
    assert.deepEqual(new Set(await listed(page)), new Set(expected), search);
    const command = await page.locator(".help code").last().innerText();
    assert.deepEqual(new Set(JSON.parse(shell(`${command} --json`)).keys.map((key) => key.key_id)), new Set(expected));
  }
};

const sortAllKeys = async () => {
  const page = await signedIn();
  assert.equal(unused.size, 31);
  await visit(page, "/console/keys?search=tag:env");
  await follow(page, "Last used");
  assert.deepEqual(new Set((await listed(page)).slice(0, 31)), unused);

  // These are made within one minute, and their ids are in no order.
  const newest = [];
  for (let round = 0; round < 8; round += 1) newest.unshift(await create({ env: "new" }));
  await follow(page, "Created");
  await follow(page, "Created");
  assert.deepEqual((await listed(page)).slice(0, 8), newest);
  const firstPage = await listed(page);
  await follow(page, "Next page");
  assert.equal(new Set([...firstPage, ...await listed(page)]).size, 100);
};

const exportTheInventory = async () => {
  const page = await signedIn();
  await create({ env: "test" }, { Description: "=1+1" });
  await visit(page, "/console/keys?search=tag:env%3Dtest");
  await snapshot(page, "keys");
  const text = readFileSync(await download(page, "Download as CSV"), "utf8");
  // The ages differ, because only the emulator's clock has moved.
  const withoutAges = (csv) => csv.replaceAll(/(Z",)"\d+"/g, "$1").split("\r\n");
  assert.deepEqual(withoutAges(text), withoutAges(shell("strongroom key list --csv --filter tag:env=test")));
  assert.equal(text.trimEnd().split("\r\n").length, 1 + 1188 + 1);
  assert(text.includes(`"'=1+1"`));

  page.context().expectedMessage = /status of 400/;
  const refused = await page.goto(`https://${nodes[0]}/console/keys.csv?search=unused%3Dsoon`);
  assert.equal(refused.status(), 400);
};

const certifyDeletedKeys = async () => {
  await until("both keys are destroyed", () => [acme, other].every((id) => shown(id).deletions[0]?.destroyed_ms));
  await until("the certificate is ready", () => {
    try { return shell(`strongroom key destruction-certificate ${acme}`); } catch { return false; }
  });
  const page = await signedIn();
  await follow(page, "Keys");
  await follow(page, "Deleted keys");
  assert.deepEqual(new Set(await listed(page)), new Set([acme, other]));
  await snapshot(page, "deleted-keys");
  await page.getByLabel("Search").fill("state=Disabled");
  await click(page, "Search");
  await page.getByRole("alert").waitFor();
  await page.getByLabel("Search").fill("tenants/ tag:tenant=acme");
  await click(page, "Search");
  assert.deepEqual(await listed(page), [acme]);
  const csv = readFileSync(await download(page, "Download as CSV"), "utf8");
  assert.equal(csv, shell("strongroom key list --deleted --csv --filter tag:tenant=acme"));

  // A bookmark of any of the key's tabs leads to its record.
  await visit(page, `/console/keys/${acme}?tab=grants`);
  await page.getByRole("heading", { name: "tenants/acme" }).waitFor();
  await sees(page, "Destroyed");
  await sees(page, "tenant=acme");
  await snapshot(page, "deleted-key");
  const certificate = await download(page, "Download the certificate");
  writeFileSync("audit.pub", shell("strongroom audit key"));
  const command = await page.locator("#deletions code", { hasText: "audit verify" }).innerText();
  assert(shell(command.replace("FILE", certificate)).includes(acme));

  await visit(page, `/console/keys/${keys[0]}/certificate`);
  await page.getByRole("alert").waitFor();
};

await runParts([combineSearchTerms, sortAllKeys, exportTheInventory, certifyDeletedKeys]);
