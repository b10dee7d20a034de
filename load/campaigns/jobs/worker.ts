/**
 * A worker that speaks plain HTTP, until it is killed. It prints each `Note` as a line before it goes on.
 *
 *   work WorkArgs -> null, at once
 */
import { type Acknowledged, JSON_BODY, type Pulled, type PulledJob } from "../../lib/consumer-api.js";
import { serveCommands } from "../../lib/loader.js";
import type { Address } from "../../lib/server.js";
import { delay, runMain } from "../../lib/support.js";
import { AnyNode, monotonicMs } from "./any-node.js";
import { type Note, natureOf } from "./ledger.js";

export interface WorkArgs {
  readonly nodes: readonly Address[];
  /** The index of the node that it pulls from while that runs. */
  readonly home: number;
  readonly consumer: string;
}

const PULL = "max=20&wait=5";
const JOB_MS = 3;

/** Resolves when the line has left this process, so that a kill cannot lose the note of work that was acknowledged. */
function note(kind: Note["kind"], atMs: number, jobs: readonly PulledJob[]): Promise<unknown> {
  const line: Note = { kind, atMs, leases: jobs.map(({ payload, attempt }) => [Number(payload), attempt]) };
  return new Promise((written) => process.stdout.write(`${JSON.stringify(line)}\n`, written));
}

async function work({ nodes, home, consumer }: WorkArgs): Promise<never> {
  const client = new AnyNode(nodes);
  const path = `/consumers/${consumer}`;
  const receiptsOf = (jobs: readonly PulledJob[]): string[] => jobs.map(({ receipt }) => receipt);
  for (let batch = 0; ; batch++) {
    const { json, sentAtMs } = await client.ask<Pulled>(home, "POST", `${path}/pull?${PULL}`);
    const { messages } = json;
    if (messages.length === 0) continue;
    await note("pulled", sentAtMs, messages);
    await delay(JOB_MS * messages.length);
    const good = messages.filter(({ payload }) => natureOf(Number(payload)) === "good");
    const failing = messages.filter(({ payload }) => natureOf(Number(payload)) === "failing");
    if (good.length + failing.length === 0) continue;
    await note("worked", monotonicMs(), good);
    const body = JSON.stringify({ done: receiptsOf(good), retry: receiptsOf(failing) });
    // Every second answer goes to another node than the one that gave the receipts.
    const answer = await client.ask<Acknowledged>(home + (batch % 2), "POST", `${path}/ack`, body, JSON_BODY);
    const counted = good.filter(({ receipt }) => !answer.json.stale.includes(receipt));
    await note("acknowledged", monotonicMs(), counted);
  }
}

serveCommands({ work: (args: WorkArgs) => runMain(() => work(args)) });
