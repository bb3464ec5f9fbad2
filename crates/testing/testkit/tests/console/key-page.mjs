// A key's page: the way into and out of each state, signatures that OpenSSL verifies, and results that are in view.

import assert from "node:assert/strict";
import { execFileSync, execSync, spawnSync } from "node:child_process";
import { randomBytes, verify } from "node:crypto";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { check, click, follow, nodes, open, runParts, sees, signIn, snapshot, strongroom, visit } from "./browser.mjs";
import { HOME_REGION, download, enterRegion, setClock, startEmulator, until } from "./emulator.mjs";

const OTHER_REGION = "eu-west-1";
const PHONE = { viewport: { width: 390, height: 700 } };
const { kms, token } = await startEmulator({ regions: [OTHER_REGION], movesTimers: true });

const create = async (request = {}) => (await kms("CreateKey", request)).KeyMetadata.KeyId;
const describe = (id) => strongroom(token, "key", "show", id).key_metadata;
const signedIn = async (options) => {
  const page = await open(undefined, options);
  await signIn(page, token);
  return page;
};
// Everything that the page offers to change, apart from searching and copying.
const actions = async (page) =>
  (await page.locator("main :is(a.button, form[method=post] button)").allInnerTexts()).map((text) => text.trim());
const assertInView = async (page, locator) => {
  await page.waitForFunction((element) => {
    const { top, left, right } = element.getBoundingClientRect();
    return top >= 0 && top + 20 <= innerHeight && left >= 0 && right <= innerWidth;
  }, await locator.elementHandle());
};
// Unlike `click`, this does not resize the window afterwards.
const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

const offerWhatTheStateAllows = async () => {
  const page = await signedIn();
  const id = await create();
  const offered = async (tab) => {
    await visit(page, `/console/keys/${id}?tab=${tab}`);
    return actions(page);
  };
  const enabled = ["Give it to an application", "Disable", "Schedule deletion"];
  assert.deepEqual(await offered("versions"), [...enabled, "Rotate automatically", "Rotate now"]);

  await kms("DisableKey", { KeyId: id });
  for (const tab of ["versions", "try", "use", "grants"]) {
    assert.deepEqual(await offered(tab), ["Enable", "Schedule deletion"], tab);
  }
  await offered("try");
  await sees(page, `The key ${id} is disabled.`);

  await kms("ScheduleKeyDeletion", { KeyId: id });
  for (const tab of ["configuration", "aliases", "tags", "versions", "try"]) {
    assert.deepEqual(await offered(tab), ["Cancel the deletion"], tab);
  }
  await visit(page, `/console/keys/${id}/disable`);
  assert.deepEqual(await actions(page), []);
  await follow(page, "Back to the key");
  await click(page, "Cancel the deletion");
  await click(page, "Enable");
  assert.equal(describe(id).key_state, "Enabled");

  // A key pair has no versions, and its public key can't be read while it is disabled.
  const pair = await create({ KeySpec: "ECC_NIST_P256", KeyUsage: "SIGN_VERIFY" });
  await kms("DisableKey", { KeyId: pair });
  for (const tab of ["versions", "public-key"]) {
    await visit(page, `/console/keys/${pair}?tab=${tab}`);
    await page.getByRole("heading", { name: "Configuration" }).waitFor();
  }

  const service = strongroom(token, "key", "service", "ledger").key_metadata.key_id;
  await visit(page, `/console/keys/${service}?tab=versions`);
  assert.deepEqual(await actions(page), ["Rotate now"]);
  await click(page, "Rotate now");
  await follow(page, "Retire version 1");
  await click(page, "Retire version 1");
  assert.equal(describe(service).min_decryption_version, 2);
};

const retireAndBringBack = async () => {
  const page = await signedIn();
  const id = await create();
  const { CiphertextBlob } = await kms("Encrypt", { KeyId: id, Plaintext: "aGk=" });
  for (let round = 0; round < 3; round += 1) await kms("RotateKeyOnDemand", { KeyId: id });
  await visit(page, `/console/keys/${id}?tab=versions`);
  assert.equal(await page.getByRole("link", { name: "Retire version 4" }).count(), 0);
  await follow(page, "Retire version 2");
  await sees(page, "A version was used in the last 30 days.");
  await snapshot(page, "retire");
  await click(page, "Retire versions 1 to 2");
  await sees(page, "The key no longer decrypts with versions 1 to 2.");
  await snapshot(page, "versions");
  await assert.rejects(kms("Decrypt", { CiphertextBlob }), /retired/);
  await follow(page, "Bring back version 1");
  await click(page, "Bring back versions 1 to 2");
  assert.equal((await kms("Decrypt", { CiphertextBlob })).Plaintext, "aGk=");

  // A page that was open while somebody retired more must not bring those versions back.
  await follow(page, "Retire version 1");
  strongroom(token, "key", "retire-versions", id);
  await click(page, "Retire version 1");
  await sees(page, "The retired versions have changed");
  assert.equal(describe(id).min_decryption_version, 4);

  await kms("EnableKeyRotation", { KeyId: id, RotationPeriodInDays: 90 });
  await click(page, "Rotate automatically");
  await sees(page, "The rotation has changed since you opened it");
  await sees(page, "Every 90 days");
  await click(page, "Rotate automatically");
  await sees(page, "Every 365 days");
};

