/**
 * Runs MQTT.js's client tests against a broker, from a checkout with its dependencies installed. The tests normally use
 * a mock server. Wherever that mock only acts like an ordinary broker, gateway.ts replaces it with the real broker.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { Child } from "../../lib/children.ts";
import { sourceFile } from "../../lib/paths.ts";
import type { Address } from "../../lib/server.ts";
import { MQTTJS_TESTS } from "../deviations.ts";
import { type Failure, notRun, type Skipped, type SuiteReport } from "../report.ts";
import { type Outcome, Outcomes, testLine } from "./lines.ts";

const FILES = ["client.ts", "client_mqtt5.ts", "unique_message_id_provider_client.ts"];
const FILE_MS_MAX = 300_000;

const OWN_SERVER = "speaks to a server with a part of its own to play, which no broker has";
const FAILS_ANYWAY = "fails on this machine with its own server, too";

/** Runs one test file against `broker`, or against the tests' own mock server if that is null. */
async function runFile(checkout: string, file: string, broker: Address | null): Promise<Outcomes> {
  const outcomes = new Outcomes();
  const args = [sourceFile("load", "conformance", "mqttjs", "gateway.ts"), join("test", "node", file)];
  const address = broker === null ? "" : `${broker.host}:${broker.port}`;
  const child = await Child.start(process.execPath, args, {
    cwd: checkout,
    env: { CONFORMANCE_BROKER: address },
  });
  child.onLine((text) => {
    const line = testLine(text);
    if (line !== undefined) outcomes.add(line);
  });
  const timer = setTimeout(() => child.signal("SIGKILL"), FILE_MS_MAX);
  await child.exited;
  clearTimeout(timer);
  if (outcomes.all.size === 0) throw new Error(`${file}: ${child.tail}`);
  return outcomes;
}

interface Tally {
  passed: number;
  readonly failures: Failure[];
  readonly skipped: Skipped[];
}

/**
 * Tallies a file's outcomes. Failed tests are retried, because many have a timeout of one second. They are also run
 * against their own mock server, to find out whether the broker caused the failure.
 */
async function judge(
  checkout: string,
  file: string,
  broker: Address,
  { all }: Outcomes,
  tally: Tally,
): Promise<void> {
  const hasFailed = ({ passed, relayed }: Outcome): boolean => relayed && passed !== true;
  const anyFailed = [...all.values()].some(hasFailed);
  const again = anyFailed ? await runFile(checkout, file, broker) : new Outcomes();
  const own = anyFailed ? await runFile(checkout, file, null) : new Outcomes();
  for (const [test, outcome] of all) {
    const name = `${file} ${test}`;
    const alone = own.all.get(test);
    if (!outcome.relayed) tally.skipped.push({ name, reason: OWN_SERVER });
    else if (!hasFailed(outcome) || again.all.get(test)?.passed === true) tally.passed += 1;
    else if (alone !== undefined && alone.passed !== true) tally.skipped.push({ name, reason: FAILS_ANYWAY });
    else tally.failures.push({ name, detail: outcome.detail.split("\n")[0] ?? "" });
  }
}

export async function runMqttjs(checkout: string, broker: Address): Promise<SuiteReport> {
  if (!existsSync(join(checkout, "test", "node")))
    return notRun(MQTTJS_TESTS, `${checkout}/test/node is not there`);
  if (!existsSync(join(checkout, "node_modules")))
    return notRun(MQTTJS_TESTS, "its dependencies are not installed");
  const tally: Tally = { passed: 0, failures: [], skipped: [] };
  for (const file of FILES) {
    const outcomes = await runFile(checkout, file, broker);
    await judge(checkout, file, broker, outcomes, tally);
    console.log(`  ${file}: ${outcomes.all.size} tests, ${tally.passed} passed against the broker so far`);
  }
  return { suite: MQTTJS_TESTS, ...tally, notRun: null, notes: [] };
}
