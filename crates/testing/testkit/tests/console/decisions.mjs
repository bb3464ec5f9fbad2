// What the cluster holds back until an administrator decides. The argument names the part for which the cluster is prepared.

import assert from "node:assert/strict";
import { click, follow, open, runParts, sees, signIn, snapshot, strongroom } from "./browser.mjs";

const token = process.env.ADMINISTRATOR_TOKEN;

// Follows the overview's warning, after it has made sure that an auditor can read it, but can't decide.
const openFromWarning = async (warning, content, button) => {
  const [auditor, page] = [await open(), await open()];
  await signIn(auditor, process.env.AUDITOR_TOKEN);
  await follow(auditor, "Cluster");
  await sees(auditor, content);
  assert.equal(await auditor.getByRole("button", { name: button }).count(), 0);
  await signIn(page, token);
  await follow(page, warning);
  await sees(page, content);
  return page;
};

const acceptLeap = async () => {
  const page = await openFromWarning(/clocks have leapt ahead/, "The clocks have leapt", "Accept the time");
  await snapshot(page, "leap");
  const session = () => strongroom(token, "token", "create", "--user", "job", "--role", "user", "--duration", "1h");
  await page.getByLabel("Today's date").fill("2001-01-01");
  await click(page, "Accept the time");
  await sees(page, "is not the date of the nodes' clocks");
  assert.throws(session, /CLOCK_LEAP/);
  await page.getByLabel("Today's date").fill(process.env.DATE_OF_CLOCKS);
  await click(page, "Accept the time");
  await sees(page, "Cluster time follows the nodes' clocks.");
  assert.equal(await page.getByRole("heading", { name: "The clocks have leapt" }).count(), 0);
  session();
};

const acceptUpgrade = async () => {
  const { changes } = strongroom(token, "cluster", "migration");
  const page = await openFromWarning(/access is held back/, changes[0].subject, "Accept the whole list");
  await snapshot(page, "upgrade");
  const card = page.locator("section", { hasText: "The upgrade holds back changes" });
  assert.deepEqual(await card.locator("li strong").allTextContents(), changes.map((change) => change.subject));
  await click(page, "Accept the whole list");
  await sees(page, "The upgrade holds nothing back any more.");
  assert.equal(await card.count(), 0);
  assert.deepEqual(strongroom(token, "cluster", "migration").changes, []);
};

await runParts([{ acceptLeap, acceptUpgrade }[process.argv[2]]]);
