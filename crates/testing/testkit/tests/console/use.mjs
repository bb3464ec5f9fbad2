// The use of keys: trying one, its charts, unused keys, and the events of a tenant.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { click, follow, open, picture, sees, signIn, strongroom, visit } from "./browser.mjs";

const create = (token, alias, ...flags) =>
  strongroom(token, "key", "create", "--alias", alias, ...flags).key_metadata.key_id;
const cells = (page, name) => page.locator("tbody tr", { hasText: name }).locator("td").allInnerTexts();
const TEXT = "\n</textarea><b>grüß</b>\ndich";

export const tryEncryption = async ({ token, user }) => {
  const page = await open();
  const id = create(token, "trial");
  await signIn(page, user);
  await visit(page, `/console/keys/${id}?tab=try`);
  await page.locator("[name=plaintext]").fill(TEXT);
  await page.locator("#make [name=context]").fill("tenant=a");
  await click(page, "Encrypt it");
  writeFileSync("tried", await page.locator("[name=encoded]").inputValue());
  const { plaintext } = strongroom(user, "decrypt", "--in", "tried", "--context", "tenant=a");
  assert.equal(Buffer.from(plaintext, "base64").toString(), TEXT);

  await page.locator("#read [name=context]").fill("tenant=b");
  await click(page, "Decrypt it");
  await sees(page, "not valid for this key and encryption context");
  await page.locator("#read [name=context]").fill("tenant=a");
  await click(page, "Decrypt it");
  assert.equal(await page.locator("#decrypted").textContent(), TEXT);
  await page.reload();
  assert(!(await page.content()).includes("dich"), "the node has kept the plaintext");

  // This user may see neither events nor last uses, and looking at keys causes no denial.
  const denials = () => strongroom(token, "audit", "list", "--kind", "denial", "--all").events.length;
  const before = denials();
  await follow(page, "Details");
  await follow(page, "Keys");
  assert((await cells(page, id)).includes("Unknown"));
  assert.equal(denials(), before);

  // A use that one may not see must not look like no use.
  for (const step of ["disable", "delete"]) {
    await visit(page, `/console/keys/${id}/${step}`);
    await sees(page, "The key may be in use.");
  }
  await page.context().close();
};

export const trySignatures = async ({ token, user }) => {
  const page = await open();
  await signIn(page, user);
  for (const [spec, usage, button] of [
    ["ECC_NIST_EDWARDS25519", "SIGN_VERIFY", "Sign it"],
    ["HMAC_256", "GENERATE_VERIFY_MAC", "Compute its MAC"],
  ]) {
    const id = create(token, spec.slice(0, 4), "--spec", spec, "--usage", usage);
    await visit(page, `/console/keys/${id}?tab=try`);
    await page.locator("#make [name=message]").fill(TEXT);
    await click(page, button);
    await click(page, "Verify it");
    await sees(page, "is valid.");
    await page.locator("#read [name=message]").fill("another");
    await click(page, "Verify it");
    await page.getByRole("alert").waitFor();
    assert.equal(await page.getByText("is valid.").count(), 0);
  }
  await page.context().close();
};

export const showUse = async ({ token, user }) => {
  const page = await open();
  await signIn(page, token);
  const id = create(token, "invoices");
  await visit(page, `/console/keys/${id}`);
  await sees(page, "There is no use");
  await follow(page, "Try the key");
  await sees(page, "You lack kms:Encrypt");
  await visit(page, `/console/keys/${id}/delete`);
  await sees(page, "No use of the key is known.");
  await visit(page, "/console/keys");
  assert.deepEqual((await cells(page, id)).slice(4, 6), ["None known", "Off"]);

  strongroom(token, "key", "enable-rotation", id);
  const billing = strongroom(token, "token", "create", "--user", "billing", "--role", "policy").token;
  strongroom(token, "grant", "create", id, "--user", "billing", "--operation", "GenerateDataKey");
  for (let round = 0; round < 30; round += 1) {
    const context = ["--context", `tenant=${round}`];
    writeFileSync("tried", strongroom(billing, "data-key", "--key-id", id, ...context).ciphertext_blob);
    if (round % 3 === 0) strongroom(user, "decrypt", "--in", "tried", ...context);
  }
  await follow(page, "Last used");
  const lastUses = await page.locator("tbody td:nth-child(5)").allInnerTexts();
  assert.equal(lastUses[0], "None known");
  assert.match(await page.locator("tbody tr").last().innerText(), /invoices.*Every 365 days/s);

  await follow(page, "invoices");
  await sees(page, /40 operations from .* to .* UTC, in all events/);
  const legend = await page.locator(".legend li").allInnerTexts();
  assert.deepEqual(legend, ["billing 30", "bob 10", "GenerateDataKey 30", "Decrypt 10"]);
  await picture(page, "use");

  const events = page.locator("#events tbody tr:has(a)");
  await follow(page, "bob");
  assert.equal(await events.count(), 10);
  await page.getByLabel("Encryption context").fill("tenant=3");
  for (const [address, count] of [["10.0.0.7", 0], ["127.0.0.1", 1]]) {
    await page.getByLabel("Address").fill(address);
    await click(page, "Search");
    assert.equal(await events.count(), count);
  }

  const size = page.viewportSize();
  await page.setViewportSize({ width: 375, height: 700 });
  for (const text of ["bob", "success"]) {
    const { x, width } = await events.getByText(text).boundingBox();
    assert(x >= 0 && x + width <= 375, `${text} is out of view on a phone`);
  }
  await page.setViewportSize(size);

  strongroom(token, "user", "create", "books-job", "--path", "/teams/books/");
  await follow(page, "Access");
  assert((await cells(page, "billing")).includes("invoices"));
  assert.equal((await cells(page, "books-job"))[0], "books");
  await page.context().close();
};
