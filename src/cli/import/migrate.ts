/**
 * The steps of `jangada import mosquitto`. The configuration and retained messages of mosquitto are read
 * before anything is changed.
 */

import { readFileSync, rmSync } from "node:fs";
import { resolve } from "node:path";
import { systemCode } from "../../../common/errors.ts";
import { quoted } from "../../../common/format.ts";
import { ConfigError } from "../../base/errors.ts";
import { silentLogger } from "../../base/runtime/logger.ts";
import { defaultConfig } from "../../config/config.ts";
import { isLoopback } from "../../config/hosts.ts";
import { withHome } from "../../config/paths.ts";
import { ClientFailure } from "../base/failure.ts";
import { counted, note, noteWarning, oneLine, print } from "../base/output.ts";
import { sendRevocations } from "../certs/send-revocations.ts";
import { DEFAULT_DIRECTORY, namedDirectory, runningNode } from "../remote/local-nodes.ts";
import { selectNode } from "../remote/select-node.ts";
import { applyAccess } from "./apply/apply-access.ts";
import { applyBridges } from "./apply/apply-bridges.ts";
import { applyRetained, missingRetainedWarnings } from "./apply/apply-retained.ts";
import { dialOptionsOf, oldAddress } from "./apply/old-broker.ts";
import { type Retained, readRetained } from "./apply/read-retained.ts";
import { ImportRun } from "./apply/run.ts";
import { UnusableFile } from "./conf/paths.ts";
import { type Conf, readConf } from "./conf/read-conf.ts";
import type { ImportOptions } from "./options.ts";
import { unacceptedOpenings } from "./plan/openings.ts";
import { errorCount, type Plan, parseServeConfig, planOf } from "./plan/plan.ts";
import { formatImportReport, summaryOf } from "./report.ts";
import { dataDirIn, type SettingsFile, settingsFileOf, writeSettingsFile } from "./settings-file.ts";

interface Migration {
  readonly given: ImportOptions;
  readonly isDry: boolean;
  readonly plan: Plan;
  readonly directory: string;
  readonly file: SettingsFile;
  readonly retained: Retained | undefined;
}

const say = (...lines: readonly string[]): Promise<void> =>
  print(lines.map((line) => `${oneLine(line)}\n`).join(""));

/** Runs the import for the mosquitto.conf at `path`, and resolves with the exit code. */
export async function migrate(path: string, given: ImportOptions): Promise<number> {
  const isDry = given["dry-run"] === true;
  const from = given.from === undefined ? undefined : oldAddress(given.from, given);
  const conf = confAt(path, given);
  const out = given.out ?? given.config ?? "jangada.yaml";
  const named = await namedDirectory(given["data-dir"], given.config);
  const directory = resolve(named ?? withHome(dataDirIn(out) ?? DEFAULT_DIRECTORY));
  const plan = planOf(conf, directory);
  if (isDry) await say(...formatImportReport(plan, true));
  else for (const line of formatImportReport(plan, false)) process.stderr.write(`${line}\n`);
  await say(summaryOf(plan));
  if (errorCount(plan) > 0)
    throw new ClientFailure(
      "input_failed",
      `nothing was imported: fix the ${counted(errorCount(plan), "error")} above, and run this again`,
    );
  const openings = unacceptedOpenings(plan, given.accept);
  if (openings.length > 0)
    throw new ClientFailure(
      "input_failed",
      `nothing was imported, because the node would be more open than mosquitto: follow the advice above in a copy of the file, or accept the difference with ${openings.map((option) => `--accept ${option}`).join(" ")}`,
    );
  const file = settingsFileOf(out, plan.settings);
  const migration = {
    given,
    isDry,
    plan,
    directory,
    file,
    retained: from && (await retainedAt(from, given, plan)),
  };
  if (!isDry) writeSettingsFile(file);
  await sayOfSettings(migration);
  return await applyPlan(migration).catch((error: unknown) => {
    // A node that started with these settings, but without the access rules, would let everybody in.
    if (!isDry && file.state === "new") {
      rmSync(file.path);
      note(oneLine(`removed ${file.path} again, because the import is incomplete`));
    }
    throw error;
  });
}

