/**
 * `npm run bench edges -- [--clients 100000] [--edges 7]` connects a large fleet to the edges of three members, and
 * kills one edge. It fails if a client cannot connect, misses a message or is disconnected by a surviving edge, or if
 * the members hold an election.
 */

import { askOnce } from "../../lib/http-client.ts";
import { Loader } from "../../lib/loader.ts";
import { cpuSeconds, describeMachine, peakResidentMib, residentMib } from "../../lib/machine.ts";
import { openBatchPublisher } from "../../lib/mqtt-socket.ts";
import { Options } from "../../lib/options.ts";
import { type Address, edgeFlags, type Server } from "../../lib/server.ts";
import { sum } from "../../lib/statistics.ts";
import { runMain, setDeadline, waitUntil } from "../../lib/support.ts";
import { formatNumber, renderText } from "../../lib/table.ts";
import { Group } from "../contestants.ts";
import type { AwaitArgs, DevicesArgs, DevicesReport } from "../loaders/devices.ts";
import { leaderOf, startThree } from "../stores/jangada.ts";
import { COMMON_TOPIC, clientIdOf, isLate, payloadOf, topicOf } from "./devices.ts";

/** The number of clients in one load generator. It stays below a process's limit of 20,000 open files. */
const CLIENTS_PER_PROCESS = 17_000;
const WINDOW = 500;
/** These timeouts allow for a machine that is busy with other work. */
const PATIENCE_MS = 300_000;
const STEP_MS_MAX = 1_200_000;
const RUN_MS_MAX = 2_400_000;
/** The index of the edge that is killed. */
const DOOMED = 0;
const Message = { Own: 0, Common: 1, AtKill: 2, AfterKill: 3, AfterGone: 4, Last: 5 } as const;

const options = new Options(["clients", "edges"]);
const clients = options.number("clients", 100_000, 100);
const processes = Math.ceil(clients / CLIENTS_PER_PROCESS);
const edgeCount = options.number("edges", Math.max(3, processes + 1), Math.max(2, processes + 1));

const everyDevice = Array.from({ length: clients }, (_, device) => device);
const doomedDevices = everyDevice.filter((device) => device % edgeCount === DOOMED);

interface Stage {
  readonly members: readonly Server[];
  readonly edges: readonly Server[];
  readonly loaders: readonly Loader[];
  readonly faults: string[];
}

async function askJson<Shape>({ http }: Server, path: string): Promise<Shape> {
  const { status, body } = await askOnce(http, "GET", path);
  if (status !== 200) throw new Error(`${path} was answered ${status} ${body}`);
  return JSON.parse(body) as Shape;
}

async function termsOf(members: readonly Server[]): Promise<string> {
  const views = members.map((member) => askJson<{ term: number }>(member, "/cluster?consistency=local"));
  return (await Promise.all(views)).map(({ term }) => term).join(", ");
}

function askAll<Result>({ loaders }: Stage, command: string, args: object = {}): Promise<Result[]> {
  return Promise.all(loaders.map((loader) => loader.ask<Result>(command, args, STEP_MS_MAX)));
}

/** Resolves when every publish is acknowledged. `onHalf` is called when half of them are sent, with some in flight. */
async function publish(
  at: Address,
  topics: readonly string[],
  message: number,
  onHalf?: () => void,
): Promise<void> {
  const publisher = await openBatchPublisher(at, `publisher-${message}`);
  // Shrink the window in a small run, so that some publishes are acknowledged before `onHalf`.
  const window = Math.min(WINDOW, topics.length / 4);
  for (const [sent, topic] of topics.entries()) {
    if (sent === Math.ceil(topics.length / 2)) onHalf?.();
    publisher.add(topic, Buffer.from(payloadOf(topic, message)));
    await publisher.flush(window);
  }
  await publisher.flush();
  publisher.close();
}

async function expectMessage(stage: Stage, name: keyof typeof Message, among: AwaitArgs["among"]) {
  const args: AwaitArgs = { message: Message[name], among, patienceMs: PATIENCE_MS };
  const missing = sum(await askAll<number>(stage, "await", args));
  if (missing > 0) stage.faults.push(`${formatNumber(missing)} clients miss the message ${name}`);
}

/** Returns a function that prints a message with the time elapsed since this call. */
function stopwatch(): (what: string) => void {
  const startedAt = performance.now();
  return (what) =>
    console.log(`${((performance.now() - startedAt) / 1000).toFixed(1).padStart(7)} s  ${what}`);
}

const publisherAddress = ({ edges }: Stage): Address => (edges.at(-1) as Server).mqtt;

async function broadcast(stage: Stage, name: "Common" | "Last", what: string): Promise<void> {
  const lap = stopwatch();
  await publish(publisherAddress(stage), [COMMON_TOPIC], Message[name]);
  await expectMessage(stage, name, "all");
  lap(what);
}

async function enterAndServe(stage: Stage): Promise<void> {
  const entered = stopwatch();
  const each = Math.ceil(clients / stage.loaders.length);
  const edges = stage.edges.map(({ mqtt }) => mqtt);
  await Promise.all(
    stage.loaders.map((loader, at) => {
      const args: DevicesArgs = { edges, first: at * each, count: Math.min(each, clients - at * each) };
      return loader.ask("enter", args, STEP_MS_MAX);
    }),
  );
  entered("all clients are connected and subscribed");
  const served = stopwatch();
  await publish(publisherAddress(stage), everyDevice.map(topicOf), Message.Own);
  await expectMessage(stage, "Own", "all");
  served("each has a message of its own");
  await broadcast(stage, "Common", "each has a common message");
}