const importFile = async (page, buffer, outcome) => {
  await page.getByLabel("File with the material").setInputFiles({ name: "material.bin", mimeType: "application/octet-stream", buffer });
  await press(page, "Import the material");
  await sees(page, outcome);
  await page.waitForLoadState();
  await check(page);
};

const manageImportedMaterial = async () => {
  const page = await signedIn();
  const id = await create({ Origin: "EXTERNAL" });
  const [first, second] = [randomBytes(32), randomBytes(32)];
  await visit(page, `/console/keys/${id}?tab=versions`);
  assert.deepEqual(await actions(page), ["Import material", "Schedule deletion", "Import the first material"]);
  await follow(page, "Import material");
  await click(page, "Get a wrapping key");
  const expiry = page.getByLabel("Expires");
  const day = await expiry.getAttribute("max");
  await expiry.fill(day);
  const widths = await expiry.evaluate((field) => {
    const shown = field.offsetWidth;
    field.style.width = "max-content";
    return [shown, field.offsetWidth];
  });
  assert(widths[0] >= widths[1], `the date needs ${widths[1]} pixels, and has ${widths[0]}`);
  await importFile(page, first, "The key has the material, and can be used.");
  assert(!(await actions(page)).some((action) => action.startsWith("Rotate")));

  // Importing it again keeps the expiry, unless that is changed.
  const expires = describe(id).valid_to_ms;
  await follow(page, "Import it again");
  await click(page, "Get a wrapping key");
  await importFile(page, first, "The key has the material");
  assert.equal(describe(id).valid_to_ms, expires);

  await follow(page, "Import new material");
  await click(page, "Get a wrapping key");
  await importFile(page, second, "after you rotate the key");
  await snapshot(page, "imported");
  await click(page, "Rotate now");
  assert.equal(describe(id).current_version, 2);

  await follow(page, "Delete material of version 1");
  await click(page, "Delete the material");
  await sees(page, "The key works again after you import the same material.");
  assert.match(await page.locator("#deletions").innerText(), /The material of version 1/);
  await kms("ScheduleKeyDeletion", { KeyId: id });
  await page.reload();
  await click(page, "Cancel the deletion");
  await sees(page, "Import its material to use it again.");
  await follow(page, "Import material");
  await click(page, "Get a wrapping key");
  await importFile(page, first, "and can be used");

  // Other kinds of keys have one material, and no list of versions.
  const mac = await create({ Origin: "EXTERNAL", KeySpec: "HMAC_256", KeyUsage: "GENERATE_VERIFY_MAC" });
  writeFileSync("material.bin", first);
  strongroom(token, "key", "import", mac, "material.bin");
  await visit(page, `/console/keys/${mac}`);
  await follow(page, "Key material");
  await follow(page, "Delete the material");
  await click(page, "Delete the material");
  assert.equal(describe(mac).key_state, "PendingImport");
};

const nameTheCommandsOfRegions = async () => {
  const page = await signedIn();
  const id = await create({ MultiRegion: true });
  const runShown = async (subcommand, region) => {
    const command = await page.locator("#regions code", { hasText: subcommand }).innerText();
    strongroom(enterRegion(HOME_REGION), ...command.replace("REGION", region).split(" ").slice(1));
  };
  await visit(page, `/console/keys/${id}`);
  await runShown("replicate", OTHER_REGION);
  await visit(page, `/console/keys/${id}`);
  assert(!(await actions(page)).includes("Schedule deletion"));
  await sees(page, /has replicas/);
  await page.locator("#regions").screenshot({ path: "regions.png" });

  await signIn(page, enterRegion(OTHER_REGION));
  await visit(page, `/console/keys/${id}?tab=versions`);
  assert.deepEqual(await actions(page), ["Give it to an application", "Disable", "Schedule deletion"]);
  await sees(page, `call ${HOME_REGION}`);
  await follow(page, "Details");
  await runShown("set-primary-region");
  await until("the replica is the primary key", async () => {
    await page.reload();
    return page.locator("#regions code", { hasText: "replicate" }).count();
  });
};