/** Imports into the node that is named or running, or else into the data directory. Resolves with the exit code. */
async function applyPlan(migration: Migration): Promise<number> {
  const { given, isDry, directory, retained } = migration;
  const hasUrl = Boolean(given.url ?? process.env["JANGADA_URL"]);
  // If the user gave no URL, look for a node that is running in the chosen data directory. Do not fall back
  // to the default URL: an unrelated node could be listening there, and must not receive the imported
  // passwords.
  const node = hasUrl ? undefined : await runningNode(directory, "");
  if (hasUrl || node !== undefined) return await applyToNode(migration, node && `http://${node.http}`, false);
  if (!isDry && (retained !== undefined || needsRulesAtStart(migration)))
    return await applyToDirectory(migration);
  await sayWithoutNode(migration);
  return 0;
}

/**
 * Returns whether the data directory must have the access rules before the node first starts. Otherwise the node
 * would let in everybody on loopback, or revoked certificates, or refuse the clients of a mosquitto without rules.
 */
function needsRulesAtStart({ plan: { auth, settings, revoked }, file }: Migration): boolean {
  const isNeeded = auth.hasNoRules || revoked.length > 0 || isLoopback(String(settings.get("host")));
  return isNeeded && !auth.isOpen && parseServeConfig(file.text, file.path).singleNode;
}

function confAt(path: string, given: ImportOptions): Conf {
  try {
    const conf = readConf(path, given["mosquitto-version"] ?? "2.0");
    if (
      conf.lines.length > 0 &&
      conf.lines.every(({ verdicts }) => verdicts[0]?.detail.includes("no such option"))
    )
      throw new UnusableFile(
        `${path} has no option of mosquitto; name mosquitto.conf, and the import finds the other files`,
      );
    return conf;
  } catch (error) {
    throw error instanceof UnusableFile ? new ClientFailure("input_failed", oneLine(error.message)) : error;
  }
}

async function retainedAt(from: URL, given: ImportOptions, plan: Plan): Promise<Retained> {
  const dialling = await dialOptionsOf(from, given, plan);
  const retained = await readRetained(dialling);
  await say(`read ${counted(retained.messages.length, "retained message")} from ${from.host}`);
  for (const warning of missingRetainedWarnings(plan, dialling.username, retained)) noteWarning(warning);
  return retained;
}

async function sayOfSettings({ file: { path, state, text, lacks }, isDry }: Migration): Promise<void> {
  if (state === "new" || state === "outdated")
    await (isDry
      ? say(
          `would write ${path}:`,
          ...text
            .split("\n")
            .slice(1, -1)
            .map((line) => `    ${line}`),
        )
      : say(`wrote ${path}`));
  else if (lacks.length > 0)
    note(
      oneLine(
        `warning: ${path} has your changes, and stays as it is. The import would have set: ${lacks.join(", ")}. --out FILE writes its settings elsewhere`,
      ),
    );
}

/** Returns the command line that completes the import after mosquitto has been stopped. */
function lastCommand({ plan, given }: Migration): string {
  const flags = (["mosquitto-version", "out", "config", "data-dir"] as const).flatMap((name) =>
    given[name] === undefined ? [] : [`--${name}`, quoted(given[name])],
  );
  const accepted = (given.accept ?? []).flatMap((option) => ["--accept", quoted(option)]);
  return ["jangada import mosquitto", quoted(plan.conf.path), ...flags, ...accepted].join(" ");
}

async function sayWithoutNode(migration: Migration): Promise<void> {
  const { plan, directory, file, isDry } = migration;
  const count = (op: string): number => plan.rules?.changes.filter((one) => one.op === op).length ?? 0;
  const start = `jangada serve --config ${quoted(file.path)}`;
  if (plan.auth.isOpen && plan.bridges.length === 0)
    return isDry ? undefined : await say(`next: stop mosquitto, and run ${start}`);
  const denied = count("deny") > 0 ? `, ${counted(count("deny"), "deny rule")}` : "";
  const parts = `${counted(count("set-user"), "user")}, ${counted(count("grant"), "grant")}${denied} and ${counted(plan.bridges.length, "bridge")}`;
  if (isDry) return await say(`would bring ${parts} to a node`);
  await say(
    `${parts} are not imported yet: no node runs with ${directory}, and --url names none`,
    `next: stop mosquitto, run ${start}, and then ${lastCommand(migration)}`,
  );
}