async function killAndMove(stage: Stage): Promise<void> {
  const [at, topics] = [publisherAddress(stage), doomedDevices.map(topicOf)];
  const late = doomedDevices.filter((device) => isLate(device, edgeCount));
  let lap = stopwatch();
  await askAll(stage, "doom", { edge: DOOMED });
  console.log(`An edge with ${formatNumber(topics.length)} clients is killed. From that moment:`);
  await publish(at, topics, Message.AtKill, () => {
    stage.edges[DOOMED]?.child.signal("SIGKILL");
    lap = stopwatch();
  });
  const movePrompt = async (): Promise<void> => {
    await Promise.all([publish(at, topics, Message.AfterKill), askAll(stage, "moved", { isLate: false })]);
    await expectMessage(stage, "AfterKill", "prompt");
    lap("half of them have connected to other edges, and have their messages");
  };
  const awaitGone = async (): Promise<void> => {
    const path = `/sessions/${clientIdOf(late.at(-1) ?? 0)}`;
    const isGone = async (): Promise<boolean> =>
      !(await askJson<{ connected: boolean }>(stage.members[0] as Server, path)).connected;
    if (!(await waitUntil(isGone, PATIENCE_MS, 100)))
      stage.faults.push("the killed edge was not declared gone");
    lap("the cluster treats the other half as disconnected");
  };
  await Promise.all([movePrompt(), awaitGone()]);
  await publish(at, topics, Message.AfterGone);
  await askAll(stage, "moved", { isLate: true });
  for (const name of ["AtKill", "AfterKill", "AfterGone"] as const)
    await expectMessage(stage, name, "doomed");
  lap("the other half has connected too, and all have their three messages");
}

interface Watched {
  readonly name: string;
  readonly server: Server;
  readonly restingMib: number;
  lines: number;
}

/** Counts the server's log lines from now on, and groups those above the info level (30) by their text. */
function watch(name: string, server: Server, warnings: Map<string, number>): Watched {
  const watched = { name, server, restingMib: residentMib(server.child.pid), lines: 0 };
  server.child.onLine((line) => {
    watched.lines += 1;
    if (line.includes('"level":30')) return;
    const text =
      line
        .match(/(?<="(?:reason|msg)":")[^"]*/g)
        ?.reverse()
        .join(": ") ?? line;
    warnings.set(text, (warnings.get(text) ?? 0) + 1);
  });
  return watched;
}

function printProcesses(watched: readonly Watched[], fullMib: readonly number[]): void {
  const rows = watched.map(({ name, server: { child }, restingMib, lines }, at) => {
    const atEnd = child.ended
      ? [Number.NaN, Number.NaN]
      : [peakResidentMib(child.pid), cpuSeconds(child.pid)];
    return [name, ...[restingMib, fullMib[at], ...atEnd, lines].map(formatNumber)];
  });
  const columns = [
    "process",
    "MiB at first",
    "MiB before the kill",
    "peak MiB",
    "processor seconds",
    "log lines",
  ];
  console.log(`\n${renderText({ title: "The processes", columns, rows })}`);
}

async function judgeClients(stage: Stage): Promise<void> {
  const reports = await askAll<DevicesReport>(stage, "report");
  const total = (key: keyof DevicesReport): number => sum(reports.map((report) => report[key]));
  console.log(`\nConnections that needed another try: ${formatNumber(total("retried"))}.`);
  console.log(`Messages that arrived again, as QoS 1 allows: ${formatNumber(total("repeated"))}.`);
  const faults = {
    dropped: "clients were dropped by a living edge",
    disordered: "messages arrived out of order",
    astray: "messages reached the wrong client",
  } as const;
  for (const key of ["dropped", "disordered", "astray"] as const)
    if (total(key) > 0) stage.faults.push(`${formatNumber(total(key))} ${faults[key]}`);
}

async function startEdges(group: Group, members: readonly Server[]): Promise<Server[]> {
  await leaderOf(members);
  const flags = edgeFlags(members.map(({ http }) => http));
  const edges: Server[] = [];
  for (let at = 0; at < edgeCount; at++) edges.push(await group.serve({ flags }, members.length + at));
  return edges;
}

runMain(async () => {
  setDeadline(RUN_MS_MAX, "the benchmark");
  console.log(`${describeMachine()}\n${formatNumber(clients)} clients, three members, ${edgeCount} edges`);
  const group = new Group();
  const warnings = new Map<string, number>();
  try {
    const members = await startThree(group, {});
    const edges = await startEdges(group, members);
    const loaders: Loader[] = [];
    for (let at = 0; at < processes; at++) loaders.push(await Loader.start("load/bench/loaders/devices.ts"));
    const stage: Stage = { members, edges, loaders, faults: [] };
    const watched = [
      ...members.map((server, at) => watch(`member ${at + 1}`, server, warnings)),
      ...edges.map((server, at) => watch(`edge ${at + 1}`, server, warnings)),
    ];
    const termsBefore = await termsOf(members);
    await enterAndServe(stage);
    const fullMib = watched.map(({ server }) => residentMib(server.child.pid));
    await killAndMove(stage);
    await broadcast(stage, "Last", "after that, for another common message to reach all clients");
    const termsAfter = await termsOf(members);
    printProcesses(watched, fullMib);
    await judgeClients(stage);
    console.log(`The members' terms: ${termsBefore} before, and ${termsAfter} after.`);
    if (termsAfter !== termsBefore) stage.faults.push("the members held an election");
    console.log(stage.faults.length === 0 ? "ok" : `FAILED: ${stage.faults.join("; ")}`);
    return stage.faults.length === 0 ? 0 : 1;
  } finally {
    for (const [text, count] of warnings) console.log(`warned ${count} times: ${text}`);
    await group.stop();
  }
});
