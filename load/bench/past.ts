/**
 * `npm run bench past -- [--mib 100] [--requests 100]`: how long `last=10` and `since=` take on a node's store, and on one ten times as
 * large. Fails if an answer is wrong, or takes several times as long on the large store.
 */
import { HttpConnection } from "../lib/http-client.js";
import { Options } from "../lib/options.js";
import { type Server, startServer } from "../lib/server.js";
import { percentile } from "../lib/statistics.js";
import { removeDirectory, runMain, temporaryDirectory } from "../lib/support.js";
import { renderText } from "../lib/table.js";

/** More than a filter is resolved to a list of. */
const OLD_TOPICS = 5_000;
const BUSY_TOPICS = 20;
const RARE_MESSAGES = 10;
const LINE_BYTES = 256;
const LINES_PER_BATCH = 256;
const CONNECTIONS = 50;
/** Searches take the logarithm of the store, and a time of a millisecond is noisy. */
const RATIO_MAX = 3;

/** A name, a path and the messages in its answer. TIME is that of the store's middle. */
const CASES = [
  ["one topic", "/topic/messages?topic=busy/3&last=10", 10],
  ["a filter of 20 topics", "/messages?topic=busy/+&last=10", 10],
  ["all topics", "/messages?topic=%23&last=10", 10],
  ["a topic far back", "/topic/messages?topic=first&last=10", 10],
  ["a topic spread over the store", "/topic/messages?topic=rare&last=10", 10],
  [`a filter of ${OLD_TOPICS} topics far back`, "/messages?topic=old/%23&last=10", 10],
  ["a filter that matches nothing", "/messages?topic=none/%23&last=10", 0],
  ["the same, with wildcards first", "/messages?topic=+/+/none&last=10", 0],
  ["since the middle, 10 messages", "/topic/messages?topic=busy/3&since=TIME&limit=10", 10],
] as const;

interface Filled {
  readonly server: Server;
  readonly middleMs: number;
}

async function publish(connection: HttpConnection, topic: string, lines: number): Promise<void> {
  const body = `${"x".repeat(LINE_BYTES - 1)}\n`.repeat(lines);
  const headers = { "content-type": "application/x-ndjson" };
  const answer = await connection.ask("POST", `/topic/messages?topic=${topic}`, body, headers);
  if (answer.status !== 201) throw new Error(`a publish was answered ${answer.status} ${answer.body}`);
}

async function fill(server: Server, mib: number): Promise<Filled> {
  const connections = Array.from({ length: CONNECTIONS }, () => new HttpConnection(server.http));
  /** Runs the steps from 0 to `count` over all connections. */
  const together = async (count: number, step: (on: HttpConnection, n: number) => Promise<void>) => {
    let next = 0;
    await Promise.all(
      connections.map(async (connection) => {
        while (next < count) await step(connection, next++);
      }),
    );
  };
  await together(1, (on) => publish(on, "first", 100));
  await together(OLD_TOPICS, (on, n) => publish(on, `old/${n}`, 1));
  const batches = Math.ceil((mib * 2 ** 20) / (LINE_BYTES * LINES_PER_BATCH * RARE_MESSAGES));
  let middleMs = 0;
  for (let part = 0; part < RARE_MESSAGES; part += 1) {
    if (part === RARE_MESSAGES / 2) middleMs = Date.now();
    await together(1, (on) => publish(on, "rare", 1));
    await together(batches, (on, n) => publish(on, `busy/${n % BUSY_TOPICS}`, LINES_PER_BATCH));
  }
  for (const connection of connections) connection.close();
  return { server, middleMs };
}

/** The milliseconds for each store. The stores take turns, so that other load on the machine meets both. */
async function measure(
  stores: readonly Filled[],
  path: string,
  count: number,
  requests: number,
): Promise<number[]> {
  const askers = stores.map(({ server, middleMs }) => ({
    connection: new HttpConnection(server.http),
    target: path.replace("TIME", String(middleMs)),
    times: [] as number[],
  }));
  for (let request = 0; request < requests; request += 1) {
    for (const { connection, target, times } of askers) {
      const startMs = performance.now();
      const { status, body } = await connection.ask("GET", target);
      times.push(performance.now() - startMs);
      if (status !== 200 || JSON.parse(body).messages.length !== count)
        throw new Error(`${target} was answered ${status} without ${count} messages: ${body.slice(0, 200)}`);
    }
  }
  for (const { connection } of askers) connection.close();
  return askers.map(({ times }) => percentile(times, 0.5));
}

runMain(async () => {
  const options = new Options(["mib", "requests"]);
  // A store of less than a segment has all its indexes in memory, and much of its data.
  const [mib, requests] = [options.number("mib", 100), options.number("requests", 100)];
  const directory = temporaryDirectory("past");
  const servers: Server[] = [];
  try {
    const stores: Filled[] = [];
    for (const size of [mib, 10 * mib]) {
      const server = await startServer({ dataDir: `${directory}/${size}` });
      servers.push(server);
      stores.push(await fill(server, size));
    }
    const rows: string[][] = [];
    let hasFailed = false;
    for (const [name, path, count] of CASES) {
      const [small = 0, large = 0] = await measure(stores, path, count, requests);
      rows.push([name, `${small.toFixed(2)} ms`, `${large.toFixed(2)} ms`, (large / small).toFixed(1)]);
      if (large > small * RATIO_MAX) hasFailed = true;
    }
    const table = {
      title: "The last ten messages",
      columns: ["of", `${mib} MiB`, `${10 * mib} MiB`, "ratio"],
      rows,
      notes: [
        `The median of ${requests} requests over HTTP. Messages have ${LINE_BYTES} bytes; the files are in the system's cache.`,
      ],
    };
    console.log(renderText(table));
    return hasFailed ? 1 : 0;
  } finally {
    for (const { child } of servers) await child.stop("SIGKILL");
    removeDirectory(directory);
  }
});
