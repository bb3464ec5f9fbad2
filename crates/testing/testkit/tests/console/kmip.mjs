// The objects of KMIP clients.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { connect } from "node:tls";
import { check, click, follow, open, sees, signIn, strongroom } from "./browser.mjs";

const NAME = "<b>orders</b>";

export const manageObjects = async ({ token }) => {
  const out = join(dirname(process.env.STRONGROOM_CA), "database");
  const files = strongroom(token, "kmip", "create-client", "database", "--dir", dirname(out), "--out", out);
  const [cert, key, ca] = [files.certificate, files.key, files.ca].map((path) => readFileSync(path));
  const socket = connect({ host: "127.0.0.1", port: process.env.KMIP_PORT, cert, key, ca });
  socket.write(Buffer.from(process.env.KMIP_CREATE, "hex"));
  await once(socket, "data");
  socket.destroy();
  const object = () => strongroom(token, "kmip", "list").objects[0];

  const page = await open();
  await signIn(page, token);
  await follow(page, "Keys");
  await follow(page, "KMIP objects");
  await sees(page, NAME);
  await check(page);
  await page.locator("summary", { hasText: "Disable" }).click();
  await click(page, "Disable it");
  assert(object().disabled);
  await page.locator("summary", { hasText: "Schedule deletion" }).click();
  await click(page, "Schedule the deletion");
  assert(object().deletion_ms > 0);
  await click(page, "Cancel the deletion");
  await click(page, "Enable");
  assert.deepEqual([object().disabled, object().deletion_ms], [false, 0]);
  await follow(page, "Audit events");
  await page.getByRole("table").getByText("KmipCreate").waitFor();
};