const verifySignaturesWithOpenssl = async () => {
  const page = await signedIn();
  const hasMlDsa = execFileSync("openssl", ["list", "-signature-algorithms"]).includes("ML-DSA");
  const curves = ["NIST_P256", "NIST_P384", "NIST_P521", "SECG_P256K1", "NIST_EDWARDS25519"].map((curve) => `ECC_${curve}`);
  const verified = new Set();
  for (const spec of ["RSA_2048", ...curves, "ML_DSA_44"]) {
    await visit(page, `/console/keys/${await create({ KeySpec: spec, KeyUsage: "SIGN_VERIFY" })}?tab=try`);
    for (const algorithm of await page.locator("#make option").allInnerTexts()) {
      await page.locator("#make [name=message]").fill(`\n${algorithm}\ngrüß dich`);
      await page.locator("#make select").selectOption(algorithm);
      await click(page, "Sign it");
      const [signature, message, key] = [
        await download(page, "Download the signature"),
        await download(page, "Download the message"),
        await download(page, "Download the public key"),
      ];
      const command = await page.locator("#verify-command").innerText();
      if (spec.startsWith("ML_DSA") && !hasMlDsa) {
        console.log("This OpenSSL is older than 3.5, so the one in Node.js verifies ML-DSA's files.");
        assert(verify(null, readFileSync(message), readFileSync(key), readFileSync(signature)));
      } else {
        assert.match(execSync(command).toString(), /Verified (OK|Successfully)/, algorithm);
        appendFileSync(message, "!");
        assert.equal(spawnSync(command, { shell: true }).status, 1, algorithm);
      }
      verified.add(algorithm);
    }
    if (spec === "RSA_2048") await snapshot(page, "signature");
  }
  assert.equal(verified.size, 11);
};

const showResultsOnAPhone = async () => {
  const page = await signedIn(PHONE);
  const id = await create({ Description: "Orders of the shop" });
  await kms("CreateAlias", { AliasName: "alias/shop/orders", TargetKeyId: id });
  await visit(page, `/console/keys/${id}?tab=use`);
  await assertInView(page, page.getByRole("link", { name: "Examples" }));
  await snapshot(page, "phone-key");
  await press(page, "Generate a data key");
  await assertInView(page, page.locator("#data-key"));
  await snapshot(page, "phone-data-key");

  await follow(page, "Try it");
  await page.locator("[name=plaintext]").fill("hello");
  await press(page, "Encrypt it");
  await assertInView(page, page.locator("#made"));
  await press(page, "Decrypt it");
  await assertInView(page, page.locator("#decrypted"));

  await visit(page, `/console/keys/${id}?tab=policy`);
  await page.getByText("Simulate a request with this draft").click();
  await page.getByLabel(/^User/).fill("strongroom-aws");
  await press(page, "Check and simulate");
  await assertInView(page, page.locator("[data-result]").last());

  // The address of a list's search has an anchor, which the next form inherits.
  await kms("RotateKeyOnDemand", { KeyId: id });
  await visit(page, `/console/keys/${id}?tab=versions#versions`);
  await press(page, "Rotate now");
  await assertInView(page, page.getByText("The key has a new version."));
  const retire = page.getByRole("link", { name: "Retire version 1" });
  await retire.evaluate((link) => scrollBy(0, link.getBoundingClientRect().top - 300));
  await assertInView(page, retire);
  await snapshot(page, "phone-versions");

  // A script's complaint about a form at the end of a long page.
  await visit(page, `/console/keys/${await create({ Origin: "EXTERNAL" })}/import`);
  await click(page, "Get a wrapping key");
  await importFile(page, Buffer.alloc(100_000), "too large");
  await press(page, "Import the material");
  await assertInView(page, page.getByText("too large"));
  await snapshot(page, "phone-import");

  await page.goto(`https://${nodes[0]}/console/keys?search=shop/`);
  await assertInView(page, page.getByRole("link", { name: "shop/orders" }));
  await assertInView(page, page.locator("td[data-label='Last used']"));
  await snapshot(page, "phone-keys");

  // Filters that are in use stay open, and fill the screen.
  await page.goto(`https://${nodes[0]}/console/audit?key=${id}`);
  await assertInView(page, page.locator("#events tbody tr").first());
};

// This moves the clocks, so it comes last.
const askWhoItIs = async () => {
  const page = await signedIn();
  const id = await create();
  await visit(page, `/console/keys/${id}/delete`);
  await page.getByRole("checkbox").check();
  setClock(6 * 60);
  await click(page, "Schedule the deletion");
  await sees(page, `You are about to schedule the deletion of the key ${id} in 30 days.`);
  await snapshot(page, "is-it-you");
  assert.equal(describe(id).key_state, "Enabled");
  const file = await page.locator(".help code").last().innerText();
  await page.getByLabel("Your token").fill(readFileSync(`emulator/${HOME_REGION}/${file}`, "utf8").trim());
  await click(page, "Go on");
  assert.equal(describe(id).key_state, "PendingDeletion");
};

await runParts([
  offerWhatTheStateAllows, retireAndBringBack, manageImportedMaterial, nameTheCommandsOfRegions,
  verifySignaturesWithOpenssl, showResultsOnAPhone, askWhoItIs,
]);
