/** Tests linearizable reads (Raft's ReadIndex) on the leader and on followers, including timeouts and elections. */
import { beforeEach, describe, expect, test } from "vitest";
import type { ClusterError } from "../../../cluster/base/errors.ts";
import type { CoreStatus } from "../../../cluster/engine/raft-core.ts";
import { Reads } from "../../../cluster/reads.ts";
import { CallingPeers } from "../../support/calling-peers.ts";
import { HandTicker, TICK_MS, turnOfLoop } from "../../support/memory-group.ts";

interface Reader {
  readonly reads: Reads;
  /** The contexts of the ReadIndex requests made to the core. */
  readonly contexts: string[];
  status: CoreStatus;
}

let ticker: HandTicker;
let peers: CallingPeers;

beforeEach(() => {
  ticker = new HandTicker();
  peers = new CallingPeers(ticker);
});

const statusOf = (role: CoreStatus["role"], leaderId: string): CoreStatus => ({
  role,
  leaderId,
  term: 1,
  commit: 0,
  applied: 0,
  progress: new Map(),
  isTransferring: false,
});

function reader(id: string, role: CoreStatus["role"], leaderId: string, electionMs = 1_000): Reader {
  const contexts: string[] = [];
  const reads = new Reads({
    id,
    electionMs,
    calls: peers.join(id),
    status: () => made.status,
    readIndex: (context) => contexts.push(context),
    after: (delayMs, task) => ticker.after(delayMs, task),
    monotonicMs: ticker.monotonicMs,
  });
  const made: Reader = { reads, contexts, status: statusOf(role, leaderId) };
  return made;
}

/** Tracks a promise: the state is "open" until it settles, then "read" or the error's code. */
function watch(promise: Promise<void>): { state: string } {
  const seen = { state: "open" };
  promise.then(
    () => {
      seen.state = "read";
    },
    ({ code }: ClusterError) => {
      seen.state = code;
    },
  );
  return seen;
}

async function pass(ticks: number): Promise<void> {
  for (let i = 0; i < ticks; i += 1) {
    ticker.tick();
    await turnOfLoop();
  }
}

test("a linearizable read completes as soon as it is confirmed, without waiting for its next retry", async () => {
  const { reads, contexts } = reader("1", "leader", "1");
  const seen = watch(reads.barrier());
  await pass(500 / TICK_MS);
  expect([seen.state, contexts.length]).toEqual(["open", 1]);
  reads.confirmed(contexts[0]!, 0);
  await turnOfLoop();
  expect([seen.state, contexts.length]).toEqual(["read", 1]);
});

describe("a leader", () => {
  test("completes a read once the read index is confirmed and applied", async () => {
    const leader = reader("1", "leader", "1");
    const seen = watch(leader.reads.barrier());
    expect(leader.contexts).toHaveLength(1);
    leader.reads.confirmed(leader.contexts[0]!, 7);
    await turnOfLoop();
    leader.reads.applied(6);
    await turnOfLoop();
    expect(seen.state).toBe("open");
    leader.reads.applied(8);
    await turnOfLoop();
    expect(seen.state).toBe("read");
    expect(ticker.pending).toBe(0);
  });

  test("completes a read on confirmation if the read index is already applied", async () => {
    const leader = reader("1", "leader", "1");
    leader.reads.applied(9);
    const seen = watch(leader.reads.barrier());
    leader.reads.confirmed(leader.contexts[0]!, 9);
    await turnOfLoop();
    expect(seen.state).toBe("read");
  });

  test("uses a late ReadIndex confirmation only for reads that began before that ReadIndex request", async () => {
    const leader = reader("1", "leader", "1");
    const seen = watch(leader.reads.barrier());
    await pass(8);
    expect(leader.contexts.length).toBeGreaterThan(1);
    expect(new Set(leader.contexts).size).toBe(leader.contexts.length);
    const [first, second] = leader.contexts;
    const later = watch(leader.reads.barrier());
    leader.reads.applied(5);
    leader.reads.confirmed(first!, 1);
    await turnOfLoop();
    leader.reads.confirmed(second!, 1);
    await turnOfLoop();
    expect([seen.state, later.state]).toEqual(["read", "open"]);
    leader.reads.confirmed(leader.contexts.at(-1)!, 5);
    await turnOfLoop();
    expect(later.state).toBe("read");
  });

  test("starts a new ReadIndex round for reads that arrive during one", async () => {
    const leader = reader("1", "leader", "1");
    leader.reads.applied(3);
    const first = watch(leader.reads.barrier());
    const second = watch(leader.reads.barrier());
    const third = watch(leader.reads.barrier());
    expect(leader.contexts).toHaveLength(1);
    leader.reads.confirmed(leader.contexts[0]!, 3);
    await turnOfLoop();
    expect([first.state, second.state, third.state]).toEqual(["read", "open", "open"]);
    // The waiting reads share the next round.
    expect(leader.contexts).toHaveLength(2);
    leader.reads.confirmed(leader.contexts[1]!, 3);
    await turnOfLoop();
    expect([second.state, third.state]).toEqual(["read", "read"]);
    expect(ticker.pending).toBe(0);
  });

  test("fails an unconfirmed read with no_leader after five seconds", async () => {
    const leader = reader("1", "leader", "1");
    const seen = watch(leader.reads.barrier());
    await pass(49);
    expect(seen.state).toBe("open");
    await pass(8);
    expect(seen.state).toBe("no_leader");
    expect(ticker.pending).toBe(0);
  });
});

