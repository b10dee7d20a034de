/**
 * `npm run campaign retention -- [--megabytes 600] [--age-seconds 3600]`: `audit`, kept for 30 days, shares its files with a flood of twice
 * the node's limit. It must keep every entry through a `kill -9`, and deleting the flood must give the disk space back.
 */

import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { askOnce } from "../../lib/http-client.js";
import { noise } from "../../lib/noise.js";
import { Options } from "../../lib/options.js";
import { type Server, startServer } from "../../lib/server.js";
import { runMain, setDeadline, temporaryDirectory, waitUntil } from "../../lib/support.js";
import { checkStore } from "../harness/checker.js";
import { History } from "../harness/history.js";
import { readStore } from "../harness/inspect.js";
import { publishOne } from "../harness/publishers.js";

const MEGABYTE = noise(1_000_000);
const MONTH_MS = 30 * 24 * 3_600_000;
const PATIENCE_MS = 90_000;
const POLL_MS = 200;
/** The active segment is not sealed to free less than 4 MiB. */
const LEFT_BYTES_MAX = 5_000_000;

async function ask(
  { http }: Server,
  method: "GET" | "POST" | "DELETE",
  path: string,
  json?: unknown,
): Promise<string> {
  const headers = json === undefined ? {} : { "content-type": "application/json" };
  const { status, body } = await askOnce(http, method, path, JSON.stringify(json), headers);
  if (status >= 300) throw new Error(`${method} ${path}: ${status} ${body}`);
  return body;
}

/** Bytes of the message files below a directory, each counted once however many links it has. */
function messageBytes(directory: string, sizes = new Map<number, number>()): number {
  try {
    for (const name of readdirSync(directory)) {
      const stats = statSync(join(directory, name));
      if (stats.isDirectory() && name !== "log") messageBytes(join(directory, name), sizes);
      else if (/\.(seg|idx)$/.test(name)) sizes.set(stats.ino, stats.size);
    }
  } catch {
    // A file went during the count, which must then not pass for a small one.
    sizes.set(-1, Number.POSITIVE_INFINITY);
  }
  return [...sizes.values()].reduce((sum, size) => sum + size, 0);
}

async function shrinks(directory: string, bytesMax: number, when: string): Promise<boolean> {
  const startMs = performance.now();
  let bytes = 0;
  const isSmall = (): boolean => {
    bytes = messageBytes(directory);
    return bytes <= bytesMax;
  };
  const passed = await waitUntil(isSmall, PATIENCE_MS, POLL_MS);
  console.log(`${when}: ${(bytes / 1e6).toFixed(1)} MB after ${Math.round(performance.now() - startMs)} ms`);
  return passed;
}

async function isWhole({ http }: Server, history: History): Promise<boolean> {
  const store = await readStore(http, ["audit"]);
  const [first] = checkStore(history, store);
  const verdict = first === undefined ? "as published" : `NOT as published: ${first.kind}: ${first.detail}`;
  console.log(`audit: ${store.get("audit")?.length} of ${history.acknowledgedCount} entries, ${verdict}`);
  return first === undefined;
}

async function main(): Promise<number> {
  const given = new Options(["megabytes", "age-seconds"]);
  const megabytes = given.number("megabytes", 600);
  const limitBytes = (megabytes / 2) * 2 ** 20;
  setDeadline(900_000, "retention");
  const dataDir = temporaryDirectory("retention");
  const flags = [
    "--retention-age",
    `${given.number("age-seconds", 3_600)}s`,
    "--retention-bytes",
    `${limitBytes}`,
  ];
  const onLine = (line: string): void => {
    if (line.includes("--retention-bytes")) console.log(line);
  };
  let server = await startServer({ dataDir, flags, onLine });
  const restart = async (): Promise<void> => {
    await server.child.stop("SIGKILL");
    server = await startServer({ dataDir, flags, onLine });
  };
  await ask(server, "POST", "/topics", { name: "audit", retention: { ageMs: MONTH_MS } });
  const history = new History();
  for (let entry = 0; entry < megabytes; entry += 1) {
    await publishOne(server.http, history, "auditor", "audit");
    await ask(server, "POST", "/topics/flood/messages", MEGABYTE);
    if (entry === Math.floor(megabytes * 0.8)) await restart();
  }
  const messages = join(dataDir, "groups/0/messages");
  const checks = [await shrinks(messages, limitBytes, "after the flood")];
  checks.push(await isWhole(server, history));
  console.log(
    (await ask(server, "GET", "/metrics")).match(/^jangada_(store_held|retention_early).*/gm)?.join("\n"),
  );
  await ask(server, "DELETE", "/topics/flood");
  checks.push(await shrinks(messages, LEFT_BYTES_MAX, "flood deleted"));
  checks.push(await shrinks(dataDir, LEFT_BYTES_MAX, "with snapshots"));
  await restart();
  checks.push(await isWhole(server, history));
  await server.child.stop("SIGTERM");
  console.log(checks.includes(false) ? "FAIL" : "PASS");
  return checks.includes(false) ? 1 : 0;
}

runMain(main);
