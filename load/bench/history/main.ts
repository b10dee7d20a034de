/**
 * `npm run bench history -- [--devices 20000] [--readings 1000] [--rounds 3] [--seconds 10] [--old BUILT_CHECKOUT] [--dir DIR]`: a
 * node with a fleet's past, and one with a tenth of it. With `--old`, that build stores the readings, and this one packs a copy of
 * them while it serves a fleet. `--dir` keeps the stored readings for the next run.
 */
import { cpSync, existsSync } from "node:fs";
import { metricOf } from "../../lib/http-client.js";
import { describeMachine, residentMib } from "../../lib/machine.js";
import { Options } from "../../lib/options.js";
import { type Server, startServer } from "../../lib/server.js";
import { median } from "../../lib/statistics.js";
import { delay, runMain, temporaryDirectory } from "../../lib/support.js";
import { renderText } from "../../lib/table.js";
import type { FleetArgs, FleetReport } from "../loaders/fleet/main.js";
import { runLoader } from "../rounds.js";
import { fill } from "./fill.js";
import { hasFullSegments, KEEP_ALL, Past, settle } from "./past.js";

const HISTORIES = 20;
const READERS = 10;
const FLEET = { shape: "pairs", publishers: 2_000, subscribers: 2_000, rate: 2_000 } as const;

const options = new Options(["devices", "readings", "rounds", "seconds", "old", "dir"]);
const devices = options.number("devices", 20_000);
const readings = options.number("readings", 1_000, 10);
const measureMs = 1_000 * options.number("seconds", 10);
const rounds = options.number("rounds", 3);
const old = options.oldProgram();
/** By row, the values of this build and of the old one. */
const figures = new Map<string, [number[], number[]]>();
const past = new Past(devices, readings);

type Note = (row: string, value: number) => void;

function noting(column: 0 | 1): Note {
  return (row, value) => {
    const values = figures.get(row) ?? [[], []];
    values[column].push(value);
    figures.set(row, values);
  };
}

/** Each node ends with a kill, so each start is one after a crash. */
async function withNode(
  dataDir: string,
  program: string | undefined,
  work: (node: Server) => Promise<void>,
): Promise<void> {
  const node = await startServer({
    dataDir,
    program,
    flags: KEEP_ALL,
    readyTimeoutMs: 120_000,
  });
  try {
    await work(node);
  } finally {
    await node.child.stop("SIGKILL");
  }
}

async function fleetP99({ mqtt, child }: Server): Promise<number> {
  const args: FleetArgs = {
    plan: FLEET,
    nodes: [mqtt],
    dialect: "jangada",
    pids: [child.pid],
    warmUpMs: measureMs / 2,
    measureMs,
  };
  return (await runLoader<FleetReport>("fleet/main", args)).p99;
}

async function measureStart(node: Server, size: string, note: Note): Promise<void> {
  note(`start after a kill, ${size} (ms)`, node.readyMs);
  await delay(measureMs);
  note(`memory at rest, ${size} (MiB)`, residentMib(node.child.pid));
}

async function measureReads(node: Server, note: Note): Promise<void> {
  note(
    "bytes on disk for a reading",
    (await metricOf(node.http, "jangada_store_bytes")) / devices / readings,
  );
  note("one device's history, the first 20 (ms)", await past.readHistories(node, (done) => done < HISTORIES));
  note("one device's history, the next 20 (ms)", await past.readHistories(node, (done) => done < HISTORIES));
  note("all by #, one reader (1,000 a second)", await past.readAll(node, 1));
  note("all by #, 20 readers apart (1,000 a second)", await past.readAll(node, 20));
}

async function measureFleet(node: Server, note: Note): Promise<void> {
  note("a fleet's p99 alone (ms)", await fleetP99(node));
  let isOver = false;
  const fleet = fleetP99(node).finally(() => {
    isOver = true;
  });
  const readers = Array.from({ length: READERS }, () => past.readHistories(node, () => !isOver));
  const [p99, ...historyMs] = await Promise.all([fleet, ...readers]);
  note("a fleet's p99 beside ten readers (ms)", p99);
  note("a history for these readers (ms)", median(historyMs));
}

async function measurePacking(node: Server, note: Note): Promise<void> {
  const packedBytes = (): Promise<number> => metricOf(node.http, "jangada_store_packed_bytes");
  for (let round = 0; round < 2 * rounds; round += 1) {
    const before = await packedBytes();
    const p99 = await fleetP99(node);
    // A figure counts only if packing went on, and has outlasted the fleet.
    if ((await packedBytes()) > before && (await hasFullSegments(node)))
      note("a fleet's p99 while packing (ms)", p99);
  }
  await settle(node);
}

runMain(async () => {
  const copies = temporaryDirectory("history");
  const builds = [
    { program: undefined, dir: `${copies}/new`, note: noting(0) },
    ...(old === undefined ? [] : [{ program: old, dir: `${copies}/old`, note: noting(1) }]),
  ];
  for (const [size, count] of [
    ["small", Math.round(readings / 10)],
    ["large", readings],
  ] as const) {
    const stored = `${options.text("dir", copies)}/${devices}x${count}`;
    if (!existsSync(stored)) await withNode(stored, old, (node) => fill(node.mqtt, devices, count));
    for (const { program, dir } of builds) {
      cpSync(stored, `${dir}-${size}`, { recursive: true, filter: (path) => !path.endsWith(".sock") });
      const packsMuch = old !== undefined && program === undefined && size === "large";
      await withNode(
        `${dir}-${size}`,
        program,
        packsMuch ? (node) => measurePacking(node, noting(0)) : settle,
      );
    }
  }
  const turns = Array.from({ length: rounds }, () => builds).flat();
  for (const { program, dir, note } of turns) {
    await withNode(`${dir}-small`, program, (node) => measureStart(node, "a tenth", note));
    await withNode(`${dir}-large`, program, (node) =>
      measureStart(node, "all", note).then(() => measureReads(node, note)),
    );
  }
  // Last, because the fleet's messages would count as readings, and a start would replay them.
  for (const { program, dir, note } of turns)
    await withNode(`${dir}-large`, program, (node) => measureFleet(node, note));
  const shown = (values: readonly number[]): string =>
    values.length === 0
      ? ""
      : `${median(values).toFixed(1)} (${Math.min(...values).toFixed(0)} to ${Math.max(...values).toFixed(0)})`;
  const table = {
    title: `${devices} devices with ${readings} readings each`,
    columns: ["", "this build", "old build"],
    rows: [...figures].map(([row, values]) => [row, ...values.map(shown)]),
    notes: [`Medians and ranges, with the files in the system's cache. ${describeMachine()}`],
  };
  console.log(renderText(table));
  return 0;
});
