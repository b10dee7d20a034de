/**
 * `jangada doctor --check-data`: verifies all stored data. A running node checks its own files, and this
 * process checks those of a stopped node.
 */

import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import { asError, systemCode } from "../../../common/errors.ts";
import { DAMAGE_ADVICE, damageText } from "../../services/overview/health/damage.ts";
import { loadLmdb } from "../../store/state/lmdb-binary.ts";
import { runningNode } from "../remote/local-nodes.ts";
import { damageOf } from "../remote/node-facts.ts";
import { bad, type Finding, good, warning } from "./examinations.ts";

const POLL_MS = 250;

export async function* examineFilesAt(base: URL): AsyncGenerator<Finding> {
  try {
    const begun = await damageOf(base, true);
    let report = begun;
    while (report.checking && report.nodeId === begun.nodeId) {
      await sleep(POLL_MS);
      report = await damageOf(base);
    }
    const { nodeId, files, checkedAt } = report;
    for (const file of files) yield bad(`${damageText(file, nodeId)} ${DAMAGE_ADVICE[file.state]}`);
    if (nodeId !== begun.nodeId)
      yield bad("several nodes respond at this address: check each node at its own address");
    else if (checkedAt === begun.checkedAt || checkedAt === null)
      yield bad(`node ${nodeId} could not finish reading its files: its log says why`);
    else if (files.length === 0) yield good(`node ${nodeId} has read all its files, and they are sound`);
  } catch (failure) {
    if (!(failure instanceof JangadaError)) throw failure;
    yield bad(`the node's files were not checked: ${failure.code}: ${failure.message}`);
  }
}

export async function* examineDirectory(
  dataDir: string,
  logInAt: (url: string) => Promise<URL>,
): AsyncGenerator<Finding> {
  const root = resolve(dataDir);
  let isEmpty = true;
  try {
    loadLmdb();
    const { checkDirectory } = await import("../../services/backup/check-directory.ts");
    for await (const { part, faults } of checkDirectory(root)) {
      isEmpty = false;
      if (faults.length === 0) yield good(`no damage in ${part}`);
      for (const text of faults) yield bad(text);
    }
    if (isEmpty) yield warning(`${root} has no data to check`);
  } catch (error) {
    if (systemCode(error) === "") throw error;
    // If a running node has locked the data directory, ask that node to verify its own files. They keep
    // changing, so this process cannot verify them.
    const node = systemCode(error) === "directory_locked" ? await runningNode(root, "") : undefined;
    if (node !== undefined) yield* examineFilesAt(await logInAt(`http://${node.http}`));
    else yield bad(`${root} was not checked: ${asError(error).message}`);
  }
}
