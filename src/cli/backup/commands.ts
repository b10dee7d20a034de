/**
 * `jangada backup`, `restore` and `recover`. Their implementations are imported lazily, so that other
 * commands start quickly.
 */
import { stat } from "node:fs/promises";
import { resolve } from "node:path";
import { asError, isDiskFull, systemCode } from "../../../common/errors.ts";
import { ConfigError } from "../../base/errors.ts";
import { count, path, toggle } from "../../config/kinds.ts";
import { loadLmdb } from "../../store/state/lmdb-binary.ts";
import { type CliCommand, type Given, optionsHelp, readArguments } from "../base/command.ts";
import { ClientFailure } from "../base/failure.ts";
import { checkCount } from "../base/verbs.ts";
import { DEFAULT_DIRECTORY, namedDirectory } from "../remote/local-nodes.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";

const directoryOptions = {
  "data-dir": {
    kind: path(),
    help: `the node's data directory (default: JANGADA_DATA_DIR, or ./${DEFAULT_DIRECTORY})`,
  },
  config: nodeOptions.config,
};

const backupOptions = {
  keep: {
    kind: count(1, 100_000),
    help: "keep the cluster's newest N backups in DIR, including the new one, or fewer if space is short (default: all)",
  },
  ...nodeOptions,
};

const recoverOptions = {
  "dry-run": { kind: toggle(), help: "change nothing, and show the last entry of this node's log" },
  yes: { kind: toggle(), help: "do not ask for confirmation" },
  ...directoryOptions,
};

export const backup: CliCommand = {
  name: "backup",
  usage: "backup [verify] FILE",
  summary: "back up a running cluster to one file, or verify a backup",
  options: backupOptions,
  takes: ["FILE", "FILE"],
  details: () => `Subcommands:
  backup FILE          save all topics, messages, sessions and users, from any node
  backup DIR           save them as a dated file in a directory; see --keep
  backup verify FILE   check every byte of a backup; this needs no node

Give - as FILE to write to standard output, or to verify standard input.

${optionsHelp(backupOptions)}`,
  async run(argv) {
    const { options, positionals } = readArguments(argv, backupOptions);
    const { keep } = options;
    if (keep !== undefined && ["verify", "-", undefined].includes(positionals[0]))
      throw new ConfigError("flag --keep: needs a directory, as in jangada backup DIR --keep 7");
    const { save, verify } = await import("./files.ts");
    if (positionals[0] === "verify") return await done(verify(fileOf("backup verify", positionals.slice(1))));
    const target = fileOf("backup", positionals);
    const base = await selectNode(options);
    const dataDir = (await namedDirectory(options["data-dir"], options.config)) ?? DEFAULT_DIRECTORY;
    if (keep === undefined && !(await isDirectory(target))) return await done(save(base, target, dataDir));
    const { saveToDirectory } = await import("./directory.ts");
    return await done(saveToDirectory(base, target, { keep, dataDir }));
  },
};

export const restore: CliCommand = {
  name: "restore",
  usage: "restore FILE",
  summary: "restore a backup into a new data directory",
  options: directoryOptions,
  takes: ["FILE"],
  details: () => `Run this once for a single node. For a cluster, restore the same file for every node of
--initial-cluster. Then start the nodes as usual. Give - as FILE to read standard input.

${optionsHelp(directoryOptions)}`,
  async run(argv) {
    const { options, positionals } = readArguments(argv, directoryOptions);
    const file = fileOf("restore", positionals);
    loadLmdb();
    const { runRestore } = await import("./offline.ts");
    return await done(runRestore(await rootOf(options), file));
  },
};

export const recover: CliCommand = {
  name: "recover",
  usage: "recover [--dry-run]",
  summary: "create a new cluster from one surviving node after a permanent loss of quorum",
  options: recoverOptions,
  details:
    () => `Stop all remaining nodes, and run recover --dry-run for each. Recover only the node whose log is the
newest, and then start it as before. Writes that had reached only the lost nodes are gone. Read
docs/storage/backup.md first.

${optionsHelp(recoverOptions)}`,
  async run(argv) {
    const { options, positionals } = readArguments(argv, recoverOptions);
    checkCount("recover", [], positionals);
    loadLmdb();
    const { runRecover } = await import("./offline.ts");
    const mode = options["dry-run"] === true ? "show" : options.yes === true ? "confirmed" : "ask";
    return await done(runRecover(await rootOf(options), mode));
  },
};

function fileOf(command: string, args: readonly string[]): string {
  checkCount(command, ["FILE"], args);
  if (!args[0]) throw new ConfigError(`${command}: the file's name is empty`);
  return args[0];
}

async function isDirectory(target: string): Promise<boolean> {
  if (target === "-") return false;
  return target.endsWith("/") || (await stat(target).catch(() => null))?.isDirectory() === true;
}

async function rootOf(given: Given<typeof directoryOptions>): Promise<string> {
  // Fail if the settings file named by `JANGADA_CONFIG` is unreadable, by treating that variable like
  // `--config`. Other commands ignore such a file and use the default data directory. A restore or recovery
  // must not do that, because it could change the wrong directory.
  const config = given.config ?? process.env["JANGADA_CONFIG"];
  return resolve((await namedDirectory(given["data-dir"], config)) ?? DEFAULT_DIRECTORY);
}

/**
 * Waits for `work` and returns exit code 0. Rethrows a Jangada or system error that has a code as a
 * `ClientFailure`.
 */
async function done(work: Promise<void>): Promise<number> {
  try {
    await work;
    return 0;
  } catch (error) {
    const code = systemCode(error);
    const { message } = asError(error);
    if (code === "") throw error;
    if (!/^E[A-Z]/.test(code)) throw new ClientFailure(code, message);
    throw new ClientFailure(isDiskFull(error) ? "disk_full" : "directory_unusable", message);
  }
}
