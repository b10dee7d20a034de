/** Event streams that change their node and resume from their last id. Each has to get every publisher's messages, in order. */

import { topicPath } from "../../../lib/http-client.ts";
import { waitUntil } from "../../../lib/support.ts";
import { PATIENCE_MS } from "../../harness/campaign.ts";
import { ResumingStream } from "../../harness/follower.ts";
import { FILLER, fill } from "../fill.ts";
import { payloadOf, RowReader, Rows } from "../rows.ts";
import type { Feature, Stage } from "../stage.ts";

const TOPICS: readonly string[] = ["streams/a", "streams/b", "streams/c/deep"];
/** The payload size, which is large enough that the log is compacted and segments are removed every minute or two. */
const PAYLOAD_BYTES = 8_192;
const PUBLISHERS = [
  { row: "single-1", count: 1, pauseMs: 150, query: "" },
  { row: "single-2", count: 1, pauseMs: 150, query: "" },
  { row: "batch", count: 5, pauseMs: 250, query: "" },
  { row: "retained", count: 1, pauseMs: 500, query: "?retain=true" },
] as const;
/** How long a subscriber stays at a node. It then moves to another node, as clients behind a load balancer do. */
const STAY_MS = 45_000;
const SLOW_MS = { reads: 40_000, rests: 25_000 } as const;

export async function begin(stage: Stage): Promise<Feature> {
  if (stage.isLong) await fill(stage, "streams/filling");
  const rows = new Rows(stage.report);
  const quick = await Promise.all([1, 2, 3].map((at) => watch(stage, rows, `watcher-${at}`, false)));
  const slow = await Promise.all([1, 2].map((at) => watch(stage, rows, `slow-${at}`, true)));
  for (const { row, count, pauseMs, query } of PUBLISHERS) {
    stage.repeat(pauseMs, async (at) => {
      const payloads = Array.from({ length: count }, (_, i) => payloadOf(row, at * count + i, PAYLOAD_BYTES));
      const body = count === 1 ? payloads[0] : payloads.map((one) => `${JSON.stringify(one)}\n`).join("");
      const type = count === 1 ? "text/plain" : "application/x-ndjson";
      const path = `${topicPath(TOPICS[at % TOPICS.length] ?? "")}/messages${query}`;
      await stage.ask(["POST", path, body, { "content-type": type, "idempotency-key": `${row}-${at}` }]);
      rows.acknowledged(row, (at + 1) * count - 1);
    });
  }
  const countOf = ({ seen }: RowReader): number =>
    [...seen.values()].reduce((sum, { last }) => sum + last + 1, 0);
  return {
    work: () => ({ "messages at each watcher": Math.min(...quick.map(countOf)) }),
    async check() {
      const lacking = (): string[] => [...quick, ...slow].flatMap(({ seen }) => rows.lacking(seen));
      await waitUntil(() => lacking().length === 0, PATIENCE_MS);
      for (const what of lacking()) stage.report("missing", `a watcher lacks ${what}`);
    },
  };
}

/** Starts a subscriber. A slow subscriber stops reading towards the end of each long stay at a node. */
async function watch(stage: Stage, rows: Rows, name: string, isSlow: boolean): Promise<RowReader> {
  const reader = new RowReader(name, rows, isSlow);
  const stream = new ResumingStream({
    path: `${topicPath("streams/#")}/stream`,
    addressAt: () => stage.http(),
    onEvent: ({ id, event, data }) => {
      if (event === "gap") return reader.tellGap(data);
      const payload = payloadIn(data);
      // Skip events without an id, which are the retained messages that precede the live stream.
      if (id !== undefined && payload !== FILLER) reader.take(id, payload);
    },
    onOpen: ({ close, pause, resume }) => {
      setTimeout(close, STAY_MS * (0.5 + stage.random()));
      if (!isSlow) return;
      setTimeout(pause, SLOW_MS.reads);
      setTimeout(resume, SLOW_MS.reads + SLOW_MS.rests);
    },
  });
  await stage.open(stream);
  return reader;
}

/** Returns the payload in an event's JSON data. A message that was published in a batch is JSON-encoded a second time. */
function payloadIn(data: string): string {
  const { payload } = JSON.parse(data) as { payload: string };
  return payload.startsWith('"') ? String(JSON.parse(payload)) : payload;
}
