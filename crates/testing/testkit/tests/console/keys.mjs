// Keys: the guided steps, and what a key's page does.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { check, click, follow, nodes, open, openTab, picture, sees, signIn, snapshot, strongroom, visit } from "./browser.mjs";

const idOf = (page) => new URL(page.url()).pathname.split("/")[3];
const describe = (token, id) => strongroom(token, "key", "describe", id);

export const createKeys = async (cluster) => {
  const page = await open();
  await signIn(page, cluster.token);
  await follow(page, "Keys");
  await follow(page, "Create the first key");
  await page.getByRole("radio", { name: "SYMMETRIC_DEFAULT" }).check();
  await click(page, "Next");
  await check(page);
  await page.getByLabel("Alias").fill("orders");
  await page.getByLabel("Description").fill("Orders of the shop");
  await page.getByLabel("Name", { exact: true }).first().fill("env");
  await page.getByLabel("Value", { exact: true }).first().fill("prod");
  await click(page, "Next");
  await check(page);
  await page.getByRole("checkbox", { name: "ann" }).check();
  await click(page, "Next");
  // Back and forth loses nothing.
  await click(page, "Back");
  assert(await page.getByRole("checkbox", { name: "ann" }).isChecked());
  await click(page, "Next");
  await click(page, "Next");
  await check(page);
  const policy = JSON.parse(await page.getByLabel("Key policy").inputValue());
  assert.equal(policy.Statement[1].Sid, "Allow access for Key Administrators");
  await click(page, "Create the key");
  await sees(page, "The key is created.");
  await check(page);
  cluster.orders = idOf(page);
  const { key_metadata: key, aliases, tags } = describe(cluster.token, cluster.orders);
  assert.equal(key.description, "Orders of the shop");
  assert.equal(key.key_state, "Enabled");
  assert(JSON.stringify(aliases).includes("alias/orders") && JSON.stringify(tags).includes("prod"));
  const stored = strongroom(cluster.token, "key", "policy", "get", cluster.orders);
  assert(JSON.stringify(stored).includes("Key Administrators"));

  // A taken alias is refused at its step, and the browser's Back works.
  await visit(page, "/console/keys/new");
  await click(page, "Next");
  await page.getByLabel("Alias").fill("orders");
  await click(page, "Next");
  await sees(page, "The alias orders is taken");
  await page.getByLabel("Alias").fill("free");
  await click(page, "Next");
  await page.goBack();
  await page.reload();
  assert.equal(await page.getByLabel("Alias").inputValue(), "orders");
  assert.equal(strongroom(cluster.token, "key", "list").keys.length, 1);

  // A key pair, whose public key can be taken away.
  await visit(page, "/console/keys/new");
  await page.getByText("Keys for signatures").click();
  await page.locator("fieldset", { hasText: "Sign and verify" }).getByRole("radio", { name: "ECC_NIST_P256" }).check();
  for (let step = 0; step < 4; step += 1) await click(page, "Next");
  await click(page, "Create the key");
  await openTab(page, "Use it", "Public key");
  const pem = await page.locator("#pem").textContent();
  assert(pem.startsWith("-----BEGIN PUBLIC KEY-----"));
  assert((await page.locator("#openssh").textContent()).startsWith("ecdsa-sha2-nistp256 "));
  await page.context().close();
};

