/** Runs `jangada restore` and `jangada recover`, including their prompts and output. */
import { createInterface } from "node:readline";
import { BackupReader } from "../../services/backup/backup-file.ts";
import type { Contents } from "../../services/backup/offline-replica.ts";
import { recoverDirectory, type Survivor } from "../../services/backup/recover.ts";
import { restoreInto } from "../../services/backup/restore.ts";
import { ClientFailure } from "../base/failure.ts";
import { deferOutputErrors, print } from "../base/output.ts";
import { describeBackup, readBackupInput } from "./files.ts";

function contentsLine({ topics, sessions, eventId }: Contents): string {
  return `topics: ${topics}, sessions: ${sessions}, last event id: ${eventId}`;
}

export async function runRestore(root: string, file: string): Promise<void> {
  const reader = new BackupReader(readBackupInput(file));
  const header = await reader.header();
  const contents = await restoreInto(root, reader, header);
  await print(
    `restored ${describeBackup(reader, header)}, into ${root}\n${contentsLine(contents)}\n` +
      "With --initial-cluster, first restore the same file for every node of the list.\n",
  );
}

export async function runRecover(root: string, mode: "show" | "ask" | "confirmed"): Promise<void> {
  deferOutputErrors();
  let outcome = "Nothing was changed.\n";
  await recoverDirectory(root, async (survivor) => {
    await print(report(survivor));
    if (mode === "show") return false;
    if (mode === "ask" && !(await isConfirmed()))
      throw new ClientFailure(
        "recover_refused",
        "not confirmed, so nothing was changed: answer yes on a terminal, or add --yes",
      );
    outcome = nextSteps(survivor);
    return true;
  });
  await print(outcome);
}

function report(survivor: Survivor): string {
  const { nodeId, term, index, unconfirmed, timeMs, roster } = survivor;
  const others = Object.entries(roster.members).flatMap(([id, { peer }]) =>
    id === nodeId ? [] : [`node ${id} at ${peer}`],
  );
  return [
    `node ${nodeId}: its log ends at term ${term}, entry ${index}`,
    contentsLine(survivor),
    `may be missing: writes that the others acknowledged after ${new Date(timeMs).toISOString()}, the time of that entry`,
    `entries that are kept although they may not have been acknowledged: ${unconfirmed}`,
    `members to be shut out for good: ${others.join(", ") || "none"}`,
    "",
    "Those members must stay stopped. Of several survivors recover only one: the highest term, then the highest entry.",
    "",
  ].join("\n");
}

function nextSteps({ nodeId, roster }: Survivor): string {
  const unused = Math.max(...[...Object.keys(roster.members), ...roster.removed].map(Number)) + 1;
  return (
    `Recovered: node ${nodeId} is the only member of a new cluster. Start it with the same command as before.\n` +
    `Then add nodes with --join, an empty --data-dir and a --node-id from ${unused} on.\n`
  );
}

async function isConfirmed(): Promise<boolean> {
  if (!process.stdin.isTTY) return false;
  process.stderr.write("This cannot be undone. Type yes to recover: ");
  for await (const line of createInterface({ input: process.stdin }))
    return line.trim().toLowerCase() === "yes";
  return false;
}
