/**
 * `npm run campaign conformance -- [--paho DIR] [--mosquitto DIR] [--mqttjs DIR] [--only paho-5,...]
 * [--broker HOST:PORT] [--through edge|workers] [--json FILE]` runs third-party MQTT suites from their checkouts, and
 * our own, against a new node or a running broker. It exits with 1 if a failure is not a listed deviation.
 */
import { writeFileSync } from "node:fs";
import { Options } from "../lib/options.ts";
import { type Address, startEdge, startServer } from "../lib/server.ts";
import { runMain, setDeadline, temporaryDirectory } from "../lib/support.ts";
import { renderText } from "../lib/table.ts";
import { runClientSession } from "./client-session/suite.ts";
import { CLIENT_SESSION, MQTTJS_TESTS, PAHO_5, PAHO_311, SEQUENCES } from "./deviations.ts";
import { runMqttjs } from "./mqttjs/suite.ts";
import { PAHO_FLAGS, runPaho } from "./paho/suite.ts";
import { notRun, type SuiteReport, verdictOf } from "./report.ts";
import { runSequences } from "./sequences/suite.ts";

const SUITES = ["paho-3.1.1", "paho-5", "sequences", "client-session", "mqttjs"] as const;
type Suite = (typeof SUITES)[number];
/** What the clients connect to: a node, an edge, or a node's worker processes. */
const WAYS = ["node", "edge", "workers"] as const;
type Way = (typeof WAYS)[number];
/** With several workers, the clients of one test connect to different processes. */
const WORKERS = 3;
const SECONDS_MAX = 1_800;

interface Target {
  readonly address: Address;
  stop(): Promise<unknown>;
}

function addressOf(text: string): Address {
  const colon = text.lastIndexOf(":");
  return { host: text.slice(0, colon), port: Number(text.slice(colon + 1)) };
}

/** Each suite gets a fresh node, so that suites cannot affect each other. */
async function startTarget(broker: string, way: Way): Promise<Target> {
  if (broker !== "") return { address: addressOf(broker), stop: async () => undefined };
  const node = await startServer({
    dataDir: temporaryDirectory("conformance"),
    flags: [...PAHO_FLAGS, ...(way === "workers" ? ["--workers", String(WORKERS)] : [])],
  });
  if (way !== "edge") return { address: node.mqtt, stop: () => node.child.stop() };
  const edge = await startEdge([node.http], { flags: PAHO_FLAGS });
  return { address: edge.mqtt, stop: () => edge.child.stop().then(() => node.child.stop()) };
}

function wayOf(given: Options): Way {
  if (!given.has("through")) return "node";
  if (given.has("broker"))
    throw new Error("--through starts a node of its own: leave it out, or leave out --broker");
  const [way, ...more] = given.words("through", WAYS);
  if (way === undefined || more.length > 0) throw new Error(`--through takes one of ${WAYS.join(", ")}`);
  return way;
}

interface Entry {
  readonly name: string;
  /** The option that gives the path of the suite's checkout, or null for the project's own suite. */
  readonly checkout: "paho" | "mosquitto" | "mqttjs" | null;
  readonly run: (checkout: string, address: Address) => Promise<SuiteReport>;
}

const CATALOGUE: Readonly<Record<Suite, Entry>> = {
  "paho-3.1.1": {
    name: PAHO_311,
    checkout: "paho",
    run: (checkout, address) => runPaho(PAHO_311, checkout, address),
  },
  "paho-5": {
    name: PAHO_5,
    checkout: "paho",
    run: (checkout, address) => runPaho(PAHO_5, checkout, address),
  },
  sequences: { name: SEQUENCES, checkout: "mosquitto", run: runSequences },
  "client-session": {
    name: CLIENT_SESSION,
    checkout: null,
    run: (_, address) => runClientSession(address),
  },
  mqttjs: { name: MQTTJS_TESTS, checkout: "mqttjs", run: runMqttjs },
};

async function runSuite({ name, checkout, run }: Entry, given: Options): Promise<SuiteReport> {
  const directory = checkout === null ? "" : given.text(checkout, "");
  if (checkout !== null && directory === "") return notRun(name, `no --${checkout} DIR`);
  console.log(`${name}:`);
  const target = await startTarget(given.text("broker", ""), wayOf(given));
  try {
    return await run(directory, target.address);
  } finally {
    await target.stop();
  }
}

async function main(): Promise<number> {
  const given = new Options(["paho", "mosquitto", "mqttjs", "only", "broker", "through", "json"]);
  setDeadline(SECONDS_MAX * 1000, "conformance");
  const reports: SuiteReport[] = [];
  for (const suite of given.words("only", SUITES)) reports.push(await runSuite(CATALOGUE[suite], given));
  const verdict = verdictOf(reports);
  console.log(`\n${[...verdict.lines, "", renderText(verdict.table)].join("\n")}`);
  const file = given.text("json", "");
  if (file !== "") writeFileSync(file, `${JSON.stringify(reports, null, 2)}\n`);
  return verdict.clean ? 0 : 1;
}

runMain(main);