export const useKeys = async (cluster) => {
  const page = await open();
  await signIn(page, cluster.token);
  await visit(page, `/console/keys/${cluster.orders}`);
  const groups = await page.getByRole("navigation", { name: "Parts of the key" }).getByRole("link").allTextContents();
  assert.deepEqual(groups, ["Details", "Use it", "Rotation", "Permissions", "Activity"]);
  await snapshot(page, "key-details");
  for (const tab of ["Aliases", "Tags", "Permissions", "Policy", "Grants", "Activity", "History", "Use it", "Examples"]) {
    await follow(page, tab);
  }

  await follow(page, "Rotation");
  await click(page, "Rotate now");
  await sees(page, "The key has a new version.");
  await page.getByLabel("Days").fill("90");
  await click(page, "Rotate automatically");
  await sees(page, "Every 90 days");
  await picture(page, "key");
  assert.equal(describe(cluster.token, cluster.orders).key_metadata.current_version, 2);

  await openTab(page, "Details", "Tags");
  await page.getByLabel("Name", { exact: true }).fill("team");
  await page.getByLabel("Value", { exact: true }).fill("shop");
  await click(page, "Set the tag");
  await click(page, "Remove env");
  assert.deepEqual(describe(cluster.token, cluster.orders).tags, [{ tag_key: "team", tag_value: "shop" }]);

  await openTab(page, "Permissions", "Grants");
  await page.getByLabel("User or role").fill("ann");
  await page.getByLabel("Decrypt", { exact: true }).check();
  await page.getByLabel("Only with this encryption context").fill("tenant");
  await click(page, "Create the grant");
  await sees(page, "Write the encryption context as key=value");
  await page.getByLabel("Only with this encryption context").fill("tenant=a");
  await click(page, "Create the grant");
  await sees(page, "at least tenant=a");
  await click(page, "Revoke the grant of ann");

  await follow(page, "Details");
  await follow(page, "Disable");
  await sees(page, "Recent use");
  await click(page, "Disable the key");
  await sees(page, "no use of it succeeds");
  assert.equal(describe(cluster.token, cluster.orders).key_metadata.key_state, "Disabled");
  await click(page, "Enable");

  // A data key needs the right to use keys.
  const user = strongroom(cluster.token, "token", "create", "--user", "bob", "--role", "user").token;
  cluster.user = user;
  const other = await open();
  await signIn(other, user, nodes[1]);
  await visit(other, `/console/keys/${cluster.orders}?tab=use`, nodes[1]);
  assert.equal(await other.getByRole("link", { name: /Disable|Schedule deletion|Access|Audit/ }).count(), 0);
  await click(other, "Generate a data key");
  const blob = await other.locator("#data-key").textContent();
  assert(Buffer.from(blob, "base64").length > 32);
  await visit(other, "/console/keys/services", nodes[1]);
  await other.getByLabel("Name of the service").fill("gateway");
  await click(other, "Make the key");
  await sees(other, "The service gateway has its key.");
  const found = strongroom(user, "key", "list", "--filter", "alias=alias/strongroom/gateway");
  assert.equal(found.keys.length, 1);
  await other.context().close();
  await page.context().close();
};

export const importMaterial = async (cluster) => {
  const page = await open();
  await signIn(page, cluster.token);
  await visit(page, "/console/keys/new");
  await page.getByText("Origin and regions").click();
  await page.getByRole("radio", { name: "I import it" }).check();
  for (let step = 0; step < 4; step += 1) await click(page, "Next");
  await click(page, "Create the key");
  await sees(page, "Import key material");
  const id = idOf(page);
  await click(page, "Get a wrapping key");
  await check(page);
  const material = { name: "material.bin", mimeType: "application/octet-stream", buffer: randomBytes(32) };
  await page.getByLabel("File with the material").setInputFiles(material);
  await page.getByLabel("Expires").fill(await page.getByLabel("Expires").getAttribute("max"));
  // A script wraps the material first, so the next page has not begun to load when the click returns.
  await page.getByRole("button", { name: "Import the material" }).click();
  await sees(page, "The key has the material");
  await page.waitForLoadState();
  await check(page);
  const { key_metadata: key } = describe(cluster.token, id);
  assert.equal(key.key_state, "Enabled");
  assert.equal(key.expiration_model, "KEY_MATERIAL_EXPIRES");
  await follow(page, "Delete the material");
  await click(page, "Delete the material");
  await sees(page, "The material is deleted.");
  assert.equal(describe(cluster.token, id).key_metadata.key_state, "PendingImport");
  await page.context().close();
};

