/**
 * A worker that carries out transfers over plain HTTP, until it is killed. It prints a `Note` for each lease.
 *
 *   work WorkArgs -> null, at once
 */
import type { Pulled } from "../../lib/consumer-api.js";
import { serveCommands } from "../../lib/loader.js";
import { type Ask, bodyOf } from "../../lib/retained-api.js";
import type { Address } from "../../lib/server.js";
import { runMain } from "../../lib/support.js";
import { AnyNode } from "../jobs/any-node.js";
import type { Outcome } from "./audit.js";
import { Bank } from "./bank.js";

export interface WorkArgs {
  readonly nodes: readonly Address[];
  readonly name: string;
  readonly accounts: number;
}

export interface Note {
  readonly outcome: Outcome;
  /** The process was stopped between the pull and the outcome. */
  readonly wasPaused: boolean;
}

/** Jobs that it works on at once. Each has its own connections, and prefers another node. */
const CONCURRENCY = 6;

let pauses = 0;
process.on("SIGCONT", () => pauses++);

async function work({ nodes, name, accounts }: WorkArgs, home: number): Promise<never> {
  const bank = new Bank(name, accounts);
  const client = new AnyNode(nodes);
  const ask: Ask = async (request) => {
    const answer = await client.insist(home, request);
    // The process was stopped in the middle of sending the request.
    return answer.status === 408 ? ask(request) : answer;
  };
  for (;;) {
    const pausesBefore = pauses;
    const { messages } = bodyOf<Pulled>(
      await ask(["POST", `/consumers/${bank.consumer}/pull?max=4&wait=1`]),
      200,
    );
    for (const job of messages) {
      const note: Note = { outcome: await bank.work(ask, job), wasPaused: pauses > pausesBefore };
      console.log(JSON.stringify(note));
    }
  }
}

serveCommands({
  work(args: WorkArgs) {
    for (let home = 0; home < CONCURRENCY; home++) runMain(() => work(args, home));
  },
});