describe("a follower", () => {
  test("gets the read index from its leader, and completes the read once it has applied that index", async () => {
    const leader = reader("1", "leader", "1");
    const follower = reader("2", "follower", "1");
    const seen = watch(follower.reads.barrier());
    await turnOfLoop();
    expect(follower.contexts).toEqual([]);
    leader.reads.applied(4);
    leader.reads.confirmed(leader.contexts[0]!, 4);
    await turnOfLoop();
    expect(seen.state).toBe("open");
    follower.reads.applied(4);
    await turnOfLoop();
    expect(seen.state).toBe("read");
    expect(ticker.pending).toBe(0);
  });

  test("retries when the request or the response is lost", async () => {
    const leader = reader("1", "leader", "1");
    const follower = reader("2", "follower", "1");
    follower.reads.applied(100);
    let lost = 0;
    peers.loses = () => {
      lost += 1;
      return lost <= 2;
    };
    const seen = watch(follower.reads.barrier());
    for (let turn = 0; turn < 30 && seen.state === "open"; turn += 1) {
      await pass(1);
      leader.reads.confirmed(leader.contexts.at(-1) ?? "", 4);
    }
    expect(seen.state).toBe("read");
    expect(lost).toBeGreaterThan(2);
  });

  test.each([-1, 1.5, 2 ** 53, Number.MAX_VALUE, "4", [4], null, true, undefined])(
    "retries when its leader responds with the invalid index %j",
    async (index) => {
      const answers: unknown[] = [index, index, 4];
      peers.join("1").handle("read-index", async () => ({ params: { index: answers.shift() } }));
      const follower = reader("2", "follower", "1");
      follower.reads.applied(9);
      const seen = watch(follower.reads.barrier());
      await turnOfLoop();
      expect([seen.state, answers.length]).toEqual(["open", 2]);
      await pass(3);
      expect([seen.state, answers.length, ticker.pending]).toEqual(["read", 0, 0]);
    },
  );

  test("waits while there is no leader, and retries at the new leader if the old one has stepped down", async () => {
    const former = reader("1", "follower", "");
    const next = reader("3", "leader", "3");
    const follower = reader("2", "follower", "");
    follower.reads.applied(9);
    const seen = watch(follower.reads.barrier());
    await pass(5);
    expect(peers.sent).toEqual([]);
    follower.status = statusOf("follower", "1");
    await pass(3);
    expect(former.contexts).toEqual([]);
    expect(seen.state).toBe("open");
    follower.status = statusOf("follower", "3");
    await pass(3);
    next.reads.confirmed(next.contexts.at(-1)!, 9);
    await pass(1);
    expect(seen.state).toBe("read");
  });

  test("fails a read with no_leader after five seconds without a leader", async () => {
    const follower = reader("2", "follower", "");
    const seen = watch(follower.reads.barrier());
    await pass(49);
    expect(seen.state).toBe("open");
    await pass(3);
    expect(seen.state).toBe("no_leader");
    expect(ticker.pending).toBe(0);
  });

  test("fails a read with no_leader if it does not apply the read index in time, and leaves no waiter", async () => {
    const leader = reader("1", "leader", "1");
    const follower = reader("2", "follower", "1");
    const seen = watch(follower.reads.barrier());
    await turnOfLoop();
    leader.reads.confirmed(leader.contexts[0]!, 4);
    await pass(51);
    expect(seen.state).toBe("no_leader");
    expect([ticker.pending, follower.reads.waiting]).toEqual([0, 0]);
  });

  test("fails a read with shutdown when the node stops", async () => {
    const calls = peers.join("2");
    const reads = new Reads({
      id: "2",
      calls,
      status: () => statusOf("follower", "1"),
      readIndex: () => undefined,
      after: (delayMs, task) => ticker.after(delayMs, task),
      monotonicMs: ticker.monotonicMs,
    });
    const seen = watch(reads.barrier());
    calls.stop();
    await turnOfLoop();
    expect(seen.state).toBe("shutdown");
  });
});

test("with a long election timeout, a read waits five election timeouts for a leader", async () => {
  const read = watch(reader("1", "follower", "", 2_000).reads.barrier());
  await pass(9_000 / TICK_MS);
  expect(read.state).toBe("open");
  await pass(1_100 / TICK_MS);
  expect(read.state).toBe("no_leader");
});
