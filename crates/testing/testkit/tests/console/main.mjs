// Everything that people do in the console, from a new cluster on. Each part checks its results with the command line.

import { runParts } from "./browser.mjs";
import { emergencyAccess, formAndUnseal, replaceShares, sealAndUnseal } from "./ceremony.mjs";
import { createKeys, useKeys, importMaterial, findKeys, deleteKey, listKeysOnPhone } from "./keys.mjs";
import { signInAndOut, manageUsers, manageGroupsAndRoles, approveChange, giveAndRevoke, resumeForm } from "./access.mjs";
import { changeCluster, loseQuorum } from "./cluster.mjs";
import { openDevelopmentServer } from "./development.mjs";
import { showUse, tryEncryption, trySignatures } from "./use.mjs";
import { readLog } from "./audit.mjs";
import { manageObjects } from "./kmip.mjs";
import { signInWithProvider } from "./provider.mjs";
import { showTexts, keyboardAlone, withoutScripts } from "./people.mjs";

const cluster = await formAndUnseal();
await runParts([
  signInAndOut, createKeys, useKeys, importMaterial, findKeys, deleteKey, manageUsers, manageGroupsAndRoles,
  giveAndRevoke, resumeForm, tryEncryption, trySignatures, showUse,
  listKeysOnPhone, manageObjects, changeCluster, signInWithProvider, approveChange,
  readLog, showTexts, keyboardAlone, withoutScripts, emergencyAccess, replaceShares, loseQuorum, sealAndUnseal,
  openDevelopmentServer,
], cluster);