/**
 * Imports mosquitto's data when no Jangada node is running, by starting a temporary node on the data
 * directory. That node runs in this process and listens on free loopback ports, because mosquitto still
 * occupies the configured ones.
 */
async function applyToDirectory(migration: Migration): Promise<number> {
  const { file, directory } = migration;
  const config = parseServeConfig(file.text, file.path);
  if (!config.singleNode)
    throw new ConfigError(
      `${file.path} is for a node of a cluster; start the cluster, and name a node with --url`,
    );
  const { host, tlsCert, tlsKey, tlsClientCa, connectionsMax } = defaultConfig();
  const local = {
    host,
    tlsCert,
    tlsKey,
    tlsClientCa,
    connectionsMax,
    mqttPort: 0,
    httpPort: 0,
    dataDir: directory,
  };
  const { startNode } = await import("../../node/node.ts");
  const node = await startNode({ ...config, ...local }, { logger: silentLogger });
  const code = await applyToNode(migration, `http://${node.http}`, true).finally(() => node.stop());
  const last =
    migration.plan.bridges.length > 0 ? `, and start the bridges with ${lastCommand(migration)}` : "";
  await say(`next: stop mosquitto, run jangada serve --config ${quoted(file.path)}${last}`);
  return code;
}

async function applyToNode(
  migration: Migration,
  url: string | undefined,
  isOwnNode: boolean,
): Promise<number> {
  const { given, plan, retained, file } = migration;
  const base = await selectNode({
    ...given,
    "data-dir": migration.directory,
    ...(url !== undefined && { url }),
  });
  const run = new ImportRun(base, migration.isDry, given.replace === true);
  // Import the retained messages before creating the bridges. Otherwise the bridges would forward these
  // messages to remote brokers that have already received them from mosquitto.
  if (retained !== undefined) await applyRetained(run, plan, retained.messages);
  const isWaiting = await applyBridges(
    run,
    plan.bridges,
    isOwnNode || retained !== undefined || isRunning(plan.conf),
  );
  // Revoke certificates before they get any grants. The temporary node has no clients, and would only warn that it
  // has no users yet.
  if (!isOwnNode) await applyRevocations(run, plan);
  // Import users and permissions last, because creating the first user makes the node require credentials.
  // The import may be running without any, so its later requests could be rejected.
  await applyAccess(run, plan, file.path);
  if (isOwnNode) await applyRevocations(run, plan);
  if (!run.hasChanged && !run.hasFailed && (file.state === "current" || file.state === "edited"))
    await say("nothing to change");
  if (isWaiting && !isOwnNode)
    await say(
      `bridges stay paused while mosquitto has their client ids; stop it, and start them with ${lastCommand(migration)}, or with jangada consumer resume NAME`,
    );
  return run.hasFailed ? 1 : 0;
}

async function applyRevocations(run: ImportRun, { revoked }: Plan): Promise<void> {
  const { added } = run.isDry ? { added: revoked.length } : await sendRevocations(run.base, revoked);
  if (added > 0) await run.did(`${run.isDry ? "would revoke" : "revoked"} ${counted(added, "certificate")}`);
}

/** Returns whether mosquitto is running, judging by the process id in its `pid_file`. */
function isRunning(conf: Conf): boolean {
  const line = conf.broker.all("pid_file").at(-1);
  let pid: number;
  try {
    pid = Number(readFileSync(line?.value ?? "", "latin1"));
  } catch {
    return false;
  }
  try {
    // Ignore process id 1. It means that mosquitto ran in a container, and outside the container it belongs
    // to another program.
    return pid > 1 && process.kill(pid, 0);
  } catch (error) {
    return systemCode(error) === "EPERM";
  }
}
