/**
 * `npm run cluster -- [--nodes 3|5] [--mqtt-port 1883] [--http-port 8080] [--peer-port 7001] [--data-dir data/cluster]`: a cluster
 * on this machine, for experiments. It shows each node's status, and has keys to kill, stop, pause and start nodes.
 * Each node's log is beside its directory (data/cluster/1.log).
 */
import { closeSync } from "node:fs";
import { join, resolve } from "node:path";
import { isatty } from "node:tty";
import { handleSignalsYourself } from "../lib/children.ts";
import { Options } from "../lib/options.ts";
import { runMain } from "../lib/support.ts";
import { KEY_HELP, type KeyCommand, KeyReader } from "./keys.ts";
import { Member } from "./member.ts";
import { type ClusterOptions, claimDirectory, planNodes, portComplaint, takenPort } from "./plan.ts";
import { PlainScreen, TerminalScreen } from "./screen.ts";

const ASK_EVERY_MS = 1_000;
const PLAIN_EVERY_MS = 3_000;
const SIZES = [3, 5];

function readOptions(): ClusterOptions {
  const given = new Options(["nodes", "mqtt-port", "http-port", "peer-port", "data-dir"]);
  return {
    nodes: given.number("nodes", 3),
    mqttPort: given.number("mqtt-port", 1883),
    httpPort: given.number("http-port", 8080),
    peerPort: given.number("peer-port", 7001),
    dataDir: resolve(given.text("data-dir", join("data", "cluster"))),
  };
}

/** Runs `task` now, and again `everyMs` after each run ends. Returns a function that stops it. */
function repeat(task: () => Promise<void> | void, everyMs: number): () => void {
  let timer: NodeJS.Timeout | undefined;
  let isOver = false;
  const run = async (): Promise<void> => {
    await task();
    if (!isOver) timer = setTimeout(() => void run(), everyMs);
  };
  void run();
  return () => {
    isOver = true;
    clearTimeout(timer);
  };
}

/** Hands complete commands to `carryOut` as they are typed. */
function listenToKeys(reader: KeyReader, carryOut: (command: KeyCommand) => void): void {
  const { stdin } = process;
  if (!stdin.isTTY) return;
  stdin.setRawMode(true);
  stdin.setEncoding("utf8");
  stdin.on("data", (text: string) => {
    for (const command of reader.feed(text)) carryOut(command);
  });
}

/** One Ctrl-C can arrive twice, from the terminal and from npm. Signals this close together count as one. */
const SAME_WISH_MS = 200;

/** Returns a handler whose first call starts a graceful shutdown. A later call exits at once. */
function endOrGiveUp(end: () => void): () => void {
  let wishedAtMs: number | undefined;
  return () => {
    const nowMs = performance.now();
    if (wishedAtMs !== undefined && nowMs - wishedAtMs > SAME_WISH_MS) process.exit(130);
    wishedAtMs ??= nowMs;
    end();
  };
}

/** Shows the nodes until the user quits. */
async function watch(members: readonly Member[]): Promise<number> {
  const keys = new KeyReader();
  const terminal = process.stdout.isTTY ? new TerminalScreen(process.stdout) : null;
  const plain = new PlainScreen(process.stdout);
  let footer = process.stdin.isTTY ? KEY_HELP : "Ctrl-C stops all";
  const draw = (): void => {
    const nodes = members.map((member) => member.status());
    if (terminal === null) plain.draw(nodes);
    else terminal.draw(nodes, footer);
  };
  const stopAsking = members.map((member) => repeat(() => member.ask(), ASK_EVERY_MS));
  const stopDrawing = repeat(draw, terminal === null ? PLAIN_EVERY_MS : ASK_EVERY_MS / 2);
  await new Promise<void>((resolveEnd) => {
    const end = endOrGiveUp(resolveEnd);
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, end);
    listenToKeys(keys, (command) => {
      if (command === "quit") return end();
      const member = members.find(({ plan }) => plan.id === command.nodeId);
      void member?.carryOut(command.deed).then(draw);
    });
    // Without a terminal the user cannot restart the nodes.
    if (!process.stdin.isTTY)
      void Promise.all(members.map((member) => member.exited)).then(() => resolveEnd());
  });
  footer = "stopping ...";
  const allDied = members.every((member) => !member.isAlive);
  for (const stop of stopAsking) stop();
  await Promise.all(members.map((member) => member.stop()));
  stopDrawing();
  draw();
  return allDied ? 1 : 0;
}

/** Lets the shutdown finish after the terminal closes. Node would abort at exit unless its descriptors are closed. */
function outliveTerminal(): void {
  for (const stream of [process.stdin, process.stdout]) stream.on("error", () => undefined);
  const terminals = [0, 1, 2].filter(isatty);
  process.on("exit", () => {
    for (const descriptor of terminals) if (!isatty(descriptor)) closeSync(descriptor);
  });
}

async function main(): Promise<number> {
  const options = readOptions();
  if (!SIZES.includes(options.nodes)) {
    console.error(`--nodes must be ${SIZES.join(" or ")}, not ${options.nodes}`);
    return 2;
  }
  const plans = planNodes(options);
  const complaint = portComplaint(plans);
  if (complaint !== null) {
    console.error(complaint);
    return 2;
  }
  const refusal = (await takenPort(plans)) ?? claimDirectory(options);
  if (refusal !== null) {
    console.error(refusal);
    return 1;
  }
  handleSignalsYourself();
  // Without a listener, SIGUSR1 would start Node's debugger.
  process.on("SIGUSR1", () => undefined);
  outliveTerminal();
  const members = plans.map((plan) => new Member(plan, join(options.dataDir, `${plan.id}.log`)));
  try {
    await Promise.all(members.map((member) => member.start()));
    return await watch(members);
  } finally {
    if (process.stdin.isTTY) process.stdin.setRawMode(false);
  }
}

runMain(main);