export const findKeys = async (cluster) => {
  const page = await open();
  await signIn(page, cluster.token);
  await visit(page, "/console/keys");
  await picture(page, "keys");
  await page.getByLabel("Search").fill("ORDER");
  await page.getByLabel("Search").press("Enter");
  await page.getByRole("link", { name: cluster.orders }).waitFor();
  assert.equal(await page.locator("tbody tr").count(), 1);
  await page.getByLabel("Search").fill("");
  await page.getByLabel("State").selectOption("Pending import");
  await page.waitForURL(/state=PENDING_IMPORT/);
  await check(page);
  assert.equal(await page.locator("tbody tr").count(), 1);
  await visit(page, "/console/keys");
  await page.getByRole("link", { name: "Created" }).click();
  await page.locator("th[aria-sort=ascending]", { hasText: "Created" }).waitFor();
  const created = await page.locator("tbody tr td:nth-child(7)").allTextContents();
  assert.deepEqual(created, created.toSorted());

  strongroom(cluster.token, "key", "tag", "set", cluster.orders, "env=prod");
  for (const [search, count] of [
    ["tag:env=prod tag:team=shop", 1],
    ["order tag:env=prod", 1],
    ["strongroom/ tag:env=prod", 0],
  ]) {
    await visit(page, `/console/keys?${new URLSearchParams({ search })}`);
    assert.equal(await page.locator("tbody code").count(), count, search);
  }
  await visit(page, "/console/keys");
  await page.getByLabel("Not used for").selectOption("90 days");
  await page.waitForURL(/unused=90d/);
  await sees(page, "No key matches.");
  await page.context().close();
};

export const deleteKey = async (cluster) => {
  const page = await open();
  await signIn(page, cluster.token);
  await visit(page, `/console/keys/${cluster.orders}`);
  await follow(page, "Schedule deletion");
  await sees(page, "GenerateDataKeyWithoutPlaintext");
  await click(page, "Schedule the deletion");
  await sees(page, "Tick the box");
  await page.getByRole("checkbox").check();
  await page.getByLabel("Days to wait").fill("7");
  await click(page, "Schedule the deletion");
  await sees(page, "The key will be deleted on");
  assert.equal(describe(cluster.token, cluster.orders).key_metadata.key_state, "PendingDeletion");
  await visit(page, "/console/");
  await sees(page, /Key orders .* will be deleted on/);
  await visit(page, `/console/keys/${cluster.orders}`);
  await click(page, "Cancel the deletion");
  await click(page, "Enable");
  assert.equal(describe(cluster.token, cluster.orders).key_metadata.key_state, "Enabled");
  await page.context().close();
};

// Few keys are sorted by alias, and a phone shows them without scrolling.
export const listKeysOnPhone = async ({ token }) => {
  for (const alias of ["c", "a", "e", "b", "d"]) strongroom(token, "key", "create", "--alias", `phone/${alias}`);
  const page = await open(undefined, { viewport: { width: 375, height: 700 } });
  await page.goto(`https://${nodes[0]}/console/sign-in#token=${token}`);
  await page.getByRole("heading", { name: "Overview" }).waitFor();
  for (const [name, path] of [["audit", "/console/audit"], ["keys", "/console/keys?search=phone/"]]) {
    await page.goto(`https://${nodes[0]}${path}`);
    await snapshot(page, `phone-${name}`);
    const { y } = await page.locator("tbody tr").first().boundingBox();
    assert(y < 650, `the first row of ${name} is ${y} pixels down`);
  }
  assert.deepEqual(await page.locator("tbody td:first-child").allInnerTexts(), [..."abcde"].map((it) => `phone/${it}`));
  await page.getByText("Filters").click();
  await page.getByLabel("State").selectOption("Disabled");
  await sees(page, "No key matches.");
  assert(await page.getByLabel("State").isVisible(), "a filter that is in use is folded away");
  await page.goto(`https://${nodes[0]}/console/keys/phone%2Fa`);
  await snapshot(page, "phone-key");
  await page.context().close();
};
