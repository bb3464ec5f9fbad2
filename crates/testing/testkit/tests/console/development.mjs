// The console of `strongroom dev`.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { check, open, sees, snapshot } from "./browser.mjs";

export const openDevelopmentServer = async () => {
  const args = ["dev", "--listen", "127.0.0.1:0", "--monitor", "127.0.0.1:0"];
  const server = spawn(process.env.STRONGROOM_BIN, args, { env: {}, stdio: ["ignore", "pipe", "ignore"] });
  try {
    let link;
    for await (const line of createInterface(server.stdout)) {
      link ??= line.match(/^# console: (\S+)/)?.[1];
      if (line.includes("Ctrl-C")) break;
    }
    const page = await open();
    await page.goto(link);
    await page.getByRole("heading", { name: "Overview" }).waitFor();
    await sees(page, "This is a development server.");
    assert.deepEqual(await page.locator(".card.wide .needs li").allInnerTexts(), ["Nothing"]);
    await check(page);
    await snapshot(page, "development");
    await page.context().close();
  } finally {
    server.kill();
  }
};
